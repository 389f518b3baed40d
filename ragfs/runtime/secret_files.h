// SecretFiles: the files that hold the passwords and certificates of the configured backends and provider.
//
// Clients read these files by themselves, and keep the last valid contents (Secret). This class lets a reload tell the
// operator about a file that they would reject.
// Thread-safety: immutable after construction.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "ragfs/config.h"
#include "ragfs/error.h"

namespace ragfs {

class SecretFiles {
 public:
  // Considers only the files that are valid now. The others are pipes, or belong to a feature that is turned off.
  explicit SecretFiles(const Config& config);

  // Errors: config, for the first file that is no longer valid.
  Result<void> check() const;
  // Returns the keys of changed files that were passed to a library in this process, which cannot be loaded again.
  std::vector<std::string> need_restart() const;

 private:
  struct File {
    std::string key;
    std::string name;
    std::string contents;  // only in read_once_
  };

  std::vector<File> followed_;
  std::vector<File> read_once_;
  std::optional<CacheConfig> redis_with_tls_;
};

}  // namespace ragfs
