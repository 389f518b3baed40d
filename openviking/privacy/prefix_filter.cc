#include "openviking/privacy/prefix_filter.h"

#include <bit>
#include <cstring>

#ifdef __x86_64__
#include <immintrin.h>
#endif

namespace ragfs::openviking {

PrefixFilter::PrefixFilter(std::span<const std::string> secrets) {
  for (size_t number = 0; number < secrets.size(); ++number) {
    // Neighbors in a sorted list have similar prefixes, so they share a group.
    const auto group = static_cast<uint8_t>(1U << (number * 8 / secrets.size()));
    for (size_t i = 0; i < kPrefixBytes; ++i) {
      const bool has_ended = i >= secrets[number].size();  // any byte may follow a secret
      const auto byte = static_cast<uint8_t>(has_ended ? 0 : secrets[number][i]);
      for (size_t half = 0; half < Table().size(); ++half) {
        if (has_ended || half == byte % 16U) tables_[i].low[half] |= group;
        if (has_ended || half == byte / 16U) tables_[i].high[half] |= group;
      }
    }
  }
}

#ifdef __x86_64__

namespace {

[[gnu::target("avx2")]] __m256i look_up_halves(const std::array<uint8_t, 16>& table, __m256i bytes) {
  __m128i entries{};
  std::memcpy(&entries, table.data(), sizeof(entries));
  return _mm256_shuffle_epi8(_mm256_broadcastsi128_si256(entries), bytes & _mm256_set1_epi8(0x0f));
}

}  // namespace

bool PrefixFilter::is_supported() { return __builtin_cpu_supports("avx2") != 0; }

[[gnu::target("avx2")]] size_t PrefixFilter::skip(std::string_view text, size_t from) const {
  for (; from + sizeof(__m256i) + kPrefixBytes - 1 <= text.size(); from += sizeof(__m256i)) {
    __m256i groups = _mm256_set1_epi8(-1);
#pragma GCC unroll 3
    for (size_t i = 0; i < kPrefixBytes; ++i) {
      __m256i bytes{};
      std::memcpy(&bytes, text.data() + from + i, sizeof(bytes));
      groups &= look_up_halves(tables_[i].low, bytes) & look_up_halves(tables_[i].high, _mm256_srli_epi16(bytes, 4));
    }
    const auto excluded = static_cast<uint32_t>(_mm256_movemask_epi8(_mm256_cmpeq_epi8(groups, __m256i{})));
    if (excluded != UINT32_MAX) return from + static_cast<size_t>(std::countr_one(excluded));
  }
  return from;
}

#else

bool PrefixFilter::is_supported() { return false; }

size_t PrefixFilter::skip(std::string_view /*text*/, size_t from) const { return from; }

#endif

}  // namespace ragfs::openviking
