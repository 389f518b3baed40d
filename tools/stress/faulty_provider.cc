#include "tools/stress/faulty_provider.h"

#include <fmt/format.h>

#include <cstdlib>
#include <utility>

#include "ragfs/base/sleep.h"
#include "tools/stress/random.h"

namespace ragfs::stress {
namespace {

constexpr int64_t kDelayedTimeoutMs = 1'000;  // a real provider may hang
constexpr size_t kMaxDelayed = 1024;
constexpr uint32_t kApplyOneIn = 16;     // one call in this many applies a delayed write
constexpr uint32_t kInheritedOneIn = 8;  // of those, one in this many applies an inherited write

// File format of a persisted write: "<P or E> <key> <TTL in ms>\n<value>".
constexpr char kPut = 'P';
constexpr char kErase = 'E';

}  // namespace

FaultyProvider::FaultyProvider(std::shared_ptr<CacheProvider> provider, const ProviderFaults& faults,
                               const ProviderCapabilities& capabilities, uint64_t seed)
    : provider_(std::move(provider)),
      faults_(faults),
      capabilities_(capabilities),
      random_state_(seed),
      offline_(faults.offline) {
  capabilities_.atomic_put = 0;  // so that each put of a batch draws its own fault
}

uint32_t FaultyProvider::draw() {
  return static_cast<uint32_t>(Random(random_state_.fetch_add(1, std::memory_order_relaxed)).below(1'000'000));
}

FaultyProvider::Fault FaultyProvider::draw_fault() {
  if (offline_.load()) return Fault::fail;
  if (!faults_enabled_.load() || faults_.error_rate() == 0) return Fault::none;
  uint32_t drawn = draw();
  if (drawn >= faults_.error_rate()) return Fault::none;
  injected_.fetch_add(1, std::memory_order_relaxed);
  if (drawn < faults_.fail) return Fault::fail;
  drawn -= faults_.fail;
  if (drawn < faults_.lose_request) return Fault::lose_request;
  drawn -= faults_.lose_request;
  return drawn < faults_.lose_response ? Fault::lose_response : Fault::delay_write;
}

void FaultyProvider::maybe_stall() {
  if (!chance(faults_.slow)) return;
  sleep_until(Deadline::in_ns(static_cast<int64_t>(draw()) % faults_.max_slow_us * 1'000));
}

bool FaultyProvider::persist(const DelayedWrite& write) {
  const std::string header =
      fmt::format("{} {} {}\n", write.value ? kPut : kErase, write.key.text(), write.options.ttl_ms);
  // A random file name reorders the writes.
  const uint64_t name = Random(random_state_.fetch_add(1, std::memory_order_relaxed)).next();
  return store_->write(fmt::format("{:016x}", name), {header, write.value.value_or("")}).has_value();
}

void FaultyProvider::persist_delayed_writes(const std::string& dir) {
  store_.emplace(dir);
  MutexLock lock(mutex_);
  for (const std::string& name : store_->names()) {
    if (inherited_.size() >= kMaxDelayed) break;
    const std::string text = store_->read(name).value_or(std::nullopt).value_or("");
    const size_t key = 2;
    const size_t ttl = text.find(' ', key);
    const size_t value = text.find('\n');
    if (ttl > value || value == std::string::npos) continue;
    DelayedWrite write{CacheKey(std::string_view(text).substr(key, ttl - key)), std::nullopt, {}, name};
    write.options.ttl_ms = std::strtoll(text.c_str() + ttl, nullptr, 10);
    if (text[0] == kPut) write.value = text.substr(value + 1);
    inherited_.push_back(std::move(write));
  }
  pending_count_.store(inherited_.size());
}

void FaultyProvider::defer(DelayedWrite write) {
  if (store_ && draw() % 2 == 0 && persist(write)) return;
  MutexLock lock(mutex_);
  if (delayed_.size() >= kMaxDelayed) delayed_.pop_front();  // drop the oldest write
  delayed_.push_back(std::move(write));
  pending_count_.store(delayed_.size() + inherited_.size());
}

std::optional<FaultyProvider::DelayedWrite> FaultyProvider::take_delayed() {
  const bool inherited = draw() % kInheritedOneIn == 0;
  MutexLock lock(mutex_);
  std::deque<DelayedWrite>& queue = inherited ? inherited_ : delayed_;
  if (queue.empty()) return std::nullopt;
  std::optional<DelayedWrite> write = std::move(queue.front());
  queue.pop_front();
  pending_count_.store(delayed_.size() + inherited_.size());
  return write;
}

void FaultyProvider::maybe_apply_delayed() {
  if (pending_count_.load() == 0 || draw() % kApplyOneIn != 0) return;
  const std::optional<DelayedWrite> write = take_delayed();
  if (!write) return;
  // Remove the file first, so that the write is applied at most once even if the process is killed.
  if (!write->file_name.empty() && !store_->remove(write->file_name)) return;
  if (!write->file_name.empty()) applied_inherited_count_.fetch_add(1, std::memory_order_relaxed);
  applied_count_.fetch_add(1, std::memory_order_relaxed);
  if (write->value) {
    (void)provider_->put(write->key, {*write->value, {}}, write->options, Deadline::in_ms(kDelayedTimeoutMs));
  } else {
    (void)provider_->erase(write->key, Deadline::in_ms(kDelayedTimeoutMs));
  }
}

void FaultyProvider::maybe_resurrect(const CacheKey& key) {
  if (!chance(faults_.resurrect)) return;
  const GetResult old = provider_->get(key, Deadline::in_ms(kDelayedTimeoutMs));
  if (old && *old) defer({key, (*old)->str(), {}, {}});
}

GetResult FaultyProvider::get(const CacheKey& key, Deadline deadline) {
  maybe_apply_delayed();
  maybe_stall();
  const Fault fault = draw_fault();
  if (fault == Fault::fail) return fail(ErrorCode::unavailable, "injected failure");
  if (fault != Fault::none) return fail(ErrorCode::timeout, "injected lost request");
  GetResult result = provider_->get(key, deadline);
  maybe_stall();
  if (!capabilities_.zero_copy && result && *result) return Bytes::copy((*result)->view());
  return result;
}

Result<void> FaultyProvider::put(const CacheKey& key, const ValueParts& value, const PutOptions& options,
                                 Deadline deadline) {
  maybe_apply_delayed();
  maybe_stall();
  const Fault fault = draw_fault();
  if (fault == Fault::fail) return fail(ErrorCode::full, "injected failure");
  if (fault == Fault::lose_request) return fail(ErrorCode::timeout, "injected lost request");
  if (fault == Fault::delay_write) {
    defer({key, std::string(value.header) + std::string(value.payload), options, {}});
    return fail(ErrorCode::timeout, "injected delay");
  }
  maybe_resurrect(key);
  Result<void> result = provider_->put(key, value, options, deadline);
  maybe_stall();
  if (fault == Fault::lose_response) return fail(ErrorCode::timeout, "injected lost response");
  return result;
}

Result<void> FaultyProvider::erase(const CacheKey& key, Deadline deadline) {
  maybe_apply_delayed();
  maybe_stall();
  const Fault fault = draw_fault();
  if (fault == Fault::fail) return fail(ErrorCode::unavailable, "injected failure");
  if (fault == Fault::lose_request) return fail(ErrorCode::timeout, "injected lost request");
  if (fault == Fault::delay_write) {
    defer({key, std::nullopt, {}, {}});
    return fail(ErrorCode::timeout, "injected delay");
  }
  maybe_resurrect(key);
  Result<void> result = provider_->erase(key, deadline);
  maybe_stall();
  if (fault == Fault::lose_response) return fail(ErrorCode::timeout, "injected lost response");
  return result;
}

std::vector<GetResult> FaultyProvider::get_many(std::span<const CacheKey> keys, Deadline deadline) {
  return has_faults() ? CacheProvider::get_many(keys, deadline) : provider_->get_many(keys, deadline);
}

std::vector<Result<void>> FaultyProvider::erase_many(std::span<const CacheKey> keys, Deadline deadline) {
  return has_faults() ? CacheProvider::erase_many(keys, deadline) : provider_->erase_many(keys, deadline);
}

Result<uint64_t> FaultyProvider::erase_if(const std::function<bool(std::string_view, std::string_view)>& predicate,
                                          Deadline deadline) {
  maybe_stall();
  if (draw_fault() != Fault::none) return fail(ErrorCode::unavailable, "injected failure");
  return provider_->erase_if(predicate, deadline);
}

}  // namespace ragfs::stress
