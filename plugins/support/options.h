// Options: parses the options passed to a plugin's create(). Reading an option consumes it; any that remain are
// unknown.
//
// Thread safety: none. Use it only within create().
#pragma once

#include <charconv>
#include <cstring>
#include <map>
#include <string>
#include <string_view>

#include "ragfs/ragfs_engine_v1.h"

namespace ragfs::engine_plugin {

// Copies `text` to the caller's buffer, truncated if necessary and NUL-terminated.
inline void copy_string(std::string_view text, char* out, size_t out_size) {
  if (out_size == 0) return;
  const size_t size = text.size() < out_size - 1 ? text.size() : out_size - 1;
  std::memcpy(out, text.data(), size);
  out[size] = '\0';
}

class Options {
 public:
  Options(const ragfs_engine_v1_option* options, size_t count) {
    for (size_t i = 0; i < count; ++i) values_[options[i].name] = options[i].value;
  }
  std::string text(const std::string& name, std::string fallback = "") {
    const auto found = values_.find(name);
    if (found == values_.end()) return fallback;
    std::string value = std::move(found->second);
    values_.erase(found);
    return value;
  }
  int64_t number(const std::string& name, int64_t fallback, int64_t min_value, int64_t max_value) {
    const std::string raw = text(name);
    if (raw.empty()) return fallback;
    int64_t value = 0;
    const auto parsed = std::from_chars(raw.data(), raw.data() + raw.size(), value);
    if (parsed.ec == std::errc() && parsed.ptr == raw.data() + raw.size() && value >= min_value && value <= max_value) {
      return value;
    }
    reject(name + ": " + raw + " is invalid; expected " + std::to_string(min_value) + " to " +
           std::to_string(max_value));
    return fallback;
  }
  bool flag(const std::string& name) { return number(name, 0, 0, 1) != 0; }
  void reject(const std::string& message) {
    if (error_.empty()) error_ = "option " + message;
  }
  // Call after reading all known options. Returns "" if every option was known and valid.
  std::string first_error() const {
    if (!error_.empty() || values_.empty()) return error_;
    return "option " + values_.begin()->first + ": unknown option";
  }

 private:
  std::map<std::string, std::string> values_;
  std::string error_;
};

}  // namespace ragfs::engine_plugin
