#include "ragfs/base/deterministic_scheduler.h"

#if defined(RAGFS_TEST_HOOKS)

#include <cstdio>
#include <cstdlib>

#include "ragfs/base/hash.h"

namespace ragfs {

struct Turns::Member {
  std::binary_semaphore turn{0};
  int priority = 0;
  uint64_t ready_since = 0;
  const void* waits_for = nullptr;  // nullptr = it can go on
  int64_t until_ns = kNever;
  bool woken = false;
  bool ended = false;
};

Turns::Turns(uint64_t seed) : random_(seed) {
  running_ = add();
  mine_ = this;
  // One processor for all: to hand the turn over costs half of what it does between two.
  (void)::sched_getaffinity(0, sizeof(processors_), &processors_);
  cpu_set_t here;
  CPU_ZERO(&here);
  CPU_SET(static_cast<size_t>(::sched_getcpu()), &here);
  (void)::sched_setaffinity(0, sizeof(here), &here);
}

Turns::~Turns() {
  (void)::sched_setaffinity(0, sizeof(processors_), &processors_);
  mine_ = nullptr;
}

uint64_t Turns::random() {
  random_ += 0x9e3779b97f4a7c15ULL;
  return mix64(random_);
}

void Turns::set_priority(int priority) { running_->priority = priority; }

void Turns::give_way() {
  Member* const best = next();
  if (best->priority > running_->priority) pass_on(best);
}

void Turns::fall_back(int priority) {
  running_->priority = priority;
  running_->ready_since = ++order_;
  pass_on(next());
}

Turns::Member* Turns::next() {
  while (true) {
    Member* best = nullptr;
    Member* first_due = nullptr;
    for (const auto& member : members_) {
      if (member->ended) continue;
      if (member->waits_for != nullptr) {
        if (member->until_ns == kNever) continue;
        if (first_due == nullptr || member->until_ns < first_due->until_ns) first_due = member.get();
        continue;
      }
      const bool better = best == nullptr || member->priority > best->priority ||
                          (member->priority == best->priority && member->ready_since < best->ready_since);
      if (better) best = member.get();
    }
    if (first_due != nullptr && (best == nullptr || first_due->until_ns <= now_ns_)) {
      now_ns_ = first_due->until_ns > now_ns_ ? first_due->until_ns : now_ns_;
      first_due->waits_for = nullptr;
      first_due->ready_since = ++order_;
      continue;
    }
    if (best != nullptr) return best;
    std::fputs("all threads wait for each other, without a deadline\n", stderr);
    std::abort();
  }
}

void Turns::pass_on(Member* to) {
  Member* const from = running_;
  if (to == from) return;
  ++switches_;
  running_ = to;
  to->turn.release();
  from->turn.acquire();
}

bool Turns::wait_for(const void* event, int64_t until_ns) {
  Member* const self = running_;
  self->waits_for = event;
  self->until_ns = until_ns;
  self->woken = false;
  self->ready_since = ++order_;
  pass_on(next());
  return self->woken;
}

void Turns::wake(const void* event, size_t most) {
  for (; most > 0; --most) {
    Member* first = nullptr;
    for (const auto& member : members_) {
      if (member->waits_for != event || member->ended) continue;
      if (first == nullptr || member->ready_since < first->ready_since) first = member.get();
    }
    if (first == nullptr) return;
    first->waits_for = nullptr;
    first->woken = true;
    first->ready_since = ++order_;
  }
}

Turns::Member* Turns::add() {
  members_.push_back(std::make_unique<Member>());
  Member* const added = members_.back().get();
  added->priority = next_priority_.value_or(running_ != nullptr ? running_->priority : 0);
  added->ready_since = ++order_;
  return added;
}

void Turns::begin(Member* member) {
  member->turn.acquire();
  mine_ = this;
}

void Turns::end(Member* member) {
  member->ended = true;
  wake(member, SIZE_MAX);
  mine_ = nullptr;
  Member* const to = next();
  ++switches_;
  running_ = to;
  to->turn.release();
}

void Turns::forget(Member* member) { member->ended = true; }

bool Turns::has_ended(const Member* member) { return member->ended; }

}  // namespace ragfs

#endif
