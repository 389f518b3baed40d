#include "openviking/privacy/secret_search.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cstring>
#include <utility>

namespace ragfs::openviking {
namespace {

constexpr size_t kMaxGramBytes = sizeof(uint32_t);
constexpr size_t kMaxStrideBytes = 32;  // the bits of one element of the table
constexpr size_t kSlotsPerGram = 32;    // so that few grams of a text collide with those of the secrets
constexpr int kHalfHashBits = 16;
constexpr size_t kMaxSlots = size_t{1} << 18;
constexpr size_t kMaxFilteredStrideBytes = 12;  // beyond this, the samples take less time than a PrefixFilter
constexpr uint32_t kHashFactor = 0x9e3779b1;    // 2^32 divided by the golden ratio

}  // namespace

SecretSearch::SecretSearch(std::vector<std::string> secrets) : secrets_(std::move(secrets)) {
  if (secrets_.empty()) return;
  size_t shortest = SIZE_MAX;
  for (size_t i = 0; i < secrets_.size(); ++i) {
    shortest = std::min(shortest, secrets_[i].size());
    // In sorted order, each prefix of a secret is the previous secret or one of its prefixes.
    size_t prefix = i == 0 ? kNone : i - 1;
    while (prefix != kNone && !secrets_[i].starts_with(secrets_[prefix])) prefix = prefixes_[prefix];
    prefixes_.push_back(prefix);
  }
  gram_bytes_ = std::min(shortest, kMaxGramBytes);
  std::memset(&gram_mask_, 0xff, gram_bytes_);
  stride_bytes_ = std::min(shortest - gram_bytes_ + 1, kMaxStrideBytes);
  if (stride_bytes_ <= kMaxFilteredStrideBytes && secrets_.size() <= PrefixFilter::kMaxSecrets &&
      PrefixFilter::is_supported()) {
    filter_.emplace(secrets_);
  }
  is_gram_.resize(size_t{1} << kHalfHashBits);
  offsets_.resize(std::min(secrets_.size() * stride_bytes_ * kSlotsPerGram, kMaxSlots));
  for (const std::string_view secret : secrets_) {
    for (size_t i = 0; i < stride_bytes_; ++i) {
      const uint32_t hash = hash_of(secret.substr(i));
      is_gram_[hash >> kHalfHashBits] = 1;
      offsets_[slot_of(hash)] |= uint32_t{1} << i;
    }
  }
}

inline uint32_t SecretSearch::hash_of(const char* bytes) const {
  uint32_t word = 0;
  std::memcpy(&word, bytes, sizeof(word));
  return (word & gram_mask_) * kHashFactor;
}

inline uint32_t SecretSearch::hash_of(std::string_view bytes) const {
  if (bytes.size() >= kMaxGramBytes) return hash_of(bytes.data());
  std::array<char, kMaxGramBytes> padded{};
  std::ranges::copy(bytes, padded.begin());
  return hash_of(padded.data());
}

// Hashes again, so that the grams which collide in `is_gram_` rarely collide here too.
inline size_t SecretSearch::slot_of(uint32_t hash) const {
  const uint32_t mixed = hash * kHashFactor;
  return (uint64_t{mixed} * offsets_.size()) >> 32;
}

size_t SecretSearch::skip_samples(std::string_view text, size_t sample) const {
  constexpr size_t kBatch = 8;  // one branch for several samples lets the processor look them up in parallel
  const size_t stride = stride_bytes_;
  const auto is_gram_at = [&](size_t offset) { return is_gram_[hash_of(text.data() + offset) >> kHalfHashBits]; };
  for (; sample + (kBatch - 1) * stride + kMaxGramBytes <= text.size(); sample += kBatch * stride) {
    uint8_t has_gram = 0;
#pragma GCC unroll 8
    for (size_t i = 0; i < kBatch; ++i) has_gram |= is_gram_at(sample + i * stride);
    if (has_gram == 0) continue;
    while (is_gram_at(sample) == 0) sample += stride;
    break;
  }
  return sample;
}

size_t SecretSearch::longest_at_start(std::string_view text) const {
  // Each secret that matches is the last one that sorts before the text, or one of its prefixes.
  const auto after = std::ranges::upper_bound(secrets_, text, {}, [](std::string_view secret) { return secret; });
  size_t secret = after == secrets_.begin() ? kNone : static_cast<size_t>(after - secrets_.begin()) - 1;
  while (secret != kNone && !text.starts_with(secrets_[secret])) secret = prefixes_[secret];
  return secret;
}

std::optional<SecretSearch::Match> SecretSearch::find(std::string_view text, size_t from) const {
  if (secrets_.empty()) return std::nullopt;
  // A sample covers the occurrences that start after the previous sample, and not after this one.
  for (size_t sample = from + stride_bytes_ - 1;; sample += stride_bytes_) {
    const size_t reach = stride_bytes_ - 1;
    sample = filter_ ? filter_->skip(text, sample - reach) + reach : skip_samples(text, sample);
    if (sample + gram_bytes_ > text.size()) return std::nullopt;
    const uint32_t hash = hash_of(text.substr(sample));
    if (is_gram_[hash >> kHalfHashBits] == 0) continue;
    for (uint32_t offsets = offsets_[slot_of(hash)]; offsets != 0; offsets ^= std::bit_floor(offsets)) {
      const size_t begin = sample - static_cast<size_t>(std::countr_zero(std::bit_floor(offsets)));
      const size_t secret = longest_at_start(text.substr(begin));
      if (secret != kNone) return Match{.begin = begin, .end = begin + secrets_[secret].size(), .secret = secret};
    }
  }
}

}  // namespace ragfs::openviking
