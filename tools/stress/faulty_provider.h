// FaultyProvider: any provider, with calls that are slow, fail, get lost, or land later.
//
// For: the stress harness and tests over real engines; which call suffers is drawn from a seed. A test that wants one
// certain fault at one certain call uses ScriptedProvider. Not for: production.
// A write that lands later lands inside a later call, so that no time limit and no thread is needed for it.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/provider.h"
#include "tools/stress/atomic_file_store.h"

namespace ragfs::stress {

// Chances per million calls.
struct ProviderFaults {
  uint32_t fail = 0;         // answers an error, does nothing
  uint32_t lose_call = 0;    // answers timeout, does nothing
  uint32_t lose_answer = 0;  // does it, answers timeout
  uint32_t delay_write = 0;  // answers timeout, does it later (put and erase)
  uint32_t slow = 0;         // waits before and after
  uint32_t resurrect = 0;    // an erased or overwritten object comes back later; needs may_resurrect
  bool away = false;         // every call fails, until come_back()
  int64_t slow_most_us = 300;

  uint32_t error_rate() const { return fail + lose_call + lose_answer + delay_write; }
};

class FaultyProvider final : public CacheProvider {
 public:
  FaultyProvider(std::shared_ptr<CacheProvider> provider, const ProviderFaults& faults,
                 const ProviderCapabilities& capabilities, uint64_t seed);

  // Half of what lands later from here on does so in a later process, out of `dir`; and what earlier processes left
  // there lands in this one. Once, before the first call.
  void keep_late_calls(const std::string& dir);

  void set_faults_enabled(bool on) { faulty_.store(on); }
  void come_back() { away_.store(false); }
  uint64_t injected() const { return injected_.load(); }
  uint64_t delayed_writes() const { return landed_.load(); }
  // Of those, calls of earlier processes.
  uint64_t delayed_across_restarts() const { return landed_from_before_.load(); }

  std::string_view name() const override { return provider_->name(); }
  const ProviderCapabilities& capabilities() const override { return capabilities_; }
  GetResult get(const CacheKey& key, Deadline deadline) override;
  Result<void> put(const CacheKey& key, const ValueParts& value, const PutOptions& options, Deadline deadline) override;
  Result<void> erase(const CacheKey& key, Deadline deadline) override;
  // Whole where no fault is to be injected, else one by one.
  std::vector<GetResult> get_many(std::span<const CacheKey> keys, Deadline deadline) override;
  std::vector<Result<void>> erase_many(std::span<const CacheKey> keys, Deadline deadline) override;
  Result<uint64_t> erase_prefixes(std::span<const std::string> prefixes, Deadline deadline) override {
    return provider_->erase_prefixes(prefixes, deadline);
  }
  Result<uint64_t> erase_if(const std::function<bool(std::string_view, std::string_view)>& covered,
                            Deadline deadline) override;
  Result<void> health(Deadline deadline) override { return provider_->health(deadline); }
  std::string incarnation() const override { return provider_->incarnation(); }
  void watch_incarnation(std::function<void()> changed) override { provider_->watch_incarnation(std::move(changed)); }
  void watch_return(std::function<void()> returned) override { provider_->watch_return(std::move(returned)); }
  Result<void> close(Deadline deadline) override { return provider_->close(deadline); }

 private:
  enum class Fault : uint8_t { none, fail, lose_call, lose_answer, delay_write };
  // A put (value set) or an erase that lands later.
  struct Late {
    CacheKey key;
    std::optional<std::string> value;
    PutOptions options;
    std::string kept_as;  // the file of a call of an earlier process
  };

  uint32_t draw();
  bool chance(uint32_t per_million) { return faulty_.load() && per_million > 0 && draw() < per_million; }
  Fault draw_fate();
  bool injects() const { return faults_.away || faults_.error_rate() > 0 || faults_.slow > 0 || faults_.resurrect > 0; }
  void wait_a_little();
  void defer(Late late);
  // For a later process. False when it could not be.
  bool keep(const Late& late);
  void land_one();
  std::optional<Late> take_late();
  // Keeps the object under `key` to bring it back.
  void remember(const CacheKey& key);

  const std::shared_ptr<CacheProvider> provider_;
  const ProviderFaults faults_;
  ProviderCapabilities capabilities_;
  std::atomic<uint64_t> draws_;
  std::atomic<bool> faulty_{true};
  std::atomic<bool> away_;
  std::atomic<uint64_t> injected_{0};
  std::atomic<uint64_t> landed_{0};
  std::atomic<uint64_t> landed_from_before_{0};
  std::atomic<size_t> late_count_{0};
  std::optional<KeptFiles> kept_;
  Mutex mutex_;
  std::deque<Late> late_ RAGFS_GUARDED_BY(mutex_);
  std::deque<Late> from_before_ RAGFS_GUARDED_BY(mutex_);  // all through this process, so fewer at a time
};

}  // namespace ragfs::stress
