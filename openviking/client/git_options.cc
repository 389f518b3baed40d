#include "openviking/client/git_options.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>
#include <utility>

#include "ragfs/base/features.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::openviking {
namespace {

// Reads the fields of the section `git` and of its subsections, and remembers the first error. Null counts as absent.
class GitFields {
 public:
  // The field must have the type of `fallback`.
  template <typename T>
  T optional(const nlohmann::json& section, const char* key, T fallback) {
    const auto field = section.find(key);
    if (field == section.end() || field->is_null()) return fallback;
    const nlohmann::json expected = fallback;
    if (field->type() == expected.type()) return field->template get<T>();
    reject(fmt::format("invalid type of `{}`: {}, expected {}", key, field->type_name(), expected.type_name()));
    return fallback;
  }

  std::string text(const nlohmann::json& section, const char* key, const char* fallback = "") {
    return optional(section, key, std::string(fallback));
  }

  std::string required_text(const nlohmann::json& section, const char* key) {
    if (!has(section, key)) reject(fmt::format("missing field `{}`", key));
    return text(section, key);
  }

  static bool has(const nlohmann::json& section, const std::string& key) {
    return section.contains(key) && !section[key].is_null();
  }

  ClientResult<void> status() const {
    if (error_.empty()) return {};
    return fail_with("RuntimeError", "Invalid git config: " + error_);
  }

 private:
  void reject(std::string error) {
    if (error_.empty()) error_ = std::move(error);
  }

  std::string error_;
};

ClientResult<S3Section> parse_git_s3(const nlohmann::json& section) {
  GitFields fields;
  S3Section s3;
  s3.bucket = fields.required_text(section, "bucket");
  s3.region = fields.required_text(section, "region");
  s3.endpoint = fields.text(section, "endpoint");
  s3.prefix = fields.text(section, "prefix", ".ovgit");
  while (s3.prefix.ends_with('/')) s3.prefix.pop_back();
  s3.access_key_id = fields.text(section, "access_key");
  s3.given_secret_access_key = fields.text(section, "secret_key");
  s3.use_path_style = fields.optional(section, "use_path_style", true);
  // The method of compare-and-swap between concurrent commits. Only "native", S3's conditional PUT, is supported.
  const std::string cas_mode = fields.text(section, "cas_mode", "native");
  RAGFS_RETURN_IF_ERROR(fields.status());
  if (cas_mode != "native") return fail_with("ValueError", "unsupported cas_mode: " + cas_mode);
  if (s3.access_key_id.empty() || s3.given_secret_access_key.empty()) {  // used only when both are set
    s3.access_key_id.clear();
    s3.given_secret_access_key.clear();
  }
  return s3;
}

}  // namespace

ClientResult<GitOptions> parse_git_options(const nlohmann::json& section) {
  if (!section.is_object()) return fail_with("ValueError", "git config must be an object");
  GitFields fields;
  GitOptions git;
  git.enabled = fields.optional(section, "enabled", false);
  const std::string backend = fields.text(section, "backend", "local");
  git.backend = backend;
  if (git.enabled && backend == "local" && GitFields::has(section, "local")) {
    git.base_dir = fields.required_text(section["local"], "base_dir");
    if (git.base_dir.empty()) git.base_dir = ".";
  }
  RAGFS_RETURN_IF_ERROR(fields.status());
  if (!git.enabled) return git;
  if (backend != "local" && backend != "s3") return fail_with("ValueError", "unsupported git backend: " + backend);
  if (!feature::kGit.built) return fail_with("ValueError", "git.enabled: " + feature::kGit.missing_message());
  if (!GitFields::has(section, backend)) return fail_with("ValueError", fmt::format("[git.{}] missing", backend));
  if (backend == "local") return git;
  RAGFS_ASSIGN_OR_RETURN(auto s3, parse_git_s3(section["s3"]));
  git.s3 = std::move(s3);
  return git;
}

}  // namespace ragfs::openviking
