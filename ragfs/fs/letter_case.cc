#include "ragfs/fs/letter_case.h"

#include <locale.h>
#include <wctype.h>

#include "ragfs/fs/utf8.h"

namespace ragfs {
namespace {

// Returns a locale with Unicode case mappings, independent of the process's locale, or nullptr if there is none.
locale_t unicode_locale() {
  static const locale_t utf8_locale = newlocale(LC_CTYPE_MASK, "C.UTF-8", nullptr);
  return utf8_locale;
}

}  // namespace

char32_t unicode_lower(char32_t code) {
  if (code < 0x80) return ascii_lower(static_cast<unsigned char>(code));
  const locale_t utf8_locale = unicode_locale();
  // take_code_point() returns a value above kMaxCodePoint for a byte that is not valid UTF-8.
  if (code > kMaxCodePoint || utf8_locale == nullptr) return code;
  return static_cast<char32_t>(towlower_l(static_cast<wint_t>(code), utf8_locale));
}

bool differ_only_in_case(std::string_view a, std::string_view b) {
  if (a == b) return false;
  while (!a.empty() && !b.empty()) {
    if (unicode_lower(take_code_point(a)) != unicode_lower(take_code_point(b))) return false;
  }
  return a.empty() && b.empty();
}

}  // namespace ragfs
