// Options: what create() of a plug-in was given, read by name; whatever was not read is an option nobody knows.
//
// For: the plug-ins of this folder. Thread-safety: none; it lives as long as create() does.
#pragma once

#include <charconv>
#include <cstring>
#include <map>
#include <string>
#include <string_view>

#include "ragfs/ragfs_engine_v1.h"

namespace ragfs::engine_plugin {

// `text` and a 0 into memory of the caller's, cut where it ends.
inline void say(std::string_view text, char* out, size_t out_size) {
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
  int64_t number(const std::string& name, int64_t fallback, int64_t least, int64_t most) {
    const std::string given = text(name);
    if (given.empty()) return fallback;
    int64_t value = 0;
    const auto parsed = std::from_chars(given.data(), given.data() + given.size(), value);
    if (parsed.ec == std::errc() && parsed.ptr == given.data() + given.size() && value >= least && value <= most) {
      return value;
    }
    complain(name + ": " + given + " is not allowed; it must be " + std::to_string(least) + " to " +
             std::to_string(most));
    return fallback;
  }
  bool flag(const std::string& name) { return number(name, 0, 0, 1) != 0; }
  void complain(const std::string& sentence) {
    if (problem_.empty()) problem_ = "option " + sentence;
  }
  // What is wrong, once all that is known was read; "" = nothing.
  std::string problem() const {
    if (!problem_.empty() || values_.empty()) return problem_;
    return "option " + values_.begin()->first + ": is not known";
  }

 private:
  std::map<std::string, std::string> values_;
  std::string problem_;
};

}  // namespace ragfs::engine_plugin
