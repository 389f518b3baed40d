#include "openviking/client/global_ignore.h"

#include <re2/re2.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <string>

namespace ragfs::openviking {
namespace {

std::string read_git_file(const std::string& path) {
  std::error_code error;
  const uint64_t size = std::filesystem::file_size(path, error);  // fails unless it is a regular file
  if (error) return {};
  std::string text(std::min(size, IgnoreRules::kMaxBytes + 1), '\0');
  std::ifstream file(path);
  text.resize(static_cast<size_t>(file.read(text.data(), std::ssize(text)).gcount()));
  return text;
}

// Like upstream, this takes the first excludesFile of any section and follows no includes.
std::string global_ignore_path() {
  const auto variable = [](const char* name, const std::string& fallback) -> std::string {
    const char* const value = std::getenv(name);
    return value != nullptr && *value != '\0' ? value : fallback;
  };
  const std::string home = variable("HOME", "");
  const std::string git_dir = variable("XDG_CONFIG_HOME", home + "/.config") + "/git";
  const re2::RE2 setting(R"re((?im)^[ \t]*excludesfile[ \t]*=[ \t"]*([^\s"]+)[ \t\r"]*$)re");
  for (const std::string& config : {home + "/.gitconfig", git_dir + "/config"}) {
    if (std::string path; re2::RE2::PartialMatch(read_git_file(config), setting, &path)) {
      return path.starts_with('~') ? home + path.substr(1) : path;
    }
  }
  return git_dir + "/ignore";
}

}  // namespace

Result<IgnoreRules> read_global_ignore() {
  const std::string path = global_ignore_path();
  const std::string text = read_git_file(path);
  IgnoreRules rules = IgnoreRules::parse(text, {.match_bytes = true, .skip_anchored = true});
  if (text.size() <= IgnoreRules::kMaxBytes && !rules.is_truncated()) return rules;
  return fail(ErrorCode::invalid_operation, "the global Git ignore file is too large; shorten it and restart");
}

}  // namespace ragfs::openviking
