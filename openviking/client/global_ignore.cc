#include "openviking/client/global_ignore.h"

#include <re2/re2.h>
#include <string.h>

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

std::string variable_or(const char* name, const std::string& fallback) {
  const char* const value = std::getenv(name);
  return value != nullptr && *value != '\0' ? value : fallback;
}

}  // namespace

GlobalIgnoreFile::GlobalIgnoreFile()
    : home_(variable_or("HOME", "")), git_dir_(variable_or("XDG_CONFIG_HOME", home_ + "/.config") + "/git") {}

// Like upstream, this takes the first excludesFile of any section and follows no includes.
std::string GlobalIgnoreFile::find_path() const {
  for (const std::string& config : {home_ + "/.gitconfig", git_dir_ + "/config"}) {
    const std::string text = read_git_file(config);
    if (::strcasestr(text.c_str(), "excludesfile") == nullptr) continue;  // saves compiling the expression
    const re2::RE2 setting(R"re((?im)^[ \t]*excludesfile[ \t]*=[ \t"]*([^\s"]+)[ \t\r"]*$)re");
    if (std::string path; re2::RE2::PartialMatch(text, setting, &path)) {
      return path.starts_with('~') ? home_ + path.substr(1) : path;
    }
  }
  return git_dir_ + "/ignore";
}

Result<GlobalIgnore> GlobalIgnoreFile::read() const {
  const std::string text = read_git_file(find_path());
  GlobalIgnore ignore;
  if (text.empty()) return ignore;
  ignore.rules = IgnoreRules::parse(text, {.match_bytes = true});
  if (text.size() > IgnoreRules::kMaxBytes || ignore.rules.is_truncated()) {
    return fail(ErrorCode::invalid_operation, "the global Git ignore file is too large; shorten it");
  }
  ignore.unanchored_rules = IgnoreRules::parse(text, {.match_bytes = true, .skip_anchored = true});
  std::error_code error;
  ignore.working_dir = std::filesystem::current_path(error) / "";
  return error ? GlobalIgnore() : std::move(ignore);  // as in upstream
}

}  // namespace ragfs::openviking
