// Turns: threads that run one at a time, in an order that a plan decides: a race happens the same way each time.
//
// For: simulations (tools/stress/simulation.h). While a Turns lives, the thread that made it and every
// ragfs::Thread that a member starts are its members. One of them runs: of those that can go on the one of the highest
// priority, and of equals the one that has waited longest. The turn passes on where a member has to wait (Mutex,
// SharedMutex, CondVar, OneShotEvent, join) and where it calls give_way(), as a plan does at pause points. Time is the
// Turns' own: it moves a little each time it is asked for, and jumps to the next deadline when nobody can go on. Random
// numbers come from the seed. With the same seed and the same plan everything happens the same way again.
//
// The idea is that of CHESS (Musuvathi et al., OSDI 2008), the priorities those of PCT (Burckhardt et al., ASPLOS
// 2010): a bug that needs d orderings is met by lowering priorities at d - 1 points.
// Without RAGFS_TEST_HOOKS there is no class, and the functions below are the plain operations.
// Thread-safety: methods belong to the member whose turn it is. A Mutex must not be held by a thread outside meanwhile.
#pragma once

#include <cstddef>
#include <cstdint>

#if defined(RAGFS_TEST_HOOKS)
#include <sched.h>

#include <limits>
#include <memory>
#include <optional>
#include <semaphore>
#include <string>
#include <vector>
#endif

namespace ragfs {

#if defined(RAGFS_TEST_HOOKS)

class Turns {
 public:
  struct Member;
  static constexpr int64_t kNever = std::numeric_limits<int64_t>::max();

  // The calling thread is the first member, with priority 0, and runs.
  explicit Turns(uint64_t seed);
  // By the first member, when every other one has ended and was joined.
  ~Turns();
  Turns(const Turns&) = delete;
  Turns& operator=(const Turns&) = delete;

  // Of the calling thread; nullptr when it takes no part in any.
  static Turns* mine() noexcept { return mine_; }

  // --- the plan ---
  void set_priority(int priority);
  // Of the threads that this member starts from now on, instead of its own.
  void set_priority_of_next(std::optional<int> priority) { next_priority_ = priority; }
  // Lets whoever has a higher priority go first.
  void give_way();
  // Takes this priority, as the last of those that have it.
  void fall_back(int priority);
  void advance_ns(int64_t by_ns) { now_ns_ += by_ns; }
  void step_wall_ns(int64_t by_ns) { wall_offset_ns_ += by_ns; }
  uint64_t switches() const { return switches_; }

  // --- what the seams ask for ---
  int64_t monotonic_ns() { return now_ns_ += kStepNs; }
  int64_t wall_ns() { return monotonic_ns() + wall_offset_ns_; }
  uint64_t random();
  // Until somebody wakes who waits for `event`; false when the deadline came first.
  bool wait_for(const void* event, int64_t until_ns);
  void wake(const void* event, size_t most);
  // A thread about to be started; what it does first and last. `ended` may be asked by others.
  Member* add();
  void begin(Member* member);
  void end(Member* member);
  // Its thread could not be started.
  static void forget(Member* member);
  static bool has_ended(const Member* member);

 private:
  static constexpr int64_t kStepNs = 100;

  // The next one to run. When all wait, time moves to the first deadline; without one they wait for each other for
  // ever, which ends the process with a message.
  Member* next();
  void pass_on(Member* to);

  inline static constinit thread_local Turns* mine_ = nullptr;

  int64_t now_ns_ = 1'000'000'000'000;
  int64_t wall_offset_ns_ = 1'700'000'000'000'000'000;
  uint64_t random_;
  uint64_t order_ = 0;
  uint64_t switches_ = 0;
  std::optional<int> next_priority_;
  std::vector<std::unique_ptr<Member>> members_;
  Member* running_ = nullptr;
  cpu_set_t processors_{};  // of the first member, before
};

#endif

// The operations of base/sync.h, which take part in Turns.
namespace in_turn {

template <typename M>
void lock(M& mutex) {
#if defined(RAGFS_TEST_HOOKS)
  if (Turns* const turns = Turns::mine(); turns != nullptr) {
    while (!mutex.try_lock()) turns->wait_for(&mutex, Turns::kNever);
    return;
  }
#endif
  mutex.lock();
}

template <typename M>
void lock_shared(M& mutex) {
#if defined(RAGFS_TEST_HOOKS)
  if (Turns* const turns = Turns::mine(); turns != nullptr) {
    while (!mutex.try_lock_shared()) turns->wait_for(&mutex, Turns::kNever);
    return;
  }
#endif
  mutex.lock_shared();
}

// After `event` came about, such as an unlock or a notification.
inline void wake([[maybe_unused]] const void* event, [[maybe_unused]] size_t most = SIZE_MAX) {
#if defined(RAGFS_TEST_HOOKS)
  if (Turns* const turns = Turns::mine(); turns != nullptr) turns->wake(event, most);
#endif
}

}  // namespace in_turn

}  // namespace ragfs
