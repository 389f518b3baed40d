#include "ragfs/backends/queue/message_text.h"

#include <fmt/format.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <charconv>
#include <cmath>
#include <nlohmann/json.hpp>

#include "ragfs/base/time_text.h"
#include "ragfs/clock.h"
#include "ragfs/json/json.h"

namespace ragfs {
namespace {

// Returns nanoseconds since 1970, or 0 if `text` is malformed. Older releases of OpenViking wrote local times.
int64_t parse_rfc3339(const std::string& text) {
  struct tm parts{};
  const char* rest = strptime(text.c_str(), "%Y-%m-%dT%H:%M:%S", &parts);
  if (rest == nullptr) return 0;
  int64_t fraction_ns = 0;
  if (*rest == '.') fraction_ns = std::llround(strtod(rest, nullptr) * static_cast<double>(kNsPerSec));
  struct tm zone{};
  strptime(rest + strspn(rest, ".0123456789"), "%z", &zone);
  return (int64_t{timegm(&parts)} - zone.tm_gmtoff) * kNsPerSec + fraction_ns;
}

// The array of bytes is written and read without the JSON library, whose document takes 16 bytes for each element.
// This text cannot occur inside a string, where quotes are escaped.
constexpr std::string_view kDataArrayStart = "\"data\":[";

// Decodes the array into `data`, and returns `text` with an empty array. Returns all of `text`, and leaves `data`
// empty, unless the array has the compact form that both implementations write.
std::string extract_data(std::string_view text, std::string& data) {
  const size_t start = text.find(kDataArrayStart);
  if (start == std::string_view::npos) return std::string(text);
  const std::string_view before = text.substr(0, start + kDataArrayStart.size());
  const char* const end = text.data() + text.size();
  for (const char* at = text.data() + before.size();;) {
    unsigned char byte = 0;
    const auto [next, error] = std::from_chars(at, end, byte);
    if (error != std::errc() || next == end || (*next != ',' && *next != ']')) break;
    data.push_back(static_cast<char>(byte));
    if (*next == ']') return std::string(before).append(next, end);
    at = next + 1;
  }
  data.clear();
  return std::string(text);
}

}  // namespace

std::string message_text(const QueueMessage& message) {
  std::string text = fmt::format("{{\"id\":{},{}", dump(Json(message.id)), kDataArrayStart);
  const std::string end = fmt::format("],\"timestamp\":\"{}\"}}", format_rfc3339(message.timestamp_ns));
  text.reserve(text.size() + 4 * message.data.size() + end.size());
  for (const char byte : message.data) {
    const fmt::format_int digits(static_cast<unsigned char>(byte));
    text.append(digits.data(), digits.size()).push_back(',');
  }
  if (!message.data.empty()) text.pop_back();
  text += end;
  return text;
}

Result<QueueMessage> parse_message(std::string_view text) {
  QueueMessage message;
  const auto row = parse_json(extract_data(text, message.data));
  if (!row.is_object() || !row.contains("id") || !row["id"].is_string() || !row.contains("data")) {
    return fail(ErrorCode::serialization, "the stored queue message is malformed");
  }
  message.id = row["id"].get<std::string>();
  const auto& data = row["data"];
  if (data.is_string()) message.data = data.get<std::string>();
  for (const auto& byte : data.is_array() ? data : Json::array()) {
    if (byte.is_number_integer()) message.data.push_back(static_cast<char>(byte.get<int>()));
  }
  const auto timestamp = row.value("timestamp", Json());
  if (timestamp.is_string()) message.timestamp_ns = parse_rfc3339(timestamp.get<std::string>());
  if (timestamp.is_number()) {
    message.timestamp_ns = std::llround(timestamp.get<double>() * static_cast<double>(kNsPerSec));
  }
  return message;
}

}  // namespace ragfs
