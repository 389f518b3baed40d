#include "ragfs/cache/read/read_plan.h"

#include <algorithm>

#include "ragfs/base/hash.h"

namespace ragfs {
namespace {

// Limits the requests that are wasted while other programs keep changing the expected files.
constexpr int kMaxCheckRepetitions = 2;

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
  const std::vector<ReadPatterns::Step>& followers = prediction_.followers;
  const auto own = std::ranges::find(followers, call, &ReadPatterns::Step::call);
  // A later unexpected call sends no checks, because its own result is probably new and would outdate them.
  if (std::exchange(has_asked_, true) && own == followers.end()) return {};
  if (own == followers.end() ? call == made_.front() && prediction_.is_first_missing : own->is_missing) return {};
  if (!unused_.empty()) {
    if (!outdated || repetitions_ == kMaxCheckRepetitions) return {};
    ++repetitions_;
  }
  sent_ns_.store(INT64_MAX);
  for (const std::shared_ptr<EarlyCheck>& check : std::exchange(unused_, {})) check->cancel();
  for (const ReadPatterns::Step& expected : followers) {
    // If the request has passed over a missing path, that path must not end the batch.
    const bool is_passed = expected.is_missing && own != followers.end() && expected.position < own->position;
    if (is_passed || expected.call == call || has_call(made_, expected.call)) continue;
    unused_.push_back(std::make_shared<EarlyCheck>(expected.call, useless_after));
    if (expected.is_missing) break;
  }
  return unused_;
}

std::shared_ptr<EarlyCheck> ReadPlan::find(uint64_t mount_id, PathView path, CheckedCall::Kind kind) const {
  const MutexLock lock(mutex_);
  const auto found = std::ranges::find_if(
      unused_, [&](const auto& check) { return check->call.kind == kind && check->call.path.view() == path; });
  return mount_id == mount_id_ && found != unused_.end() ? *found : nullptr;
}

bool ReadPlan::after_call(const Mount& mount, const CheckedCall& call, bool is_missing) {
  const MutexLock lock(mutex_);
  if (!join(mount, call)) return false;
  if (call == made_.front()) is_first_missing_ = is_missing;
  if (made_.size() <= ReadPatterns::kMaxFollowers && !has_call(made_, call)) {
    made_.push_back(call);
    mount.patterns->add_follower(prediction_.visit, {.call = call, .position = made_.size(), .is_missing = is_missing},
                                 is_first_missing_);
  }
  const std::shared_ptr<EarlyCheck> check = take(call);
  return check != nullptr && check->was_sent.load();
}

}  // namespace ragfs
