// GatheredGets: gets of single keys, made by many threads at once, that go to an engine host together.
//
// A request costs a host more than ten keys in it. Two requests are under way at most; who comes then is sent with all
// who wait as soon as one of them has its answer, by whoever sees that first. Nobody waits for that longer than a few
// milliseconds: behind a request that hangs everybody goes by himself. For: HostChannel. Thread-safety: get() may be
// called from any thread; the session outlives it.
#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/providers/plugin/host_session.h"

namespace ragfs::engine {

class GatheredGets {
 public:
  // Values of more expected bytes are not gathered: the time that they take is their own.
  static constexpr uint64_t kMaxBytes = 64 << 10;

  explicit GatheredGets(HostSession& session) : session_(session) {}

  // The answer is in the item; the request that brought it. Errors: would_block: the item was not sent, the caller is
  // to send it himself; those of HostSession.
  Result<std::shared_ptr<HostSession::Sent>> get(ChannelItem& item, Deadline deadline);

 private:
  // What travels together.
  struct Group {
    std::shared_ptr<HostSession::Sent> sent;
    std::vector<std::string> keys;  // copies: who has stopped waiting takes his own along
    std::vector<uint64_t> capacities;
    Deadline latest = Deadline::in_ms(0);  // of all who wait
    std::atomic<bool> under_way{false};
    size_t waiters = 0;  // under GatheredGets::mutex_, until it is under way
  };
  std::shared_ptr<Group> join(const ChannelItem& item, Deadline deadline, size_t* at);
  // Sends those who wait, if there is room for one more request.
  void start_waiting();
  // Of all who have or give up a group's answer, the first makes room for the next.
  void end(Group& group);

  HostSession& session_;
  Mutex mutex_;
  uint32_t under_way_ RAGFS_GUARDED_BY(mutex_) = 0;
  std::shared_ptr<Group> waiting_ RAGFS_GUARDED_BY(mutex_);  // not yet sent; nullptr = nobody waits
};

}  // namespace ragfs::engine
