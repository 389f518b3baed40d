#include "ragfs/server/dispatch/request_rules.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <strings.h>

#include <algorithm>
#include <array>
#include <nlohmann/json.hpp>

#include "ragfs/server/dispatch/openapi.h"
#include "ragfs/server/routes/arguments.h"
#include "ragfs/server/routes/reply.h"

namespace ragfs::server {
namespace {

// Headers that change the meaning of a request. A route rejects those that it does not document.
constexpr auto kSemanticHeaders = std::to_array<std::string_view>(
    {"if-match", "if-none-match", "if-range", "range", "if-modified-since", "if-unmodified-since", "content-range",
     "content-md5", "content-digest", "repr-digest", "digest", "x-http-method-override"});
// Headers that may occur only once in a request.
constexpr auto kSingleHeaders = std::to_array<std::string_view>({"authorization", "content-type", "if-range", "range"});

bool is_listed(const auto& names, std::string_view name) { return std::ranges::find(names, name) != names.end(); }

HttpResponse bad_request(std::string message) { return error_reply({ErrorCode::invalid_argument, std::move(message)}); }

std::string unknown_name(std::string_view kind, std::string_view name, const std::vector<std::string>& known) {
  constexpr size_t kMaxShownBytes = 100;
  return fmt::format("unknown {} \"{}\"; this route accepts {}", kind, name.substr(0, kMaxShownBytes),
                     known.empty() ? "none" : fmt::to_string(fmt::join(known, ", ")));
}

// RFC 9110 section 13.1: a date condition is superseded by the corresponding entity-tag condition.
bool is_superseded(const HttpRequest& request, std::string_view name) {
  return (name == "if-modified-since" && request.header("if-none-match") != nullptr) ||
         (name == "if-unmodified-since" && request.header("if-match") != nullptr);
}

// Finds unknown and repeated fields without building a document. The limits keep the later parse linear and shallow.
class JsonShapeCheck final : public nlohmann::json_sax<Json> {
 public:
  explicit JsonShapeCheck(const std::vector<std::string>& fields) : fields_(fields) {}

  const std::string& problem() const { return problem_; }

  bool null() override { return true; }
  bool boolean(bool) override { return true; }
  bool number_integer(number_integer_t) override { return true; }
  bool number_unsigned(number_unsigned_t) override { return true; }
  bool number_float(number_float_t, const string_t&) override { return true; }
  bool string(string_t&) override { return true; }
  bool binary(binary_t&) override { return true; }
  bool start_object(size_t) override { return push(); }
  bool start_array(size_t) override { return push(); }
  bool end_object() override { return pop(); }
  bool end_array() override { return pop(); }
  bool parse_error(size_t at, const std::string&, const Json::exception&) override {
    return stop(fmt::format("the body must be a JSON object; syntax error at byte {}", at));
  }
  bool key(string_t& name) override {
    if (keys_.size() == 1 && !is_listed(fields_, name)) return stop(unknown_name("field", name, fields_));
    if (is_listed(keys_.back(), name)) return stop(fmt::format("field \"{}\" is given twice", name));
    if (keys_.back().size() == kMaxKeys) return stop(fmt::format("a JSON object has more than {} fields", kMaxKeys));
    keys_.back().push_back(name);
    return true;
  }

 private:
  static constexpr size_t kMaxDepth = 8;
  static constexpr size_t kMaxKeys = 128;

  bool push() {
    keys_.emplace_back();
    return keys_.size() <= kMaxDepth || stop(fmt::format("JSON is nested more than {} levels deep", kMaxDepth));
  }
  bool pop() {
    keys_.pop_back();
    return true;
  }
  bool stop(std::string problem) {
    problem_ = std::move(problem);
    return false;
  }

