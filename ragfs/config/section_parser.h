// parse_section(): fills a config struct from a Node, as described by the table of fields (field.h).
//
// Parsing continues after an error, so that all problems are reported together, each as "FILE:LINE: KEY: problem;
// allowed values".
// Thread safety: may be called from any thread.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/config.h"
#include "ragfs/config/field.h"
#include "ragfs/config/node.h"

namespace ragfs {

struct ParseReport {
  std::string file;                 // for messages and for relative host paths; may be empty
  std::vector<std::string> errors;  // at most kMaxReportedProblems
  std::string first_error_key;
  std::vector<std::string> warnings;
  std::map<std::string, FieldPlace> places;  // the location of every key in the file

  void add_error(int line, const std::string& key, std::string_view message);
  void add_warning(int line, const std::string& key, std::string_view message);
};

inline constexpr size_t kMaxReportedProblems = 50;

// `target` points to the struct that `section` describes. `path` is the section's key path, or "" for the top level.
void parse_section(const Section& section, const Node& node, const std::string& path, void* target,
                   ParseReport& report);

// Parses a value that is not a section into `member`, which has the field's type. Messages call the value `key`.
void parse_field(const Field& field, const Node& node, const std::string& key, void* member, ParseReport& report);

// Returns the candidate with the smallest edit distance to `word`, or "" if none is close enough to be a typo.
std::string nearest_word(std::string_view word, const std::vector<std::string>& candidates);

// Describes the allowed values: "true or false", "an integer from 1 to 60000 (ms)", "one of bypass, strict".
std::string allowed_text(const Field& field);

// Returns `path` as an absolute path. Expands "~/", and resolves a relative path against the directory of `file`.
// Returns "" and "-" (a standard stream) unchanged.
std::string resolve_host_path(const std::string& path, const std::string& file);

}  // namespace ragfs
