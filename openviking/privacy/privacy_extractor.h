// Finds probable credentials in a text. This implements Python's PrivacyExtractor.
//
// The fixed rules reproduce upstream's behavior. They match values after names such as `api_key` or `db_password` (in
// configuration files, headers and command lines), bearer tokens, and tokens with a well-known prefix. References to a
// secret (`$NAME`, `<name>`, OpenViking's placeholders) do not match. The rules do not find every secret.
// Thread-safety: pure functions; the GIL is not needed.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "openviking/client/client_error.h"

namespace ragfs::openviking {

inline constexpr size_t kMaxPrivacyCharacters = size_t{4} << 20;
inline constexpr size_t kMaxPrivacyMatches = 100'000;

struct PrivacySpan {
  size_t begin = 0;  // offset in code points
  size_t end = 0;
  std::u32string kind;  // the value's name, such as "api_key"; otherwise "credential" or "authorization"
};

// Whether a value with this name is a secret. The rules are in privacy_names.cc.
bool is_sensitive_name(std::u32string_view name);

// Returns disjoint spans in text order. `field` is the name of the field that holds `text`, if known; if that name is
// sensitive, the whole text is one span, unless it is a reference to a secret. For an authorization field, that span
// starts after a leading "Bearer " or "Basic ".
// Errors: ValueError if a limit above is exceeded.
ClientResult<std::vector<PrivacySpan>> extract_credentials(std::u32string text,
                                                           std::optional<std::u32string_view> field);

}  // namespace ragfs::openviking
