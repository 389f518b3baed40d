// PrivacyMatcher: finds registered secrets in texts and says what stands for each.
//
// Of secrets that overlap the leftmost counts, of those that begin at one place the longest. The time is linear in the
// text, however the secrets look. Not for: guessing what is secret (privacy_extractor.h). Thread-safety: immutable.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "openviking/client/answer.h"

namespace re2 {
class RE2;
}

namespace ragfs::openviking {

struct PrivacyHit {
  size_t begin = 0;  // characters of the text
  size_t end = 0;
  std::string reference;
};

struct PrivacyHits {
  std::string text;                                 // with the references in place of the secrets
  std::vector<PrivacyHit> hits;                     // in their order
  std::vector<std::vector<std::string>> ambiguous;  // the references of each hit that has several
};

class PrivacyMatcher {
 public:
  // Texts are UTF-8. Errors: ValueError (an empty secret, or one without a reference; too many to compile).
  static Answer<std::unique_ptr<PrivacyMatcher>> compile(std::map<std::string, std::vector<std::string>> references,
                                                         std::string ambiguous_placeholder);
  ~PrivacyMatcher();
  PrivacyMatcher(const PrivacyMatcher&) = delete;
  PrivacyMatcher& operator=(const PrivacyMatcher&) = delete;

  // Nothing when there are more than `most`.
  std::optional<PrivacyHits> find(std::string_view text, uint64_t most) const;

 private:
  PrivacyMatcher();
  std::unique_ptr<re2::RE2> any_;  // nullptr: there are no secrets
  std::unordered_map<std::string, std::vector<std::string>> references_;
  std::string placeholder_;
};

}  // namespace ragfs::openviking
