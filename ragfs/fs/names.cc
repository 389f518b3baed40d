#include "ragfs/fs/names.h"

#include <algorithm>

#include "ragfs/fs/letter_case.h"
#include "ragfs/fs/utf8.h"

namespace ragfs {
namespace {

constexpr std::string_view kExactLockPrefix = ".exact.ovlock.";

bool is_ascii(char c) { return static_cast<unsigned char>(c) < 0x80; }

}  // namespace

bool is_lock_file_name(std::string_view name) { return name == kDirectoryLock || name.starts_with(kExactLockPrefix); }

bool is_mirror_directory_name(std::string_view name) {
  const auto is = [&](std::string_view path) { return std::ranges::equal(name, path.substr(1), {}, ascii_lower); };
  return is(kMirrorStatePath) || is(kTrashPath);
}

bool is_mirror_file_name(std::string_view name) {
  return name == kMirrorIdPath.substr(1) || name == kMirrorRecordPath.substr(1) ||
         name == kMirrorDigestsPath.substr(1) || is_mirror_directory_name(name);
}

bool is_internal_name(std::string_view name) {
  if (is_mirror_file_name(name)) return true;
  return name.starts_with('.') && (is_lock_file_name(name) || name == ".redirect.json" || name == ".sync_log.json");
}

std::strong_ordering compare_listing_names(std::string_view a, std::string_view b) {
  // Fast path: most names are ASCII and need no decoding.
  size_t pos = 0;
  for (; pos < a.size() && pos < b.size() && is_ascii(a[pos]) && is_ascii(b[pos]); ++pos) {
    const unsigned char x = ascii_lower(static_cast<unsigned char>(a[pos]));
    const unsigned char y = ascii_lower(static_cast<unsigned char>(b[pos]));
    if (x != y) return x <=> y;
  }
  std::string_view left = a.substr(pos);
  std::string_view right = b.substr(pos);
  while (!left.empty() && !right.empty()) {
    const char32_t x = unicode_lower(take_code_point(left));
    const char32_t y = unicode_lower(take_code_point(right));
    if (x != y) return x <=> y;
  }
  if (left.empty() != right.empty()) return right.empty() <=> left.empty();  // a prefix sorts first
  return a <=> b;
}

}  // namespace ragfs
