#include "ragfs/runtime/admin/control_wire.h"

#include <fmt/format.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <array>
#include <filesystem>
#include <nlohmann/json.hpp>

#include "ragfs/base/interrupt.h"
#include "ragfs/json/json.h"

namespace ragfs {
namespace {

constexpr int kControlBacklog = 64;

// Creates a socket and calls `attach`, which is bind() or connect(), with the address of `path`.
Result<OwnedFd> open_unix_socket(const std::string& path, int (*attach)(int, const sockaddr*, socklen_t)) {
  PosixFiles& files = PosixFiles::system();
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  std::string name = path;
  OwnedFd directory;
  if (name.size() >= sizeof address.sun_path) {
    const std::filesystem::path parts(path);
    directory = OwnedFd(files, ::open(parts.parent_path().c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
    if (!directory) return std::unexpected(error_from_errno(errno, path));
    name = fmt::format("/proc/self/fd/{}/{}", directory.get(), parts.filename().string());
  }
  if (name.size() >= sizeof address.sun_path) return std::unexpected(error_from_errno(ENAMETOOLONG, path));
  name.copy(static_cast<char*>(address.sun_path), name.size());
  OwnedFd fd(files, ::socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  if (!fd || attach(fd.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0) {
    return std::unexpected(error_from_errno(errno, path));
  }
  return fd;
}

// Follows a send() or recv() that transferred nothing and returned `result`. Waits until it can be repeated.
Result<void> wait_to_repeat(int fd, ssize_t result, short events, Deadline deadline) {
  if (result == 0 || (errno != EAGAIN && errno != EINTR)) return fail(ErrorCode::network, "the connection was closed");
  if (!wait_for_socket(fd, events, deadline)) return fail(ErrorCode::timeout, "the other process did not respond");
  return {};
}

}  // namespace

Result<OwnedFd> listen_at(const std::string& path) {
  Result<OwnedFd> fd = open_unix_socket(path, ::bind);
  if (!fd) return fd;
  // Nobody can connect before listen(), so the mode that the umask gave the file does no harm.
  if (::chmod(path.c_str(), 0600) == 0 && ::listen(fd->get(), kControlBacklog) == 0) return fd;
  const Error error = error_from_errno(errno, path);
  ::unlink(path.c_str());
  return std::unexpected(error);
}

Result<OwnedFd> connect_to(const std::string& path) { return open_unix_socket(path, ::connect); }

std::optional<uid_t> peer_user(int fd) {
  ucred peer{};
  socklen_t size = sizeof peer;
  if (::getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &size) != 0) return std::nullopt;
  return peer.uid;
}

Result<void> send_message(int fd, const Json& message, Deadline deadline) {
  const std::string line = dump(message) + "\n";
  for (std::string_view rest = line; !rest.empty();) {
    const ssize_t sent = ::send(fd, rest.data(), rest.size(), MSG_NOSIGNAL);
    if (sent > 0) {
      rest.remove_prefix(static_cast<size_t>(sent));
    } else if (auto ready = wait_to_repeat(fd, sent, POLLOUT, deadline); !ready) {
      return ready;
    }
  }
  return {};
}

Result<Json> receive_message(int fd, size_t max_bytes, Deadline deadline) {
  std::string line;
  std::array<char, 16384> buffer{};
  while (!line.ends_with('\n') && line.size() <= max_bytes) {
    const ssize_t received = ::recv(fd, buffer.data(), buffer.size(), 0);
    if (received > 0) {
      line.append(buffer.data(), static_cast<size_t>(received));
    } else if (auto ready = wait_to_repeat(fd, received, POLLIN, deadline); !ready) {
      return std::unexpected(ready.error());
    }
  }
  Json message = line.size() <= max_bytes ? parse_json(line) : Json();
  if (message.is_object()) return message;
  return fail(ErrorCode::serialization, fmt::format("expected a JSON object of at most {} bytes", max_bytes));
}

}  // namespace ragfs
