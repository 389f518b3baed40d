// GitOptions: the section `git` of the Python module's configuration. It says where snapshots are stored. A snapshot is
// a git commit of an account's files (openviking/snapshots/).
//
// Thread-safety: values and pure functions.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>

#include "openviking/client/client_error.h"
#include "ragfs/config.h"

namespace ragfs::openviking {

struct GitOptions {
  bool enabled = false;
  std::optional<std::string> backend;  // reported by health(); absent without a section `git`
  std::string base_dir;                // for the backend "local"
  std::optional<S3Section> s3;         // set if enabled with the backend "s3"; its prefix has no final '/'
};

// Errors: ValueError or RuntimeError, as in upstream.
ClientResult<GitOptions> parse_git_options(const nlohmann::json& section);

}  // namespace ragfs::openviking
