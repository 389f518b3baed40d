// SecretFiles: the files that hold the passwords and certificates of the configured backends and provider.
//
// The Redis, S3 and SQL clients reread these files and silently keep the last valid contents (Secret). When the server
// reloads its configuration, it uses this class to report files that are invalid or whose change needs a restart.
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
  // Skips pipes, which can be read only once. Also skips invalid files: the server has started, so they are not in use.
  explicit SecretFiles(const Config& config);

  // Errors: config, for the first file that is no longer valid.
  Result<void> check() const;
  // Returns the configuration keys of the files in read_once_ whose contents have changed.
  std::vector<std::string> need_restart() const;

 private:
  struct File {
    std::string key;
    std::string name;
    std::string contents;  // only in read_once_
  };

  std::vector<File> followed_;                 // reread by a client, so a change needs no restart
  std::vector<File> read_once_;                // given to a provider library or engine SDK when it was loaded
  std::optional<CacheConfig> redis_with_tls_;  // check() validates its TLS files by creating a client
};

}  // namespace ragfs
