#include "ragfs/config/json_document.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <ranges>
#include <sstream>
#include <vector>

#include "ragfs/base/result_macros.h"
#include "ragfs/config/node.h"
#include "ragfs/config/variables.h"

namespace ragfs {
namespace {

// Names the usual mistakes that the library's messages describe only as unexpected input. `rest` starts at the error.
std::string_view json_advice(std::string_view before, std::string_view rest, std::string_view reason) {
  const std::string_view previous = before.substr(0, before.find_last_not_of(" \t\r\n") + 1);
  if (reason.contains("UTF-8")) return "; save the file as UTF-8";
  if (reason.contains("invalid string")) return "";
  if (rest.starts_with('/') || rest.starts_with('#')) return "; JSON has no comments";
  if (rest.starts_with('\'')) return "; use double quotes";
  if (rest.starts_with('$')) return "; the environment variable at this place is not set";
  if ((rest.starts_with('}') || rest.starts_with(']')) && previous.ends_with(',')) return "; remove the last comma";
  return "";
}

std::unexpected<Error> syntax_error(std::string_view text, std::string_view file,
                                    const nlohmann::json::parse_error& error) {
  const size_t offset = std::min(error.byte == 0 ? 0 : error.byte - 1, text.size());
  const std::string_view before = text.substr(0, offset);
  const auto line = std::ranges::count(before, '\n') + 1;
  const size_t line_start = before.rfind('\n') + 1;  // 0 if there is no line break
  // Drop the library's prefix "... at line L, column C: ", because the message below already has the position.
  std::string_view reason = error.what();
  if (const size_t colon = reason.find("column"); colon != std::string_view::npos) {
    reason = reason.substr(std::min(reason.size(), reason.find(": ", colon) + 2));
  }
  reason = reason.substr(0, reason.find("; last read"));  // the rest quotes the file, which may hold secrets
  return fail(ErrorCode::config, fmt::format("{}:{}:{}: not valid JSON: {}{}", file, line, offset - line_start + 1,
                                             reason, json_advice(before, text.substr(offset), reason)));
}

}  // namespace

Result<JsonDocument> JsonDocument::parse(std::string_view text, const std::string& file) {
  constexpr size_t kMaxKeyBytes = 128;  // bounds `lines_`; no setting has a longer key
  RAGFS_RETURN_IF_ERROR(check_config_text(text, file));
  if (text.contains('\0')) return fail(ErrorCode::config, fmt::format("{}: {}", file, kNulBytesAdvice));
  const std::string expanded = expand_variables(text);
  std::istringstream input(expanded);
  JsonDocument document;
  document.file_ = file;
  std::vector<std::string> prefixes;  // of the keys at each depth, such as "storage.agfs."
  size_t position = 0;
  int line = 1;
  bool is_too_deep = false;
  const auto record_line = [&](int depth, nlohmann::json::parse_event_t event, nlohmann::json& name) {
    is_too_deep = is_too_deep || depth > kMaxConfigDepth;
    using Event = nlohmann::json::parse_event_t;
    // This pass discards all values. With a callback, the library searches an array again after each of its objects.
    if (event != Event::key || is_too_deep) return event == Event::object_start || event == Event::array_start;
    for (const auto end = static_cast<size_t>(input.tellg()); position < end; ++position) {
      if (expanded[position] == '\n') ++line;
    }
    prefixes.resize(static_cast<size_t>(depth), depth == 1 ? "" : "[].");
    const std::string key = (prefixes.back() + name.get<std::string>()).substr(0, kMaxKeyBytes);
    document.lines_[key] = line;
    prefixes.push_back(key + ".");
    return true;
  };
  try {
    document.root_ = nlohmann::json::parse(input, record_line);
    if (!is_too_deep) document.root_ = nlohmann::json::parse(expanded);
  } catch (const nlohmann::json::parse_error& error) {
    return syntax_error(expanded, file, error);
  } catch (const nlohmann::json::exception&) {
    return fail(ErrorCode::config, file + ":1:1: not valid JSON: a number is too large");
  }
  if (is_too_deep) {
    return fail(ErrorCode::config, fmt::format("{}:{}: nested deeper than {} levels", file, line, kMaxConfigDepth));
  }
  if (!document.root_.is_object()) return fail(ErrorCode::config, file + ":1:1: a JSON object is expected");
  return document;
}

const nlohmann::json& JsonDocument::absent() {
  static const nlohmann::json kAbsent;
  return kAbsent;
}

const nlohmann::json& JsonDocument::at(std::string_view key) const {
  const nlohmann::json* value = &root_;
  for (const auto name : std::views::split(key, '.')) {
    const std::string text(name.begin(), name.end());
    size_t index = SIZE_MAX;
    (void)std::from_chars(text.data(), text.data() + text.size(), index);
    const bool is_element = value->is_array() && index < value->size();
    const auto found = is_element ? value->begin() + static_cast<std::ptrdiff_t>(index) : value->find(text);
    if (found == value->end()) return absent();
    value = &*found;
  }
  return *value;
}

void JsonDocument::replace(std::string_view key, nlohmann::json value) {
  nlohmann::json* target = &root_;
  for (const auto name : std::views::split(key, '.')) {
    if (!target->is_object()) *target = nlohmann::json::object();
    target = &(*target)[std::string(name.begin(), name.end())];
  }
  *target = std::move(value);
}

int JsonDocument::line(std::string key) const {
  while (!lines_.contains(key)) {
    if (!key.contains('.')) return 1;
    key.resize(key.rfind('.'));
  }
  return lines_.at(key);
}

}  // namespace ragfs