  const std::vector<std::string>& fields_;
  std::vector<std::vector<std::string>> keys_;  // of each open container
  std::string problem_;
};

}  // namespace

bool has_json_type(const HttpRequest& request) {
  constexpr std::string_view kJson = "application/json";
  const std::string* type = request.header("content-type");
  return type != nullptr && std::min(type->find_first_of("; \t"), type->size()) == kJson.size() &&
         ::strncasecmp(type->c_str(), kJson.data(), kJson.size()) == 0;
}

std::vector<RequestRules> RequestRules::for_routes(const Router& router) {
  std::vector<RequestRules> all;
  for (const Route& route : router.routes()) {
    RequestRules& rules = all.emplace_back();
    const Json* const operation = find_operation(route);
    if (operation == nullptr) continue;
    rules.scan_ = operation->value("x-scan", false);
    const Json& shared = openapi_source().at("components").at("parameters");
    for (const Json& listed : operation->value("parameters", Json::array())) {
      const std::string reference = listed.value("$ref", "");
      const Json& parameter = reference.empty() ? listed : shared.at(reference.substr(reference.rfind('/') + 1));
      std::string name = parameter.value("name", "");
      const std::string in = parameter.value("in", "");
      if (in == "query") rules.parameters_.push_back(name);
      for (char& c : name) c = static_cast<char>(std::tolower(c));
      if (in == "header") rules.headers_.push_back(name);
    }
    if (!operation->contains("requestBody")) continue;
    const Json& content = operation->at("requestBody").at("content");
    rules.takes_bytes_ = content.contains("application/octet-stream");
    rules.takes_json_ = content.contains("application/json");
    if (!rules.takes_json_) continue;
    for (const auto& field : content.at("application/json").at("schema").at("properties").items()) {
      rules.fields_.push_back(field.key());
    }
  }
  return all;
}

bool RequestRules::expects_json(const HttpRequest& request) const {
  return takes_json_ && (!takes_bytes_ || has_json_type(request));
}

std::optional<HttpResponse> RequestRules::check_header_fields(const HttpRequest& request) const {
  for (const auto& [name, value] : request.headers) {
    if (is_listed(kSemanticHeaders, name) && !is_listed(headers_, name) && !is_superseded(request, name)) {
      return bad_request(fmt::format("this route does not support the header {}; nothing was done", name));
    }
    // header() points to the first value with this name, so any other address belongs to a repetition.
    if (is_listed(kSingleHeaders, name) && request.header(name) != &value) {
      return bad_request(fmt::format("the header {} is given twice", name));
    }
    if (name == "content-encoding" && ::strcasecmp(value.c_str(), "identity") != 0) {
      HttpResponse rejection =
          error_reply(415, "invalid_argument", "Content-Encoding is not supported; send plain bytes");
      rejection.headers.emplace_back("Accept-Encoding", "identity");
      return rejection;
    }
  }
  return std::nullopt;
}

std::optional<HttpResponse> RequestRules::check_header(const HttpRequest& request, const Target& target,
                                                       const Caller& caller) const {
  for (const auto& parameter : target.parameters()) {
    if (!is_listed(parameters_, parameter.first)) {
      return bad_request(unknown_name("parameter", parameter.first, parameters_));
    }
  }
  if (auto rejection = check_header_fields(request)) return rejection;
  // The handler checks the path too, but only after the body has been buffered.
  if (takes_bytes_ && is_listed(parameters_, "path")) {
    const std::string* text = target.parameter("path");
    if (text == nullptr) return bad_request("path is missing");
    if (const auto path = checked_path(caller, *text); !path) return error_reply(path.error());
  }
  return std::nullopt;
}

std::optional<HttpResponse> RequestRules::check_body_size(const HttpRequest& request, uint64_t bytes) const {
  if (bytes == 0) return std::nullopt;
  if (!takes_bytes_ && !takes_json_) return bad_request("this route accepts no request body");
  if (bytes <= BodyFields::kMaxBytes || !expects_json(request)) return std::nullopt;
  return error_reply({ErrorCode::too_large, fmt::format("the JSON body exceeds {} bytes", BodyFields::kMaxBytes)});
}

std::optional<HttpResponse> RequestRules::check_body(const HttpRequest& request) const {
  if (request.body.empty() || !expects_json(request)) return std::nullopt;
  // The parser would treat a NUL as the end of its input.
  if (request.body.contains('\0')) return bad_request("the body must be a JSON object; it contains a NUL byte");
  JsonShapeCheck check(fields_);
  if (Json::sax_parse(request.body, &check)) return std::nullopt;
  return bad_request(check.problem());
}

}  // namespace ragfs::server
