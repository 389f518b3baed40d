// Parsing and validation of a request's query parameters and JSON fields.
//
// Every error names the argument and its allowed values.
// Thread-safety: pure functions.
#pragma once

#include <charconv>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "ragfs/path.h"
#include "ragfs/server/dispatch/router.h"
#include "ragfs/server/routes/reply.h"

namespace ragfs::server {

// Returns false unless all of `text` is an integer that fits in `value`.
template <typename Integer>
bool parse_integer(std::string_view text, Integer& value, int base = 10) {
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value, base);
  return error == std::errc() && end == text.data() + text.size();
}

// Parses a path and checks that it is within the caller's root. Errors: invalid_path; permission_denied.
Result<Path> checked_path(const Caller& caller, std::string_view text);
// Returns the parameter "path". Errors: invalid_argument if it is missing; those of checked_path().
Result<Path> path_parameter(const Call& call);
// Returns nothing if the parameter is absent. Errors: invalid_argument unless it is an integer in [min, max].
Result<std::optional<int64_t>> integer_parameter(const Call& call, std::string_view name, int64_t min, int64_t max);
// Accepts true, false, 1 and 0; the default is false. Errors: invalid_argument.
Result<bool> flag_parameter(const Call& call, std::string_view name);
// Parses the parameter "mode" as octal permission bits, such as "755". Errors: invalid_argument.
Result<uint32_t> mode_parameter(const Call& call, uint32_t default_value);

// A request body that is a JSON object. The accessors fail with invalid_argument if a field has the wrong type.
class BodyFields {
 public:
  static constexpr size_t kMaxBytes = 1 << 20;  // parsed JSON takes many times the memory of its text
  // Errors: invalid_argument; too_large.
  static Result<BodyFields> parse(const Call& call);
  BodyFields(BodyFields&&) noexcept;
  ~BodyFields();
  const Json& json() const { return *json_; }
  // Returns a required string field.
  Result<std::string> text(const std::string& name) const;
  // The field "path", within the caller's root. Errors: those of text() and checked_path().
  Result<Path> path(const Call& call) const;
  Result<std::string> text_or(const std::string& name, std::string default_value) const;
  Result<bool> flag(const std::string& name) const;  // false when absent
  Result<std::optional<int64_t>> integer(const std::string& name, int64_t min, int64_t max) const;

 private:
  explicit BodyFields(Json json);
  std::unique_ptr<Json> json_;
};

}  // namespace ragfs::server
