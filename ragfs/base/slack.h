// Slack: extra time that a test build adds to its short timeouts, so that a busy or paused machine fails no test.
//
// The environment variable RAGFS_TEST_SLACK_MS sets it when the program is loaded, and ./test does so for the quick
// tests. It is 0 without RAGFS_TEST_HOOKS, and in the virtual time of a Scheduler. It belongs on a limit that a healthy
// peer never reaches, and not on an interval or a backoff, whose end every test would have to wait for.
// Thread safety: no mutable state.
#pragma once

#include <cstdint>

namespace ragfs {

int64_t slack_ms();

inline int64_t with_slack(int64_t timeout_ms) { return timeout_ms + slack_ms(); }

// Adds the slack only to a setting that has its default value, because a test that chooses a timeout relies on it.
inline int64_t with_slack_if_default(int64_t setting_ms, int64_t default_ms) {
  return setting_ms == default_ms ? with_slack(setting_ms) : setting_ms;
}

}  // namespace ragfs
