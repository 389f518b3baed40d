#include "ragfs/base/slack.h"

#include <algorithm>
#include <cstdlib>

#include "ragfs/base/scheduler.h"

namespace ragfs {

#if defined(RAGFS_TEST_HOOKS)

namespace {

int64_t read_slack_ms() noexcept {
  constexpr int64_t kMaxSlackMs = 20'000;  // keeps each timeout within the valid range of its setting
  const char* const text = std::getenv("RAGFS_TEST_SLACK_MS");
  return text == nullptr ? 0 : std::clamp<int64_t>(std::strtoll(text, nullptr, 10), 0, kMaxSlackMs);
}

// The variable is read only once, because another thread may change the environment later.
const int64_t kSlackOfProcessMs = read_slack_ms();

}  // namespace

int64_t slack_ms() { return Scheduler::current() == nullptr ? kSlackOfProcessMs : 0; }

#else

int64_t slack_ms() { return 0; }

#endif

}  // namespace ragfs
