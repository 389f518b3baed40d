#include "ragfs/base/secret_file.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <array>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <memory>
#include <string_view>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sync.h"

namespace ragfs {
namespace {

Result<std::string> read_secret_line(const std::string& file) {
  Result<std::string> text = read_secret_file(file);
  if (!text) return text;
  while (text->ends_with('\n') || text->ends_with('\r')) text->pop_back();
  if (text->empty()) return fail(ErrorCode::config, file + " is empty");
  // A second line would be sent to the server as part of the secret, and C libraries would stop at a NUL.
  if (text->find_first_of(std::string_view("\0\r\n", 3)) != std::string::npos) {
    return fail(ErrorCode::config, file + " must hold only the secret, as one line of text");
  }
  return text;
}

}  // namespace

Result<std::string> read_secret_file(const std::string& file) {
  const auto unreadable = [&](int error) {
    return fail(ErrorCode::config, fmt::format("{} cannot be read: {}", file, std::strerror(error)), error);
  };
  const auto close = [](std::FILE* stream) { std::fclose(stream); };
  const std::unique_ptr<std::FILE, decltype(close)> stream(std::fopen(file.c_str(), "rbe"), close);
  if (stream == nullptr) return unreadable(errno);
  std::string text;
  std::array<char, 4096> buffer;
  while (std::feof(stream.get()) == 0) {
    const size_t size = std::fread(buffer.data(), 1, buffer.size(), stream.get());
    if (std::ferror(stream.get()) != 0) return unreadable(errno);
    text.append(buffer.data(), size);
    if (text.size() > kMaxSecretFileBytes) {
      return fail(ErrorCode::config, fmt::format("{} is larger than {} bytes", file, kMaxSecretFileBytes));
    }
  }
  constexpr std::string_view kByteOrderMark = "\xEF\xBB\xBF";
  if (text.starts_with(kByteOrderMark)) text.erase(0, kByteOrderMark.size());
  return text;
}

bool can_read_again(const std::string& file) {
  struct stat info = {};
  return ::stat(file.c_str(), &info) == 0 && S_ISREG(info.st_mode);
}

struct Secret::File {
  std::string name;
  Mutex mutex;
  std::string last_valid RAGFS_GUARDED_BY(mutex);
};

Result<Secret> Secret::from_file(const std::string& file) {
  RAGFS_ASSIGN_OR_RETURN(std::string line, read_secret_line(file));
  if (!can_read_again(file)) return Secret(std::move(line));
  Secret secret;
  secret.file_ = std::make_shared<File>();
  File& state = *secret.file_;
  state.name = file;
  const MutexLock lock(state.mutex);
  state.last_valid = std::move(line);
  return secret;
}

std::string Secret::value() const {
  if (file_ == nullptr) return fixed_;
  File& state = *file_;
  std::string line = can_read_again(state.name) ? read_secret_line(state.name).value_or("") : std::string();
  const ForkSafeLock lock(state.mutex);
  if (!line.empty()) state.last_valid = std::move(line);
  return state.last_valid;
}

}  // namespace ragfs
