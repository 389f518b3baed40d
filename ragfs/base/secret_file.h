// Reads files that hold credentials: tokens, passwords and keys.
//
// Errors never contain the file's contents.
// Thread-safety: all functions and const methods may be called from any thread, also in a child of fork().
#pragma once

#include <cstddef>
#include <memory>
#include <string>
#include <utility>

#include "ragfs/error.h"

namespace ragfs {

inline constexpr size_t kMaxSecretFileBytes = size_t{1} << 20;

// Returns the contents without a leading UTF-8 byte order mark. `file` may be a pipe.
// Errors: config, if the file cannot be read or exceeds kMaxSecretFileBytes.
Result<std::string> read_secret_file(const std::string& file);

// True for a regular file. A pipe can be read only once, and opening it again may block.
bool can_read_again(const std::string& file);

// A password or key that is either fixed or follows a file, so that it can be rotated. Copies share their state.
class Secret {
 public:
  Secret() = default;
  Secret(std::string value) : fixed_(std::move(value)) {}  // NOLINT: a string is a fixed secret
  Secret(const char* value) : fixed_(value) {}             // NOLINT: as above
  // The secret is the file's only line. Errors: config, if the file cannot be read, is empty or has several lines.
  static Result<Secret> from_file(const std::string& file);

  bool empty() const { return file_ == nullptr && fixed_.empty(); }
  bool follows_file() const { return file_ != nullptr; }
  // Reads the file again, so call it once per login. While the file is missing or invalid, returns its last valid line.
  std::string value() const;

 private:
  struct File;
  std::string fixed_;
  std::shared_ptr<File> file_;
};

}  // namespace ragfs
