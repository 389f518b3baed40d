// JSON input and output with nlohmann-json, for text that may not be valid UTF-8.
//
// nlohmann/json.hpp is slow to compile, so this header only declares Json. A .cc file that needs the definition must
// include nlohmann/json.hpp itself.
// Thread-safety: pure functions; a JsonArrayBuffer is not synchronized.
#pragma once

#include <cstddef>
#include <functional>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <string_view>

namespace ragfs {

// Keeps fields in the order of insertion.
using Json = nlohmann::ordered_json;

// Parses `text`. If it is not valid JSON, is_discarded() of the result is true. Prefer this to Json::parse(), which
// compiles the parser again in the caller's library.
Json parse_json(std::string_view text);

// Serializes `json` on one line, or with `indent` spaces per level. Invalid UTF-8 becomes U+FFFD instead of an
// exception.
std::string dump(const Json& json, int indent = -1);

// Receives consecutive pieces of a text. Returns false to stop.
using TextSink = std::function<bool(std::string_view)>;
// Like dump(), followed by `suffix`, but needs less than 2 MiB for strings of any length. Escaping can make them six
// times as long. A short text is one piece. Returns false if `sink` has stopped.
bool dump_in_pieces(const Json& json, std::string_view suffix, const TextSink& sink);

// Returns `value` as an integer if it is a whole number, so that it is printed without ".0".
Json json_number(double value);

// Sets `key` to `bytes`. If they are not valid UTF-8, also sets `key`_b64 to the exact bytes in base64. Use it
// for file names, paths and other text that a client must be able to restore exactly.
void add_name(Json& object, const std::string& key, std::string_view bytes);
// Returns a new object whose first field is `key`, set with add_name().
Json json_with_name(const std::string& key, std::string_view bytes);

// Collects the elements of a large array in serialized form. A Json tree would need several times as much memory.
class JsonArrayBuffer {
 public:
  // `element` is a serialized JSON value.
  void add(std::string_view element);
  size_t size_bytes() const { return elements_.size(); }
  // Returns `document` with the elements inserted. `document` is one line from dump() and has an empty array `key`.
  std::string insert_into(std::string document, std::string_view key) &&;

 private:
  std::string elements_;
};

}  // namespace ragfs
