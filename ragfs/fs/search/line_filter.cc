// The filter has two stages: vectorized probes select lines, and a Shift-And automaton checks them.
//
// The automaton accepts a superset of the pattern. It consists of chains of states, one for each combination of the
// pattern's alternatives. A state has the bytes that enter it from its predecessor, and the bytes that keep it active.
// `(a|b)c*d` has the chains a-d and b-d, whose first states are kept by 'c'. Each simplification accepts more lines:
// - Assertions are dropped, and a class of characters is reduced to the first bytes of their encodings.
// - An optional or complex part has no states. All its bytes keep the state before it.
// - The chains are cut, so that all states fit into one word and advance together.
//
// Consecutive states that no byte keeps match at fixed distances. A chain's probe tests four such bytes, at many
// offsets at once. It ignores the bits in which the bytes of a state differ, so it also handles `[0-9]` and both cases.
#include "ragfs/fs/search/line_filter.h"

#include <endian.h>
#include <string.h>
#include <unicode/utf8.h>

#include <algorithm>
#include <bit>
#include <bitset>
#include <cstring>
#include <string>
#include <vector>

#include "ragfs/fs/search/regex_syntax.h"
#include "ragfs/fs/utf8.h"

namespace ragfs {
namespace {

constexpr size_t kMaxFilterStates = 64;
constexpr size_t kMaxFilterProbes = 6;  // more would be no faster than the automaton

// The compiler translates their operators to SSE2 or NEON, and to AVX2. A comparison gives 255 for each equal byte.
using ByteVector = uint8_t __attribute__((vector_size(16)));
using WideVector = uint8_t __attribute__((vector_size(32)));

// Calls `scan` with a null pointer to the widest vector type that this CPU has. `scan` must always be inlined.
#ifdef __x86_64__
[[gnu::target("avx2")]] size_t scan_with_avx2(const auto& scan) { return scan(static_cast<WideVector*>(nullptr)); }
#endif

size_t scan_with_widest_vector(const auto& scan) {
#ifdef __x86_64__
  if (__builtin_cpu_supports("avx2")) return scan_with_avx2(scan);
#endif
  return scan(static_cast<ByteVector*>(nullptr));
}

class ChainBuilder {
 public:
  using ByteSet = std::bitset<256>;
  struct State {
    ByteSet entered_by;
    ByteSet kept_by;
  };
  using Chains = std::vector<std::vector<State>>;

  explicit ChainBuilder(const ParsedRegex& regex) : regex_(regex) {}

  // Extends each of `chains` by `node`.
  void append(const RegexNode& node, Chains& chains) {
    if (++visits_ > kMaxVisits) return append_optional(node, chains);
    switch (node.kind) {
      case RegexNode::Kind::assertion: return;
      case RegexNode::Kind::character: return append_character(regex_.sets[node.set], chains);
      case RegexNode::Kind::alternatives: return append_alternatives(node, chains);
      case RegexNode::Kind::sequence:
        for (const RegexNode& child : node.children) append(child, chains);
        return;
      case RegexNode::Kind::repetition:
        const size_t copies = std::min<size_t>(node.min, kMaxFilterStates);
        for (size_t i = 0; i < copies; ++i) append(node.children[0], chains);
        if (node.max > copies) append_optional(node, chains);
    }
  }

 private:
  static constexpr size_t kMaxChains = 16;
  static constexpr size_t kMaxVisits = 1000;  // further nodes count as matching anything

  static std::string encoded(UChar32 character) {
    std::string bytes;
    append_utf8(bytes, static_cast<char32_t>(character));
    return bytes;
  }

  static State state_of(const icu::UnicodeSet& characters) {
    const auto add = [](ByteSet& bytes, char low, char high) {
      for (size_t byte = static_cast<uint8_t>(low); byte <= static_cast<uint8_t>(high); ++byte) bytes.set(byte);
    };
    State state;
    for (int32_t i = 0; i < characters.getRangeCount(); ++i) {
      add(state.entered_by, encoded(characters.getRangeStart(i))[0], encoded(characters.getRangeEnd(i))[0]);
    }
    if (characters.contains(0xFFFD)) add(state.entered_by, '\x80', '\xFF');  // it stands for invalid UTF-8
    if ((state.entered_by >> 0x80).any()) add(state.kept_by, '\x80', '\xBF');
    return state;
  }

