#include "openviking/privacy/privacy_matcher.h"

#include <re2/re2.h>

#include <algorithm>
#include <utility>

#include "openviking/privacy/privacy_references.h"

namespace ragfs::openviking {
namespace {

constexpr int64_t kMaxProgramBytes = int64_t{1} << 30;  // RE2's memory limit, which bounds the total size of secrets

size_t count_code_points(std::string_view text) {
  return static_cast<size_t>(std::ranges::count_if(text, [](char c) { return (c & 0xc0) != 0x80; }));
}

}  // namespace

PrivacyMatcher::PrivacyMatcher() = default;
PrivacyMatcher::~PrivacyMatcher() = default;

ClientResult<std::unique_ptr<PrivacyMatcher>> PrivacyMatcher::compile(
    std::map<std::string, std::vector<std::string>> references, std::string ambiguous_placeholder) {
  std::unique_ptr<PrivacyMatcher> matcher(new PrivacyMatcher());
  matcher->placeholder_ = std::move(ambiguous_placeholder);
  std::string pattern;
  for (auto& [secret, names] : references) {
    if (secret.empty()) return fail_with("ValueError", "privacy match pattern must not be empty");
    if (names.empty()) return fail_with("ValueError", "privacy match pattern requires at least one reference");
    std::ranges::sort(names);
    const auto repeated = std::ranges::unique(names);
    names.erase(repeated.begin(), repeated.end());
    if (!pattern.empty()) pattern += '|';
    pattern += re2::RE2::QuoteMeta(secret);
    matcher->references_.emplace(secret, std::move(names));
  }
  if (pattern.empty()) return matcher;
  // Not Latin-1: in that mode, RE2 (2022-06) misses alternatives that begin with the same non-ASCII byte.
  re2::RE2::Options options;
  options.set_encoding(re2::RE2::Options::EncodingUTF8);
  options.set_longest_match(true);
  options.set_log_errors(false);
  options.set_max_mem(kMaxProgramBytes);
  matcher->pattern_ = std::make_unique<re2::RE2>("(" + pattern + ")", options);
  if (!matcher->pattern_->ok()) {
    return fail_with("ValueError", "privacy match patterns cannot be compiled: " + matcher->pattern_->error());
  }
  return matcher;
}

std::optional<PrivacyHits> PrivacyMatcher::find(std::string_view text, uint64_t max_hits) const {
  PrivacyHits found;
  const References existing(text);
  size_t offset = 0;  // bytes of `text` that are in `found`
  size_t search_from = 0;
  size_t code_points_before = 0;
  re2::StringPiece hit;
  while (pattern_ != nullptr &&
         pattern_->Match({text.data(), text.size()}, search_from, text.size(), re2::RE2::UNANCHORED, &hit, 1)) {
    const auto at = static_cast<size_t>(hit.data() - text.data());
    search_from = at + hit.size();
    if (existing.overlap(at, search_from)) continue;
    if (found.hits.size() >= max_hits) return std::nullopt;
    const std::string_view between = text.substr(offset, at - offset);
    const std::vector<std::string>& names = references_.at(std::string(hit.data(), hit.size()));
    if (names.size() > 1) found.ambiguous.push_back(names);
    PrivacyHit entry;
    entry.begin = code_points_before + count_code_points(between);
    entry.end = entry.begin + count_code_points({hit.data(), hit.size()});
    entry.reference = names.size() > 1 ? placeholder_ : names.front();
    found.text.append(between).append(entry.reference);
    code_points_before = entry.end;
    offset = search_from;
    found.hits.push_back(std::move(entry));
  }
  found.text.append(text.substr(offset));
  return found;
}

}  // namespace ragfs::openviking
