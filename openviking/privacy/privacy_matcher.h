// PrivacyMatcher: finds known secrets in a text and replaces each with its reference.
//
// A reference is the text that OpenViking stores in place of a secret, such as {{ov_privacy:...}}. The caller supplies
// the references. A secret that overlaps a reference in the text is left alone, so sanitizing twice changes nothing.
// Of overlapping secrets, the leftmost and then the longest wins. Matching takes linear time in the length of the text.
// privacy_extractor.h detects secrets that are not known.
// Thread-safety: immutable.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "openviking/client/client_error.h"

namespace re2 {
class RE2;
}

namespace ragfs::openviking {

struct PrivacyHit {
  size_t begin = 0;  // offset of the secret in the input, in code points as in a Python str
  size_t end = 0;
  std::string reference;  // `ambiguous_placeholder` (see compile()) if the secret has several references
};

struct PrivacyHits {
  std::string text;                                 // with the references in place of the secrets
  std::vector<PrivacyHit> hits;                     // in text order
  std::vector<std::vector<std::string>> ambiguous;  // the references of each hit that has several
};

class PrivacyMatcher {
 public:
  // `references` maps each secret to its references. A secret with several is replaced with `ambiguous_placeholder`.
  // All strings are UTF-8.
  // Errors: ValueError for an empty secret, a secret without a reference, or too many secrets.
  static ClientResult<std::unique_ptr<PrivacyMatcher>> compile(
      std::map<std::string, std::vector<std::string>> references, std::string ambiguous_placeholder);
  ~PrivacyMatcher();
  PrivacyMatcher(const PrivacyMatcher&) = delete;
  PrivacyMatcher& operator=(const PrivacyMatcher&) = delete;

  // Returns nothing if there are more than `max_hits` hits.
  std::optional<PrivacyHits> find(std::string_view text, uint64_t max_hits) const;

 private:
  PrivacyMatcher();
  std::unique_ptr<re2::RE2> pattern_;  // nullptr if there are no secrets
  std::unordered_map<std::string, std::vector<std::string>> references_;
  std::string placeholder_;
};

}  // namespace ragfs::openviking