  static void append_character(const icu::UnicodeSet& characters, Chains& chains) {
    const auto push = [&](const State& state) {
      for (auto& chain : chains) {
        if (chain.size() < kMaxFilterStates) chain.push_back(state);
      }
    };
    if (characters.size() != 1 || characters.contains(0xFFFD)) return push(state_of(characters));
    for (const char byte : encoded(characters.charAt(0))) push({ByteSet().set(static_cast<uint8_t>(byte)), {}});
  }

  void append_alternatives(const RegexNode& node, Chains& chains) {
    Chains all;
    for (const RegexNode& child : node.children) {
      Chains extended = chains;
      append(child, extended);
      all.insert(all.end(), extended.begin(), extended.end());
      if (all.size() > kMaxChains) return append_optional(node, chains);
    }
    chains = std::move(all);
  }

  void append_optional(const RegexNode& node, Chains& chains) {
    const ByteSet bytes = bytes_of(node);
    for (auto& chain : chains) {
      if (!chain.empty()) chain.back().kept_by |= bytes;
    }
  }

  // The bytes that can occur in a match of `node`.
  ByteSet bytes_of(const RegexNode& node) {
    if (++visits_ > kMaxVisits) return ByteSet().set();
    const State state = node.kind == RegexNode::Kind::character ? state_of(regex_.sets[node.set]) : State();
    ByteSet bytes = state.entered_by | state.kept_by;
    for (const RegexNode& child : node.children) bytes |= bytes_of(child);
    return bytes;
  }

  const ParsedRegex& regex_;
  size_t visits_ = 0;
};

}  // namespace

class LineFilter::Probe {
 public:
  // Spreads the tests over the longest run of states at fixed distances.
  explicit Probe(const std::vector<ChainBuilder::State>& chain) {
    constexpr int kMaxIgnoredBits = 5;
    std::vector<Test> run;
    std::vector<Test> longest;
    for (size_t i = 0; i < chain.size(); ++i) {
      unsigned in_any = 0;
      unsigned in_all = 0xFF;
      for (unsigned byte = 0; byte <= 0xFF; ++byte) {
        if (!chain[i].entered_by[byte]) continue;
        in_any |= byte;
        in_all &= byte;
      }
      // The letters of one script share few lead bytes.
      if (std::popcount(in_any ^ in_all) <= kMaxIgnoredBits && !U8_IS_LEAD(in_all)) {
        run.push_back({filled_with(in_any ^ in_all), filled_with(in_any), i});
      }
      if (run.size() > longest.size()) longest = run;
      if (chain[i].kept_by.any()) run.clear();
    }
    is_useful_ = !longest.empty();
    for (size_t i = 0; is_useful_ && i < tests_.size(); ++i) {
      tests_[i] = longest[i * (longest.size() - 1) / (tests_.size() - 1)];
      tests_[i].distance -= longest.front().distance;
    }
  }

  bool is_useful() const { return is_useful_; }

  // Sets the byte of `hits` for each offset from `text` on that passes all tests. Reads less than kMaxFilterStates
  // bytes beyond these offsets.
  template <typename Vector, size_t kCount>
  [[gnu::always_inline]] void add_hits(const char* text, Vector (&hits)[kCount]) const {
#pragma GCC unroll 4
    for (size_t i = 0; i < kCount; ++i) {
      Vector passes = ~Vector{};
#pragma GCC unroll 4
      for (const Test& test : tests_) {
        Vector bytes, ignored_bits, value;
        std::memcpy(&bytes, text + i * sizeof(Vector) + test.distance, sizeof bytes);
        std::memcpy(&ignored_bits, test.ignored_bits.data(), sizeof ignored_bits);
        std::memcpy(&value, test.value.data(), sizeof value);
        passes &= reinterpret_cast<Vector>((bytes | ignored_bits) == value);
      }
      hits[i] |= passes;
    }
  }

 private:
  using Repeated = std::array<uint8_t, sizeof(WideVector)>;  // one byte in each lane of a vector
  struct Test {
    Repeated ignored_bits;
    Repeated value;
    size_t distance;
  };

  static Repeated filled_with(unsigned byte) {
    Repeated lanes;
    lanes.fill(static_cast<uint8_t>(byte));
    return lanes;
  }

