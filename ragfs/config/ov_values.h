// OvValues: reads single values of ov.conf with OpenViking's conversions, for translate_ov_conf().
//
// An invalid value is reported, and then treated as absent.
// Thread safety: not synchronized.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/config.h"
#include "ragfs/config/json_document.h"
#include "ragfs/config/section_parser.h"

namespace ragfs {

// Resolves a path as OpenViking does: relative to the working directory, not to the configuration file.
std::string ov_absolute_path(const std::string& path);
// The same, after expanding `~` and `~USER`.
std::string ov_user_path(const std::string& path);

// Returns the number that OpenViking reads from `value`, which may also be a text or a boolean.
std::optional<double> ov_number(const nlohmann::json& value);

// What OpenViking ignores when it compares a word.
enum class OvSpelling : uint8_t { exact, any_outer_spaces, any_outer_spaces_and_case };

class OvValues {
 public:
  // `config` must already have its final number of mounts and backups.
  OvValues(const JsonDocument& conf, Config& config, ParseReport& report);

  void error(const std::string& key, std::string_view message) { report_.add_error(conf_.line(key), key, message); }
  void warn(const std::string& key, std::string_view message) { report_.add_warning(conf_.line(key), key, message); }
  void reject(const std::string& key, std::string_view expected);
  // Makes later messages about the RAGFS key `path` name `key` instead.
  void record_place(const std::string& key, const std::string& path);

  std::string text(const std::string& key, const std::string& fallback = "");
  // Unlike text(), never quotes the value.
  std::string secret(const std::string& key);
  bool boolean(const std::string& key, bool fallback);
  // The first of `allowed` is the default.
  std::string choice(const std::string& key, const std::vector<std::string>& allowed,
                     OvSpelling spelling = OvSpelling::exact);
  // Stores the value of `key`, if it has one, in the field with the RAGFS key `path`.
  void copy(const std::string& key, const std::string& path);
  // The same for a parameter of a backup. OpenViking converts none of them, and the module ignores a string in place of
  // a boolean, and the reverse.
  void copy_parameter(const std::string& key, const std::string& path);

 private:
  Node node(const std::string& key) const;

  const JsonDocument& conf_;
  ParseReport& report_;
  std::map<std::string, std::pair<const Field*, void*>> members_;  // by RAGFS key
};

}  // namespace ragfs
