// MeasuringProvider: forwards calls to another provider and records the peak number of concurrent calls.
//
// It tests the cache's concurrency limit. It clears `zero_copy`, because the limit does not apply to in-process
// providers. It also holds the first calls until a target concurrency is reached, so that the peak does not depend on
// scheduling.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <algorithm>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/provider.h"

namespace ragfs::contract {

class MeasuringProvider final : public CacheProvider {
 public:
  // Until `target` calls have been active simultaneously, each call waits for at most `max_wait_ms`.
  MeasuringProvider(std::shared_ptr<CacheProvider> inner, uint32_t target, int64_t max_wait_ms)
      : inner_(std::move(inner)), capabilities_(inner_->capabilities()), target_(target), max_wait_ms_(max_wait_ms) {
    capabilities_.zero_copy = false;
  }

  uint32_t peak_concurrency() const {
    const MutexLock lock(mutex_);
    return peak_;
  }
  uint64_t calls() const {
    const MutexLock lock(mutex_);
    return calls_;
  }

  std::string_view name() const override { return inner_->name(); }
  const ProviderCapabilities& capabilities() const override { return capabilities_; }
  GetResult get(const CacheKey& key, Deadline deadline) override {
    const ActiveCall active(*this);
    return inner_->get(key, deadline);
  }
  Result<void> put(const CacheKey& key, const ValueParts& value, const PutOptions& options,
                   Deadline deadline) override {
    const ActiveCall active(*this);
    return inner_->put(key, value, options, deadline);
  }
  Result<void> erase(const CacheKey& key, Deadline deadline) override {
    const ActiveCall active(*this);
    return inner_->erase(key, deadline);
  }
  std::vector<GetResult> get_many(std::span<const CacheKey> keys, Deadline deadline) override {
    const ActiveCall active(*this);
    return inner_->get_many(keys, deadline);
  }
  std::vector<Result<void>> put_many(std::span<const PutItem> items, Deadline deadline) override {
    const ActiveCall active(*this);
    return inner_->put_many(items, deadline);
  }
  std::vector<Result<void>> erase_many(std::span<const CacheKey> keys, Deadline deadline) override {
    const ActiveCall active(*this);
    return inner_->erase_many(keys, deadline);
  }
  Result<void> put_atomic(std::span<const PutItem> items, Deadline deadline) override {
    const ActiveCall active(*this);
    return inner_->put_atomic(items, deadline);
  }
  Result<uint64_t> erase_prefixes(std::span<const std::string> prefixes, Deadline deadline) override {
    return inner_->erase_prefixes(prefixes, deadline);
  }
  Result<uint64_t> erase_if(const std::function<bool(std::string_view, std::string_view)>& predicate,
                            Deadline deadline) override {
    return inner_->erase_if(predicate, deadline);
  }
  Result<void> health(Deadline deadline) override { return inner_->health(deadline); }
  Result<void> close(Deadline deadline) override { return inner_->close(deadline); }

 private:
  class ActiveCall {
   public:
    explicit ActiveCall(MeasuringProvider& provider) : provider_(provider) { provider_.enter(); }
    ~ActiveCall() {
      const MutexLock lock(provider_.mutex_);
      --provider_.active_;
    }
    ActiveCall(const ActiveCall&) = delete;
    ActiveCall& operator=(const ActiveCall&) = delete;

   private:
    MeasuringProvider& provider_;
  };

  void enter() {
    const Deadline until = Deadline::in_ms(max_wait_ms_);
    const MutexLock lock(mutex_);
    ++calls_;
    peak_ = std::max(peak_, ++active_);
    if (peak_ >= target_) target_reached_.notify_all();
    while (peak_ < target_ && target_reached_.wait_until(mutex_, until)) {
    }
  }

  const std::shared_ptr<CacheProvider> inner_;
  ProviderCapabilities capabilities_;
  const uint32_t target_;
  const int64_t max_wait_ms_;

  mutable Mutex mutex_;
  CondVar target_reached_;
  uint32_t active_ RAGFS_GUARDED_BY(mutex_) = 0;
  uint32_t peak_ RAGFS_GUARDED_BY(mutex_) = 0;
  uint64_t calls_ RAGFS_GUARDED_BY(mutex_) = 0;
};

}  // namespace ragfs::contract
