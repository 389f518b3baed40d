#include "openviking/privacy/privacy_matcher.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "openviking/privacy/privacy_references.h"

namespace ragfs::openviking {
namespace {

// Looks for references only on the lines that have a hit, because a reference never spans lines.
class ReferenceCursor {
 public:
  explicit ReferenceCursor(std::string_view text) : text_(text) {}

  // Whether any reference overlaps the range [begin, end), which must follow the range of the previous call.
  bool overlaps(size_t begin, size_t end) {
    const void* const newline = ::memrchr(text_.data() + searched_, '\n', begin - searched_);
    if (newline != nullptr) searched_ = static_cast<size_t>(static_cast<const char*>(newline) - text_.data());
    const std::string_view head = text_.substr(0, end);
    for (size_t i = head.find('{', searched_); i != std::string_view::npos; i = head.find('{', i + 1)) {
      if (const size_t size = References::size_at_start(text_.substr(i))) last_end_ = i + size;
    }
    searched_ = end;
    return last_end_ > begin;
  }

 private:
  std::string_view text_;
  size_t searched_ = 0;
  size_t last_end_ = 0;  // of the last reference that was found
};

}  // namespace

ClientResult<std::unique_ptr<PrivacyMatcher>> PrivacyMatcher::compile(
    std::map<std::string, std::vector<std::string>> references, std::string ambiguous_placeholder) {
  std::vector<std::string> secrets;
  std::vector<std::vector<std::string>> lists;
  for (auto& [secret, names] : references) {
    if (secret.empty()) return fail_with("ValueError", "privacy match pattern must not be empty");
    if (names.empty()) return fail_with("ValueError", "privacy match pattern requires at least one reference");
    std::ranges::sort(names);
    const auto repeated = std::ranges::unique(names);
    names.erase(repeated.begin(), repeated.end());
    secrets.push_back(secret);
    lists.push_back(std::move(names));
  }
  return std::unique_ptr<PrivacyMatcher>(
      new PrivacyMatcher(std::move(secrets), std::move(lists), std::move(ambiguous_placeholder)));
}

std::optional<PrivacyHits> PrivacyMatcher::find(std::string_view text, uint64_t max_hits) const {
  PrivacyHits hits;
  ReferenceCursor existing(text);
  for (auto hit = search_.find(text, 0); hit; hit = search_.find(text, hit->end)) {
    if (existing.overlaps(hit->begin, hit->end)) continue;
    if (hits.size() >= max_hits) return std::nullopt;
    hits.push_back(*hit);
  }
  return hits;
}

size_t count_code_points(std::string_view text) {
  constexpr size_t kBlock = 128;  // the compiler vectorizes only a loop of a known length
  const auto is_continuation = [](char c) { return static_cast<int8_t>(c) < -0x40; };
  size_t count = text.size();
  for (; text.size() >= kBlock; text.remove_prefix(kBlock)) {
    uint8_t in_block = 0;
#pragma GCC unroll 8
    for (size_t i = 0; i < kBlock; ++i) in_block = static_cast<uint8_t>(in_block + (is_continuation(text[i]) ? 1 : 0));
    count -= in_block;
  }
  // Each continuation byte sets one bit, and the product adds those bits in its highest byte.
  constexpr uint64_t kLowBits = 0x0101010101010101;
  for (uint64_t word = 0; text.size() >= sizeof(word); text.remove_prefix(sizeof(word))) {
    std::memcpy(&word, text.data(), sizeof(word));
    count -= (((word >> 7) & ~(word >> 6) & kLowBits) * kLowBits) >> 56;
  }
  return count - static_cast<size_t>(std::ranges::count_if(text, is_continuation));
}

}  // namespace ragfs::openviking
