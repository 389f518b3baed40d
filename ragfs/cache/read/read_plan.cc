#include "ragfs/cache/read/read_plan.h"

#include <algorithm>

#include "ragfs/base/hash.h"

namespace ragfs {
namespace {

// Limits the requests that are wasted while other programs keep changing the expected files.
constexpr int kMaxEarlyBatches = 3;

bool has_call(const std::vector<CheckedCall>& calls, const CheckedCall& call) {
  return std::ranges::find(calls, call) != calls.end();
}

}  // namespace

bool ReadPlan::join(const Mount& mount, const CheckedCall& call) {
  if (mount_id_ == 0) {
    mount_id_ = mount.id;
    prediction_ = mount.patterns->begin(hash64(call.path.text(), mount.label_hash ^ mount.id));
    made_.push_back(call);
  }
  return mount_id_ == mount.id;
}

std::shared_ptr<EarlyCheck> ReadPlan::take(const CheckedCall& call) {
  const auto found = std::ranges::find_if(unused_, [&](const auto& check) { return check->call == call; });
  if (found == unused_.end()) return nullptr;
  std::shared_ptr<EarlyCheck> check = std::move(*found);
  unused_.erase(found);
  check->cancel();
  return check;
}

ReadPlan::Checks ReadPlan::before_check(const Mount& mount, const CheckedCall& call, bool outdated,
                                        Deadline useless_after) {
  const MutexLock lock(mutex_);
  if (!join(mount, call)) return {};
  (void)take(call);
  // An unexpected call repeats no checks, because its own result is probably new and would outdate them again.
  const bool repeats = outdated && batches_ < kMaxEarlyBatches && has_call(prediction_.followers, call);
  if (batches_ > 0 && !repeats) return {};
  ++batches_;
  sent_ns_.store(INT64_MAX);
  for (const std::shared_ptr<EarlyCheck>& check : std::exchange(unused_, {})) check->cancel();
  for (const CheckedCall& expected : prediction_.followers) {
    if (expected == call || has_call(made_, expected)) continue;
    unused_.push_back(std::make_shared<EarlyCheck>(expected, useless_after));
  }
  return unused_;
}

std::shared_ptr<EarlyCheck> ReadPlan::find(uint64_t mount_id, PathView path, CheckedCall::Kind kind) const {
  const MutexLock lock(mutex_);
  const auto found = std::ranges::find_if(
      unused_, [&](const auto& check) { return check->call.kind == kind && check->call.path.view() == path; });
  return mount_id == mount_id_ && found != unused_.end() ? *found : nullptr;
}

bool ReadPlan::after_call(const Mount& mount, const CheckedCall& call) {
  const MutexLock lock(mutex_);
  if (!join(mount, call)) return false;
  if (made_.size() <= ReadPatterns::kMaxFollowers && !has_call(made_, call)) {
    made_.push_back(call);
    mount.patterns->add_follower(prediction_.visit, call);
  }
  const std::shared_ptr<EarlyCheck> check = take(call);
  return check != nullptr && check->was_sent.load();
}

}  // namespace ragfs
