#include "ragfs/clients/redis/name_resolver.h"

#include <fmt/format.h>
#include <netdb.h>

#include <atomic>
#include <cstring>
#include <memory>

#include "ragfs/base/one_shot_event.h"
#include "ragfs/base/thread.h"

namespace ragfs::redis {
namespace {

constexpr int kMaxLookups = 8;

using LookupResult = Result<std::vector<SocketAddress>>;

LookupResult look_up(const std::string& host, uint16_t port, int flags) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  hints.ai_flags = AI_NUMERICSERV | flags;
  addrinfo* list = nullptr;
  const int error = ::getaddrinfo(host.c_str(), std::to_string(port).c_str(), &hints, &list);
  if (error != 0) {
    return fail(ErrorCode::unavailable,
                fmt::format("redis host \"{}\" cannot be resolved: {}", host, ::gai_strerror(error)));
  }
  std::vector<SocketAddress> out;
  for (const addrinfo* entry = list; entry != nullptr; entry = entry->ai_next) {
    SocketAddress address;
    address.size = entry->ai_addrlen;
    std::memcpy(&address.storage, entry->ai_addr, entry->ai_addrlen);
    out.push_back(address);
  }
  ::freeaddrinfo(list);
  return out;
}

// State shared by the lookup thread and the caller.
struct Lookup {
  LookupResult result;  // written before `done` is set
  OneShotEvent done;
};

std::atomic<int>& pending_lookups() {
  static std::atomic<int> count{0};
  return count;
}

}  // namespace

LookupResult resolve(const std::string& host, uint16_t port, Deadline deadline) {
  if (LookupResult numeric = look_up(host, port, AI_NUMERICHOST)) return numeric;
  if (pending_lookups().fetch_add(1) >= kMaxLookups) {
    pending_lookups().fetch_sub(1);
    return fail(ErrorCode::unavailable, fmt::format("redis host \"{}\": too many pending DNS lookups", host));
  }
  auto lookup = std::make_shared<Lookup>();
  const Result<void> started = Thread::start_detached("ragfs-dns", [lookup, host, port] {
    lookup->result = look_up(host, port, 0);
    pending_lookups().fetch_sub(1);
    lookup->done.set();
  });
  if (!started) {
    pending_lookups().fetch_sub(1);
    return fail(ErrorCode::unavailable, fmt::format("redis host \"{}\": {}", host, started.error().message));
  }
  if (lookup->done.wait_until(deadline)) return lookup->result;
  return fail(ErrorCode::timeout, fmt::format("redis host \"{}\": DNS lookup timed out", host));
}

}  // namespace ragfs::redis
