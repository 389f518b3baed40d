#include "ragfs/providers/plugin/gathered_gets.h"

#include <algorithm>
#include <utility>

namespace ragfs::engine {
namespace {

constexpr uint32_t kUnderWay = 2;  // one in the engine, the next already at the host's door
constexpr size_t kMaxKeys = 32;
constexpr int64_t kPatienceMs = 5;

}  // namespace

std::shared_ptr<GatheredGets::Group> GatheredGets::join(const ChannelItem& item, Deadline deadline, size_t* at) {
  const MutexLock lock(mutex_);
  if (waiting_ == nullptr) {
    waiting_ = std::make_shared<Group>();
    waiting_->sent = session_.prepare();
  }
  if (waiting_->keys.size() == kMaxKeys) return nullptr;
  *at = waiting_->keys.size();
  waiting_->keys.emplace_back(item.key);
  waiting_->capacities.push_back(item.capacity);
  if (deadline.at_monotonic_ns() > waiting_->latest.at_monotonic_ns()) waiting_->latest = deadline;
  ++waiting_->waiters;
  return waiting_;
}

void GatheredGets::start_waiting() {
  std::shared_ptr<Group> group;
  {
    const MutexLock lock(mutex_);
    if (waiting_ == nullptr || under_way_ == kUnderWay) return;
    group = std::exchange(waiting_, nullptr);
    ++under_way_;
    group->under_way = true;
  }
  std::vector<ChannelItem> items;
  items.reserve(group->keys.size());
  for (size_t i = 0; i < group->keys.size(); ++i) {
    items.push_back({.key = group->keys[i], .capacity = group->capacities[i]});
  }
  (void)session_.send(group->sent, Op::get, items, Deadline::in_ms(0), group->latest);  // who waits is told
}

void GatheredGets::end(Group& group) {
  if (!group.under_way.exchange(false)) return;
  {
    const MutexLock lock(mutex_);
    --under_way_;
  }
  start_waiting();
}

Result<std::shared_ptr<HostSession::Sent>> GatheredGets::get(ChannelItem& item, Deadline deadline) {
  size_t at = 0;
  const std::shared_ptr<Group> group = join(item, deadline, &at);
  if (group == nullptr) return fail(ErrorCode::would_block, "too many wait already");
  start_waiting();
  if (!session_.wait(*group->sent, Deadline::earlier(deadline, Deadline::in_ms(kPatienceMs)))) {
    const MutexLock lock(mutex_);
    if (waiting_ == group) {
      // The last to go takes the group along: sent without anybody to end it, it would be under way for ever.
      if (--group->waiters == 0) waiting_ = nullptr;
      return fail(ErrorCode::would_block, "the requests under way take long");
    }
  }
  auto received = session_.receive(*group->sent, std::span(&item, 1), deadline, at);
  end(*group);
  if (!received) return std::unexpected(received.error());
  return group->sent;
}

}  // namespace ragfs::engine
