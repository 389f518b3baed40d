#include "ragfs/fs/search/regex_alphabet.h"

#include <fmt/format.h>
#include <unicode/utf8.h>

#include <algorithm>
#include <cstring>
#include <unordered_map>

#include "ragfs/fs/utf8.h"

namespace ragfs {
namespace {

constexpr UChar32 kFirstNonAscii = 0x80;

bool is_small_set(const icu::UnicodeSet& set) {
  constexpr int32_t kMaxRanges = 4;
  return icu::UnicodeSet(set).remove(0, kFirstNonAscii - 1).getRangeCount() <= kMaxRanges;
}

std::string re2_class(const icu::UnicodeSet& set) {
  if (set.isEmpty()) return R"([^\x00-\x{10ffff}])";
  std::string text = "[";
  for (int32_t i = 0; i < set.getRangeCount(); ++i) {
    text += fmt::format(R"(\x{{{:x}}}-\x{{{:x}}})", set.getRangeStart(i), set.getRangeEnd(i));
  }
  return text + "]";
}

}  // namespace

Result<RegexAlphabet> RegexAlphabet::create(const ParsedRegex& regex) {
  RegexAlphabet alphabet;
  if (!regex.word_set && std::ranges::all_of(regex.sets, is_small_set)) return alphabet;
  icu::UnicodeSet unchanged(0, kFirstNonAscii - 1);
  if (regex.word_set) unchanged.remove('_');
  if (regex.has_word_sides) unchanged.retainAll(regex.sets[*regex.word_set]);
  if (!alphabet.assign_symbols(regex.sets, unchanged)) return invalid_regex(kRegexTooLarge);
  if (!regex.word_set) return alphabet;
  icu::UnicodeSet words = regex.sets[*regex.word_set];
  alphabet.framed_words_ = alphabet.symbols_of(words).removeAll(unchanged);
  if (regex.has_word_sides) alphabet.framed_others_ = alphabet.symbols_of(words.complement());
  return alphabet;
}

// Partition refinement: all intervals start in one group, and each set moves its members of a group to a new group.
// Returns false if that is too much work.
bool RegexAlphabet::assign_symbols(const std::vector<icu::UnicodeSet>& sets, const icu::UnicodeSet& unchanged) {
  constexpr size_t kMaxMoves = 1'000'000;
  constexpr size_t kMaxSymbols = 0xD800 - kFirstNonAscii;  // surrogates cannot be encoded
  for (UChar32 c = 0; c <= kFirstNonAscii; ++c) interval_starts_.push_back(c);
  for (const icu::UnicodeSet& set : sets) {
    for (int32_t i = 0; i < set.getRangeCount(); ++i) {
      interval_starts_.push_back(set.getRangeStart(i));
      if (set.getRangeEnd(i) < UChar32{kMaxCodePoint}) interval_starts_.push_back(set.getRangeEnd(i) + 1);
    }
  }
  std::ranges::sort(interval_starts_);
  interval_starts_.erase(std::ranges::unique(interval_starts_).begin(), interval_starts_.end());

  std::vector<size_t> groups(interval_starts_.size());
  size_t moves = 0;  // also supplies unused group numbers
  for (const icu::UnicodeSet& set : sets) {
    std::unordered_map<size_t, size_t> new_groups;
    for (int32_t range = 0; range < set.getRangeCount(); ++range) {
      const size_t last = interval_of(set.getRangeEnd(range));
      for (size_t i = interval_of(set.getRangeStart(range)); i <= last; ++i) {
        groups[i] = new_groups.try_emplace(groups[i], ++moves).first->second;
      }
    }
    if (moves > kMaxMoves) return false;
  }

  std::unordered_map<size_t, UChar32> symbols;
  for (size_t i = 0; i < groups.size(); ++i) {
    const UChar32 start = interval_starts_[i];
    const UChar32 unused = kFirstNonAscii + static_cast<UChar32>(symbols.size());
    interval_symbols_.push_back(unchanged.contains(start) ? start
                                                          : symbols.try_emplace(groups[i], unused).first->second);
  }
  return symbols.size() <= kMaxSymbols;
}

size_t RegexAlphabet::interval_of(UChar32 character) const {
  return static_cast<size_t>(std::ranges::upper_bound(interval_starts_, character) - interval_starts_.begin()) - 1;
}

icu::UnicodeSet RegexAlphabet::symbols_of(const icu::UnicodeSet& characters) const {
  if (interval_starts_.empty()) return characters;
  icu::UnicodeSet symbols;
  for (int32_t range = 0; range < characters.getRangeCount(); ++range) {
    const size_t last = interval_of(characters.getRangeEnd(range));
    for (size_t i = interval_of(characters.getRangeStart(range)); i <= last; ++i) symbols.add(interval_symbols_[i]);
  }
  return symbols;
}

std::string RegexAlphabet::pattern_of(const icu::UnicodeSet& symbols) const {
  icu::UnicodeSet unframed = symbols;
  std::string framed;
  for (const auto& [frame, members] : {std::pair('_', &framed_words_), std::pair('\n', &framed_others_)}) {
    if (members->containsNone(symbols)) continue;
    framed += fmt::format("|{0}{1}{0}", frame, re2_class(icu::UnicodeSet(symbols).retainAll(*members)));
    unframed.removeAll(*members);
  }
  if (framed.empty()) return re2_class(unframed);
  return fmt::format("(?:{})", unframed.isEmpty() ? framed.substr(1) : re2_class(unframed) + framed);
}

RegexAlphabet::Encoding RegexAlphabet::encoding_of(UChar32 character) const {
  const UChar32 symbol = interval_symbols_[interval_of(character)];
  const std::string_view frame = framed_words_.contains(symbol) ? "_" : framed_others_.contains(symbol) ? "\n" : "";
  std::string text(frame);
  append_utf8(text, static_cast<char32_t>(symbol));
  text += frame;
  Encoding encoding;
  encoding.size = static_cast<uint8_t>(text.copy(encoding.bytes.data(), encoding.bytes.size()));
  return encoding;
}

std::string_view RegexAlphabet::encode(std::string_view line) {
  constexpr UChar32 kCachedCharacters = 0x10000;
  constexpr size_t kBlockBytes = 1024;
  if (interval_starts_.empty()) return line;
  const bool keeps_ascii = framed_others_.isEmpty();
  const bool keeps_underscore = framed_words_.isEmpty() || !line.contains('_');
  const auto unchanged_bytes = [&](std::string_view text) {
    const size_t ascii = keeps_ascii ? ascii_prefix_bytes(text) : 0;
    return keeps_underscore ? ascii : std::min(ascii, text.substr(0, ascii).find('_'));
  };
  if (unchanged_bytes(line) == line.size()) return line;
  encodings_.resize(kCachedCharacters);
  Encoding* const cache = encodings_.data();
  Encoding uncached;
  const char* const input = line.data();
  size_t size = 0;
  for (size_t offset = 0; offset < line.size();) {
    const size_t end = std::min(line.size(), offset + kBlockBytes);
    if (const size_t needed = size + kBlockBytes * sizeof(Encoding); encoded_.size() < needed) encoded_.resize(needed);
    char* const output = encoded_.data();
    const size_t copied = unchanged_bytes(line.substr(offset, end - offset));
    std::memcpy(output + size, input + offset, copied);
    size += copied;
    for (offset += copied; offset < end;) {
      UChar32 character = 0;
      U8_NEXT_UNSAFE(input, offset, character);
      Encoding& encoding = character < kCachedCharacters ? cache[character] : (uncached = {});
      if (encoding.size == 0) encoding = encoding_of(character);
      std::memcpy(output + size, &encoding, sizeof encoding);  // a constant size needs only one instruction
      size += encoding.size;
      if (keeps_ascii && character >= kFirstNonAscii && offset < end && U8_IS_SINGLE(input[offset])) break;
    }
  }
  return {encoded_.data(), size};
}

}  // namespace ragfs
