// Builds the configuration that --root and the --cache options describe, so that no file is needed
// (docs/reference/cli.md). Thread safety: reads the environment, and has no other state.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "ragfs/config.h"
#include "ragfs/error.h"

namespace ragfs {

struct CacheOptions {
  std::string url;                     // of a Redis server; "" = the embedded provider
  std::optional<uint64_t> size_bytes;  // of the disk tier if `directory` is set, else of the memory tier
  std::string directory;

  bool given() const { return !url.empty() || size_bytes || !directory.empty(); }
};

// The address and the credentials of an s3:// URL. They take precedence over the environment and the AWS profile.
// Only the fsspec file system sets them, so they have the names of Python's s3fs.
struct S3Access {
  std::string endpoint_url;
  std::string key;
  std::string secret;
  std::string token;
  std::string profile;
  bool anon = false;

  bool has_identity() const { return !key.empty() || !secret.empty() || !token.empty() || !profile.empty() || anon; }
  bool given() const { return !endpoint_url.empty() || has_identity(); }
};

// `root` is a directory, or an s3, postgres, mysql or sqlite URL. Creates nothing and contacts no server.
// Errors: invalid_argument; config if this build lacks the backend or Redis. No message contains a password.
Result<Config> root_config(const std::string& root, const CacheOptions& cache, const S3Access& access = {});

// Returns `root` without its password, for messages. Of an invalid URL, only the scheme remains.
std::string describe_root(const std::string& root);

// Returns true if the host path `path` is `ancestor` or lies below it, after resolving symlinks. Neither has to exist.
bool is_host_path_within(const std::string& path, const std::string& ancestor);

}  // namespace ragfs
