#include "ragfs/clients/redis/resp_command.h"

#include <hiredis/hiredis.h>

#include <memory>
#include <new>
#include <vector>

namespace ragfs::redis {

bool fits_in_command(std::span<const std::string_view> argv) {
  constexpr size_t kMaxFramingBytes = 16;  // "$<length>\r\n" and "\r\n"
  size_t bytes = 0;
  for (const std::string_view argument : argv) bytes += argument.size() + kMaxFramingBytes;
  return bytes <= kMaxCommandBytes;
}

void append_command(std::string& out, std::span<const std::string_view> argv) {
  std::vector<const char*> pointers(argv.size());
  std::vector<size_t> sizes(argv.size());
  for (size_t i = 0; i < argv.size(); ++i) {
    pointers[i] = argv[i].empty() ? "" : argv[i].data();
    sizes[i] = argv[i].size();
  }
  char* encoded = nullptr;
  const auto size = redisFormatCommandArgv(&encoded, static_cast<int>(argv.size()), pointers.data(), sizes.data());
  if (size < 0) throw std::bad_alloc();
  const std::unique_ptr<char, void (*)(char*)> owner(encoded, redisFreeCommand);
  out.append(encoded, static_cast<size_t>(size));
}

void fill_empty_argument(std::string& out, std::initializer_list<std::string_view> parts) {
  size_t size = 0;
  for (const std::string_view part : parts) size += part.size();
  // RESP encodes an argument as "$<length>\r\n<bytes>\r\n". length_at is the position of the "0".
  const size_t length_at = out.rfind("$0\r\n\r\n") + 1;
  const std::string tail = out.substr(length_at + 3);  // from the CRLF that ends the argument
  out.resize(length_at);
  out.append(std::to_string(size)).append("\r\n");
  for (const std::string_view part : parts) out.append(part);
  out.append(tail);
}

}  // namespace ragfs::redis
