#include "ragfs/base/secret_file.h"

#include <fmt/format.h>

#include <array>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <memory>
#include <string_view>

namespace ragfs {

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

}  // namespace ragfs
