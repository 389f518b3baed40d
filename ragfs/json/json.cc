#include "ragfs/json/json.h"

#include <array>
#include <cmath>
#include <cstdint>
#include <cstring>
#include <nlohmann/json.hpp>
#include <utility>

#include "ragfs/base/encoding.h"
#include "ragfs/fs/utf8.h"

namespace ragfs {
namespace {

constexpr size_t kJsonPieceBytes = 64 << 10;

size_t string_bytes(const Json& json) {
  if (json.is_string()) return json.get_ref<const std::string&>().size();
  if (!json.is_structured()) return 0;
  size_t bytes = 0;
  for (const Json& element : json) bytes += string_bytes(element);
  return bytes;
}

std::string dump_without_quotes(std::string_view text) {
  const std::string quoted = dump(Json(text));
  return quoted.substr(1, quoted.size() - 2);
}

// Gives the result of dump_without_quotes() from a table. nlohmann-json calls snprintf() for each control character.
class JsonEscaper {
 public:
  JsonEscaper() {
    for (size_t byte = 0; byte < escapes_.size(); ++byte) {
      std::string text(1, static_cast<char>(byte));
      if (byte < 0x80) text = dump_without_quotes(text);
      escapes_[byte].size = text.copy(escapes_[byte].text.data(), kMaxEscapeBytes);
    }
  }

  std::string escape(std::string_view text) const {
    if (!is_valid_utf8(text)) return escape(lossy_utf8(text));
    std::string escaped(text.size() * kMaxEscapeBytes, '\0');
    size_t size = 0;
    for (const char byte : text) {
      const Escape& entry = escapes_[static_cast<unsigned char>(byte)];
      std::memcpy(escaped.data() + size, entry.text.data(), kMaxEscapeBytes);
      size += entry.size;
    }
    escaped.resize(size);
    return escaped;
  }

 private:
  static constexpr size_t kMaxEscapeBytes = 6;
  struct Escape {
    std::array<char, kMaxEscapeBytes> text;
    size_t size;
  };
  std::array<Escape, 256> escapes_ = {};
};

bool dump_long_string(std::string_view text, const TextSink& sink) {
  if (!sink("\"")) return false;
  const JsonEscaper escaper;
  while (!text.empty()) {
    if (!sink(escaper.escape(take_utf8_piece(text)))) return false;
  }
  return sink("\"");
}

bool dump_elements(const Json& json, const TextSink& sink) {
  if (!sink(json.is_object() ? "{" : "[")) return false;
  for (auto element = json.begin(); element != json.end(); ++element) {
    if (element != json.begin() && !sink(",")) return false;
    if (json.is_object() && !sink(dump(Json(element.key())) + ":")) return false;
    if (!dump_in_pieces(*element, "", sink)) return false;
  }
  return sink(json.is_object() ? "}" : "]");
}

}  // namespace

Json parse_json(std::string_view text) { return Json::parse(text, nullptr, /*allow_exceptions=*/false); }

std::string dump(const Json& json, int indent) { return json.dump(indent, ' ', false, Json::error_handler_t::replace); }

bool dump_in_pieces(const Json& json, std::string_view suffix, const TextSink& sink) {
  if (string_bytes(json) <= kJsonPieceBytes) return sink(dump(json).append(suffix));
  const bool is_complete =
      json.is_string() ? dump_long_string(json.get_ref<const std::string&>(), sink) : dump_elements(json, sink);
  return is_complete && (suffix.empty() || sink(suffix));
}

Json json_number(double value) {
  const bool whole = std::abs(value) < 9e15 && value == std::floor(value);  // exact below 2^53
  return whole ? Json(static_cast<int64_t>(value)) : Json(value);
}

void add_name(Json& object, const std::string& key, std::string_view bytes) {
  object[key] = bytes;
  if (!is_valid_utf8(bytes)) object[key + "_b64"] = to_base64(bytes);
}

Json json_with_name(const std::string& key, std::string_view bytes) {
  Json object;
  add_name(object, key, bytes);
  return object;
}

void JsonArrayBuffer::add(std::string_view element) {
  if (!elements_.empty()) elements_ += ',';
  elements_ += element;
}

std::string JsonArrayBuffer::insert_into(std::string document, std::string_view key) && {
  // This cannot match inside a string value, where quotes are escaped.
  const std::string empty_array = dump(Json(key)) + ":[]";
  const size_t found = document.find(empty_array);
  if (found == std::string::npos) return document;
  const size_t at = found + empty_array.size() - 1;
  elements_.insert(0, document, 0, at);
  elements_.append(document, at);
  return std::move(elements_);
}

}  // namespace ragfs
