// FaultyProvider: wraps a provider and randomly slows, fails, drops or delays its calls.
//
// The faults are drawn from a seed. To inject a specific fault into a specific call, use ScriptedProvider instead. A
// delayed write is applied during a later call, so no timer or thread is needed.
// Thread safety: all methods except persist_delayed_writes() may be called from any thread.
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

// Fault rates, per million calls.
struct ProviderFaults {
  uint32_t fail = 0;           // returns an error and has no effect
  uint32_t lose_request = 0;   // times out and has no effect
  uint32_t lose_response = 0;  // takes effect but times out
  uint32_t delay_write = 0;    // a put or erase times out and takes effect later
  uint32_t slow = 0;           // sleeps for up to max_slow_us before or after the call
  uint32_t resurrect = 0;      // an erased or overwritten entry reappears later
  bool offline = false;        // every get, put and erase fails until go_online()
  int64_t max_slow_us = 300;

  uint32_t error_rate() const { return fail + lose_request + lose_response + delay_write; }
};

class FaultyProvider final : public CacheProvider {
 public:
  FaultyProvider(std::shared_ptr<CacheProvider> provider, const ProviderFaults& faults,
                 const ProviderCapabilities& capabilities, uint64_t seed);

  // From now on, saves half of the delayed writes in `dir` for a later process to apply. Also loads the writes that
  // earlier processes saved there. Call at most once, before any other method.
  void persist_delayed_writes(const std::string& dir);

  void set_faults_enabled(bool on) { faults_enabled_.store(on); }
  void go_online() { offline_.store(false); }
  uint64_t injected() const { return injected_.load(); }
  uint64_t delayed_writes() const { return applied_count_.load(); }
  // The number of applied delayed writes that earlier processes issued.
  uint64_t delayed_across_restarts() const { return applied_inherited_count_.load(); }

  std::string_view name() const override { return provider_->name(); }
  const ProviderCapabilities& capabilities() const override { return capabilities_; }
  GetResult get(const CacheKey& key, Deadline deadline) override;
  Result<void> put(const CacheKey& key, const ValueParts& value, const PutOptions& options, Deadline deadline) override;
  Result<void> erase(const CacheKey& key, Deadline deadline) override;
  // Batches are forwarded whole if no faults are configured, and otherwise split into single calls.
  std::vector<GetResult> get_many(std::span<const CacheKey> keys, Deadline deadline) override;
  std::vector<Result<void>> erase_many(std::span<const CacheKey> keys, Deadline deadline) override;
  Result<uint64_t> erase_prefixes(std::span<const std::string> prefixes, Deadline deadline) override {
    return provider_->erase_prefixes(prefixes, deadline);
  }
  Result<uint64_t> erase_if(const std::function<bool(std::string_view, std::string_view)>& predicate,
                            Deadline deadline) override;
  Result<void> health(Deadline deadline) override { return provider_->health(deadline); }
  Result<void> close(Deadline deadline) override { return provider_->close(deadline); }

 private:
  enum class Fault : uint8_t { none, fail, lose_request, lose_response, delay_write };
  // A put (if `value` is set) or an erase that takes effect later.
  struct DelayedWrite {
    CacheKey key;
    std::optional<std::string> value;
    PutOptions options;
    std::string file_name;  // in store_, if an earlier process issued the write
  };

  uint32_t draw();
  bool chance(uint32_t per_million) { return faults_enabled_.load() && per_million > 0 && draw() < per_million; }
  Fault draw_fault();
  bool has_faults() const {
    return faults_.offline || faults_.error_rate() > 0 || faults_.slow > 0 || faults_.resurrect > 0;
  }
  void maybe_stall();
  void defer(DelayedWrite write);
  // Saves the write for a later process. Returns false on failure.
  bool persist(const DelayedWrite& write);
  void maybe_apply_delayed();
  std::optional<DelayedWrite> take_delayed();
  // Randomly queues the current value of `key` as a delayed write, so that it reappears later.
  void maybe_resurrect(const CacheKey& key);

  const std::shared_ptr<CacheProvider> provider_;
  const ProviderFaults faults_;
  ProviderCapabilities capabilities_;
  std::atomic<uint64_t> random_state_;
  std::atomic<bool> faults_enabled_{true};
  std::atomic<bool> offline_;
  std::atomic<uint64_t> injected_{0};
  std::atomic<uint64_t> applied_count_{0};
  std::atomic<uint64_t> applied_inherited_count_{0};
  std::atomic<size_t> pending_count_{0};
  std::optional<AtomicFileStore> store_;
  Mutex mutex_;
  std::deque<DelayedWrite> delayed_ RAGFS_GUARDED_BY(mutex_);
  // Writes of earlier processes. They are applied at a lower rate, so that they spread over this process's run.
  std::deque<DelayedWrite> inherited_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs::stress
