#include "ragfs/server/routes/arguments.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "ragfs/base/result_macros.h"
#include "ragfs/json/json.h"

namespace ragfs::server {
namespace {

std::unexpected<Error> invalid_input(std::string_view name, std::string_view problem) {
  return fail(ErrorCode::invalid_argument, fmt::format("{} {}", name, problem));
}

}  // namespace

Result<Path> checked_path(const Caller& caller, std::string_view text) {
  if (text.empty()) return fail(ErrorCode::invalid_path, "the path is empty");
  auto path = Path::parse(text);
  if (!path) return path;
  if (!path->view().is_within(caller.root)) {
    // The message contains only the caller's own path and root, so it is exempt from redaction (redaction.h).
    return fail_client_safe(ErrorCode::permission_denied,
                            fmt::format("{}: outside this token's root {}", path->text(), caller.root.text()));
  }
  return path;
}

Result<Path> path_parameter(const Call& call) {
  const std::string* text = call.target.parameter("path");
  if (text == nullptr) return invalid_input("path", "is missing");
  return checked_path(call.caller, *text);
}

Result<std::optional<int64_t>> integer_parameter(const Call& call, std::string_view name, int64_t min, int64_t max) {
  const std::string* text = call.target.parameter(name);
  if (text == nullptr) return std::nullopt;
  int64_t value = 0;
  if (!parse_integer(*text, value) || value < min || value > max) {
    return invalid_input(name, fmt::format("must be an integer from {} to {}", min, max));
  }
  return value;
}

Result<bool> flag_parameter(const Call& call, std::string_view name) {
  const std::string* text = call.target.parameter(name);
  if (text == nullptr || *text == "false" || *text == "0") return false;
  if (*text == "true" || *text == "1") return true;
  return invalid_input(name, "must be true or false");
}

Result<uint32_t> mode_parameter(const Call& call, uint32_t default_value) {
  const std::string* text = call.target.parameter("mode");
  if (text == nullptr) return default_value;
  uint32_t mode = 0;
  if (!parse_integer(*text, mode, 8) || mode > 07777) {
    return invalid_input("mode", "must be octal permission bits, such as 755");
  }
  return mode;
}

BodyFields::BodyFields(Json json) : json_(std::make_unique<Json>(std::move(json))) {}
BodyFields::BodyFields(BodyFields&&) noexcept = default;
BodyFields::~BodyFields() = default;

Result<BodyFields> BodyFields::parse(const Call& call) {
  if (call.request.body.size() > kMaxBytes) {
    return fail(ErrorCode::too_large, fmt::format("the JSON body exceeds {} bytes", kMaxBytes));
  }
  Json json = parse_json(call.request.body);
  if (!json.is_object()) return fail(ErrorCode::invalid_argument, "the body must be a JSON object");
  return BodyFields(std::move(json));
}

Result<std::string> BodyFields::text(const std::string& name) const {
  const auto found = json_->find(name);
  if (found == json_->end()) return invalid_input(name, "is missing");
  if (!found->is_string()) return invalid_input(name, "must be a string");
  return found->get<std::string>();
}

Result<Path> BodyFields::path(const Call& call) const {
  RAGFS_ASSIGN_OR_RETURN(const auto value, text("path"));
  return checked_path(call.caller, value);
}

Result<std::string> BodyFields::text_or(const std::string& name, std::string default_value) const {
  if (json_->contains(name)) return text(name);
  return default_value;
}

Result<bool> BodyFields::flag(const std::string& name) const {
  const auto found = json_->find(name);
  if (found == json_->end()) return false;
  if (!found->is_boolean()) return invalid_input(name, "must be true or false");
  return found->get<bool>();
}

Result<std::optional<int64_t>> BodyFields::integer(const std::string& name, int64_t min, int64_t max) const {
  const auto found = json_->find(name);
  if (found == json_->end()) return std::nullopt;
  const bool is_int64 =
      found->is_number_integer() && !(found->is_number_unsigned() && found->get<uint64_t>() > INT64_MAX);
  if (!is_int64 || found->get<int64_t>() < min || found->get<int64_t>() > max) {
    return invalid_input(name, fmt::format("must be an integer from {} to {}", min, max));
  }
  return found->get<int64_t>();
}

}  // namespace ragfs::server