  std::array<Test, 4> tests_{};
  bool is_useful_ = false;
};

LineFilter::LineFilter(LineFilter&&) noexcept = default;
LineFilter::~LineFilter() = default;

LineFilter::LineFilter(const ParsedRegex& regex) {
  ChainBuilder::Chains chains(1);
  ChainBuilder(regex).append(regex.root, chains);
  if (std::ranges::any_of(chains, [](const auto& chain) { return chain.empty(); })) return;
  uint64_t bit = 1;
  for (const auto& chain : chains) {
    const size_t states = std::min(chain.size(), kMaxFilterStates / chains.size());
    if (chains.size() <= kMaxFilterProbes) probes_.emplace_back(chain);
    first_states_ |= bit;
    last_states_ |= bit << (states - 1);
    for (size_t i = 0; i < states; ++i, bit <<= 1) {
      for (size_t byte = 0; byte < entered_by_.size(); ++byte) {
        if (chain[i].entered_by[byte]) entered_by_[byte] |= bit;
        if (chain[i].kept_by[byte]) kept_by_[byte] |= bit;
      }
    }
  }
  entered_by_['\n'] = kept_by_['\n'] = 0;
  if (!std::ranges::all_of(probes_, &Probe::is_useful)) probes_.clear();
}

size_t LineFilter::find_candidate(std::string_view text) const {
  if (probes_.empty()) return run_automaton(text);
  for (size_t end = 0; end < text.size(); ++end) {
    const size_t hit = run_probes(text, end);
    const size_t begin = start_of_line(text, hit);
    end = std::min(text.find('\n', hit), text.size());
    if (run_automaton(text.substr(begin, end - begin)) < end - begin) return begin;
  }
  return text.size();
}

// Returns the first offset from `offset` on that passes a probe, or is too close to the end to be probed.
size_t LineFilter::run_probes(std::string_view text, size_t offset) const {
  return scan_with_widest_vector([=, this]<typename Vector>(Vector*) __attribute__((always_inline)) {
    constexpr size_t kStepBytes = 4 * sizeof(Vector);
    size_t at = offset;
    for (; at + kMaxFilterStates + kStepBytes <= text.size(); at += kStepBytes) {
      Vector hits[4] = {};
      for (const Probe& probe : probes_) probe.add_hits(text.data() + at, hits);
      const Vector any = hits[0] | hits[1] | hits[2] | hits[3];
      std::array<uint64_t, kStepBytes / sizeof(uint64_t)> words;
      std::memcpy(words.data(), &any, sizeof any);
      uint64_t merged = 0;
      for (size_t i = 0; i < sizeof any / sizeof(uint64_t); ++i) merged |= words[i];
      if (merged == 0) continue;
      std::memcpy(words.data(), hits, kStepBytes);
      for (size_t i = 0;; ++i, at += sizeof(uint64_t)) {
        if (words[i] != 0) return at + static_cast<size_t>(std::countr_zero(le64toh(words[i]))) / 8;
      }
    }
    return at;
  });
}

size_t LineFilter::run_automaton(std::string_view text) const {
  if (first_states_ == 0) return 0;
  uint64_t active = 0;
  for (size_t offset = 0; offset < text.size(); ++offset) {
    const auto byte = static_cast<uint8_t>(text[offset]);
    // No last state is active, so the sum has no carry. It takes one instruction less than a shift and an OR.
    active = ((active * 2 + first_states_) & entered_by_[byte]) | (active & kept_by_[byte]);
    if ((active & last_states_) != 0) return offset;
  }
  return text.size();
}

size_t count_newlines(std::string_view text) {
  return scan_with_widest_vector([text]<typename Vector>(Vector*) __attribute__((always_inline)) {
    size_t count = 0;
    std::string_view rest = text;
    while (rest.size() >= sizeof(Vector)) {
      const size_t size = std::min<size_t>(rest.size() / sizeof(Vector), UINT8_MAX) * sizeof(Vector);
      Vector counts = {};
#pragma GCC unroll 4
      for (size_t i = 0; i < size; i += sizeof(Vector)) {
        Vector bytes;
        std::memcpy(&bytes, rest.data() + i, sizeof bytes);
        counts -= reinterpret_cast<Vector>(bytes == '\n');
      }
      for (size_t lane = 0; lane < sizeof(Vector); ++lane) count += counts[lane];
      rest.remove_prefix(size);
    }
    return count + static_cast<size_t>(std::ranges::count(rest, '\n'));
  });
}

size_t start_of_line(std::string_view text, size_t offset) {
  const void* const newline = offset == 0 ? nullptr : ::memrchr(text.data(), '\n', offset);
  return newline == nullptr ? 0 : static_cast<size_t>(static_cast<const char*>(newline) - text.data()) + 1;
}

}  // namespace ragfs
