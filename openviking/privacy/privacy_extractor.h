// PrivacyExtractor: finds what looks like a credential in a text, by fixed rules.
//
// The rules are those that OpenViking's module shows: values after names such as `api_key` or `db_password` (in
// configurations, headers and command lines), bearer tokens, and the tokens of some services, known by how they begin.
// What refers to a secret without being one (`$NAME`, `<name>`, OpenViking's placeholders) is left out. Not for:
// finding every secret there is. Thread-safety: pure functions; no lock of the interpreter is needed.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "openviking/client/answer.h"

namespace ragfs::openviking {

inline constexpr size_t kMaxPrivacyCharacters = size_t{4} << 20;
inline constexpr size_t kMaxPrivacyMatches = 100'000;

struct PrivacySpan {
  size_t begin = 0;  // characters
  size_t end = 0;
  std::u32string kind;  // the name of the value, as "api_key"; "credential", "authorization"
};

// The value of such a name is a secret.
bool is_sensitive_name(std::u32string_view name);

// `field`: the name of the value that `text` is, if any: all of a sensitive one counts. Errors: ValueError past the
// limits.
Answer<std::vector<PrivacySpan>> extract_credentials(std::u32string_view text,
                                                     std::optional<std::u32string_view> field);

}  // namespace ragfs::openviking
