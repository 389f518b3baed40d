#include "openviking/privacy/privacy_matcher.h"

#include <re2/re2.h>

#include <algorithm>
#include <utility>

namespace ragfs::openviking {
namespace {

constexpr int64_t kMaxProgramBytes = int64_t{1} << 30;

size_t characters(std::string_view text) {
  return static_cast<size_t>(std::ranges::count_if(text, [](char c) { return (c & 0xc0) != 0x80; }));
}

}  // namespace

PrivacyMatcher::PrivacyMatcher() = default;
PrivacyMatcher::~PrivacyMatcher() = default;

Answer<std::unique_ptr<PrivacyMatcher>> PrivacyMatcher::compile(
    std::map<std::string, std::vector<std::string>> references, std::string ambiguous_placeholder) {
  std::unique_ptr<PrivacyMatcher> made(new PrivacyMatcher());
  made->placeholder_ = std::move(ambiguous_placeholder);
  std::string pattern;
  for (auto& [secret, names] : references) {
    if (secret.empty()) return raise("ValueError", "privacy match pattern must not be empty");
    if (names.empty()) return raise("ValueError", "privacy match pattern requires at least one reference");
    std::ranges::sort(names);
    const auto repeated = std::ranges::unique(names);
    names.erase(repeated.begin(), repeated.end());
    if (!pattern.empty()) pattern += '|';
    pattern += re2::RE2::QuoteMeta(secret);
    made->references_.emplace(secret, std::move(names));
  }
  if (pattern.empty()) return made;
  re2::RE2::Options options;
  options.set_encoding(re2::RE2::Options::EncodingLatin1);  // bytes as they are
  options.set_longest_match(true);
  options.set_log_errors(false);
  options.set_max_mem(kMaxProgramBytes);
  made->any_ = std::make_unique<re2::RE2>("(" + pattern + ")", options);
  if (!made->any_->ok())
    return raise("ValueError", "privacy match patterns cannot be compiled: " + made->any_->error());
  return made;
}

std::optional<PrivacyHits> PrivacyMatcher::find(std::string_view text, uint64_t most) const {
  PrivacyHits found;
  size_t done = 0;  // bytes
  size_t characters_before = 0;
  re2::StringPiece hit;
  while (any_ != nullptr && any_->Match({text.data(), text.size()}, done, text.size(), re2::RE2::UNANCHORED, &hit, 1)) {
    if (found.hits.size() >= most) return std::nullopt;
    const auto at = static_cast<size_t>(hit.data() - text.data());
    const std::string_view between = text.substr(done, at - done);
    const std::vector<std::string>& names = references_.at(std::string(hit.data(), hit.size()));
    if (names.size() > 1) found.ambiguous.push_back(names);
    PrivacyHit one;
    one.begin = characters_before + characters(between);
    one.end = one.begin + characters({hit.data(), hit.size()});
    one.reference = names.size() > 1 ? placeholder_ : names.front();
    found.text.append(between).append(one.reference);
    characters_before = one.end;
    done = at + hit.size();
    found.hits.push_back(std::move(one));
  }
  found.text.append(text.substr(done));
  return found;
}

}  // namespace ragfs::openviking
