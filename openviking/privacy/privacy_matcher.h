// PrivacyMatcher: finds known secrets in a text, and the reference that replaces each.
//
// A reference is the text that OpenViking stores in place of a secret, such as {{ov_privacy:...}}. The caller supplies
// the references. A secret that overlaps a reference in the text is left alone, so sanitizing twice changes nothing.
// Of overlapping secrets, the leftmost and then the longest wins.
// privacy_extractor.h detects secrets that are not known.
// Thread-safety: immutable.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "openviking/client/client_error.h"
#include "openviking/privacy/secret_search.h"

namespace ragfs::openviking {

using PrivacyHit = SecretSearch::Match;
using PrivacyHits = std::vector<PrivacyHit>;  // in text order

// Converts a size in UTF-8 to one in a Python str.
size_t count_code_points(std::string_view text);

class PrivacyMatcher {
 public:
  // `references` maps each secret to its references. A secret with several is replaced with `ambiguous_placeholder`.
  // All strings are UTF-8.
  // Errors: ValueError for an empty secret, or a secret without a reference.
  static ClientResult<std::unique_ptr<PrivacyMatcher>> compile(
      std::map<std::string, std::vector<std::string>> references, std::string ambiguous_placeholder);

  // Returns nothing if there are more than `max_hits` hits.
  std::optional<PrivacyHits> find(std::string_view text, uint64_t max_hits) const;

  const std::vector<std::string>& references_of(const PrivacyHit& hit) const { return references_[hit.secret]; }
  bool is_ambiguous(const PrivacyHit& hit) const { return references_of(hit).size() > 1; }
  const std::string& replacement_of(const PrivacyHit& hit) const {
    return is_ambiguous(hit) ? placeholder_ : references_of(hit).front();
  }

 private:
  PrivacyMatcher(std::vector<std::string> secrets, std::vector<std::vector<std::string>> references,
                 std::string placeholder)
      : search_(std::move(secrets)), references_(std::move(references)), placeholder_(std::move(placeholder)) {}

  const SecretSearch search_;
  const std::vector<std::vector<std::string>> references_;  // in the order of the secrets
  const std::string placeholder_;
};

}  // namespace ragfs::openviking
