#include "ragfs/fs/names.h"

#include <locale.h>
#include <wctype.h>

#include "ragfs/fs/utf8.h"

namespace ragfs {
namespace {

constexpr std::string_view kExactLockPrefix = ".exact.ovlock.";

// Case rules of Unicode, whatever locale the process runs in; null where the system has no such locale.
locale_t unicode_rules() {
  static const locale_t rules = newlocale(LC_CTYPE_MASK, "C.UTF-8", nullptr);
  return rules;
}

constexpr unsigned char ascii_lower(unsigned char c) { return c >= 'A' && c <= 'Z' ? c + ('a' - 'A') : c; }

char32_t lower(char32_t code) {
  if (code < 0x80) return ascii_lower(static_cast<unsigned char>(code));
  const locale_t rules = unicode_rules();
  if (code > kMaxCodePoint || rules == nullptr) return code;
  return static_cast<char32_t>(towlower_l(static_cast<wint_t>(code), rules));
}

bool is_ascii(char c) { return static_cast<unsigned char>(c) < 0x80; }
char lower_ascii(char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c; }

}  // namespace

bool is_lock_file_name(std::string_view name) { return name == ".path.ovlock" || name.starts_with(kExactLockPrefix); }

bool is_internal_name(std::string_view name) {
  return name.starts_with('.') && (is_lock_file_name(name) || name == ".redirect.json" || name == ".sync_log.json");
}

std::strong_ordering compare_listing_names(std::string_view a, std::string_view b) {
  // Nearly all names are ASCII: no code points are made of what is.
  size_t at = 0;
  for (; at < a.size() && at < b.size() && is_ascii(a[at]) && is_ascii(b[at]); ++at) {
    const char x = lower_ascii(a[at]);
    const char y = lower_ascii(b[at]);
    if (x != y) return x <=> y;
  }
  std::string_view left = a.substr(at);
  std::string_view right = b.substr(at);
  while (!left.empty() && !right.empty()) {
    const char32_t x = lower(take_code_point(left));
    const char32_t y = lower(take_code_point(right));
    if (x != y) return x <=> y;
  }
  if (left.empty() != right.empty()) return right.empty() <=> left.empty();
  return a <=> b;
}

}  // namespace ragfs
