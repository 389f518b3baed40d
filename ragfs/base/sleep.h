// Sleeps, for backoff and for polling something that sends no notification. Otherwise, wait for the event itself.
//
// Under a test's Scheduler, they pass virtual time. tests/tidy/allowed.py lists each file that sleeps, with the reason.
// Thread safety: no state.
#pragma once

#include "ragfs/base/interrupt.h"
#include "ragfs/base/one_shot_event.h"
#include "ragfs/context.h"

namespace ragfs {

inline void sleep_until(Deadline time) { OneShotEvent().wait_until(time); }

// Ends early if the thread is interrupted. The caller must hold no mutex; see interrupt.h.
inline void sleep_interruptibly(Deadline time) {
  OneShotEvent never_set;
  wait_interruptibly(never_set, time);
}

}  // namespace ragfs
