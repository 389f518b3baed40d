// The fault-injection rules of ScriptedProvider, and Gate, which blocks a call until the test releases it.
//
// Thread-safety: Rule is a value. Gate may be used from any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/base/sync.h"
#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs::scripted {

enum class Op : uint8_t { get, put, erase, get_many, put_many, erase_many, put_atomic, erase_if, health };
inline constexpr size_t kOpCount = static_cast<size_t>(Op::health) + 1;

enum class Action : uint8_t {
  pass,       // behaves normally, apart from the rule's delay and hooks
  fail,       // returns Rule::code without applying the call
  lose,       // returns timeout without applying the call
  land_late,  // returns Rule::code and applies a write later; for a get, the same as `fail`
  drop,       // returns success without applying the call; for a get, a miss
};

// Describes a fault. The first matching rule that is not exhausted applies, in the order of addition. A batch is first
// matched as a whole, with its own Op and the key "". If no rule matches, each key is matched with the single-key Op.
struct Rule {
  std::optional<Op> op;    // absent = every operation
  std::string key_prefix;  // "" = every key
  Action action = Action::pass;
  ErrorCode code = ErrorCode::timeout;   // the error of `fail` and `land_late`
  uint64_t skip = 0;                     // number of matching calls to let through first
  std::optional<uint64_t> times;         // maximum number of activations; absent = unlimited
  int64_t delay_ms = 0;                  // if it exceeds the deadline, the call times out and a write lands later
  std::optional<int64_t> land_after_ms;  // the delay of `land_late`; absent = until land() is called
  std::function<void(std::string_view)> before;  // gets the key before the call is applied; no lock is held
  std::function<void(std::string_view)> after;   // gets the key after the call was applied; no lock is held
};

// Blocks calls until the test opens it. Usage: `rule.before = gate.hook()`.
class Gate {
 public:
  // The hook shares the gate's state, so it may outlive the Gate.
  std::function<void(std::string_view)> hook() const;
  // Waits until a total of `count` calls have arrived. Returns false at the deadline.
  bool wait_for_arrivals(uint64_t count = 1, Deadline deadline = Deadline::in_ms(20'000)) const;
  // Releases all current and future calls.
  void open() const;
  // Opens the gate, so that a failed assertion leaves no thread blocked.
  ~Gate() { open(); }
  Gate();
  Gate(const Gate&) = delete;
  Gate& operator=(const Gate&) = delete;

 private:
  struct State {
    Mutex mutex;
    CondVar changed;
    uint64_t arrivals RAGFS_GUARDED_BY(mutex) = 0;
    bool open RAGFS_GUARDED_BY(mutex) = false;
  };
  std::shared_ptr<State> state_;
};

}  // namespace ragfs::scripted
