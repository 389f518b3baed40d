#include "tools/stress/faulty_provider.h"

#include <fmt/format.h>

#include <cstdlib>
#include <utility>

#include "tools/stress/random.h"
#include "tools/stress/scratch.h"

namespace ragfs::stress {
namespace {

constexpr int64_t kLateTimeoutMs = 1'000;  // a real engine may hang
constexpr size_t kMaxLate = 1024;
constexpr uint32_t kLandOneIn = 16;           // calls
constexpr uint32_t kLandFromBeforeOneIn = 8;  // of those

}  // namespace

FaultyProvider::FaultyProvider(std::shared_ptr<CacheProvider> provider, const ProviderFaults& faults,
                               const ProviderCapabilities& capabilities, uint64_t seed)
    : provider_(std::move(provider)), faults_(faults), capabilities_(capabilities), draws_(seed), away_(faults.away) {
  capabilities_.atomic_put = 0;  // so that each put of a batch has a fate of its own
}

uint32_t FaultyProvider::draw() {
  return static_cast<uint32_t>(Random(draws_.fetch_add(1, std::memory_order_relaxed)).below(1'000'000));
}

FaultyProvider::Fault FaultyProvider::draw_fate() {
  if (away_.load()) return Fault::fail;
  if (!faulty_.load() || faults_.error_rate() == 0) return Fault::none;
  uint32_t drawn = draw();
  if (drawn >= faults_.error_rate()) return Fault::none;
  injected_.fetch_add(1, std::memory_order_relaxed);
  if (drawn < faults_.fail) return Fault::fail;
  drawn -= faults_.fail;
  if (drawn < faults_.lose_call) return Fault::lose_call;
  drawn -= faults_.lose_call;
  return drawn < faults_.lose_answer ? Fault::lose_answer : Fault::delay_write;
}

void FaultyProvider::wait_a_little() {
  if (!chance(faults_.slow)) return;
  rest(Deadline::in_ns(static_cast<int64_t>(draw()) % faults_.slow_most_us * 1'000));
}

namespace {

// What a kept call is made of: what it does, the key, the life time in ms, and the value.
constexpr char kPut = 'P';
constexpr char kErase = 'E';

}  // namespace

bool FaultyProvider::keep(const Late& late) {
  const std::string head = fmt::format("{} {} {}\n", late.value ? kPut : kErase, late.key.text(), late.options.ttl_ms);
  // In no order: what was called first may land last.
  const uint64_t name = Random(draws_.fetch_add(1, std::memory_order_relaxed)).next();
  return kept_->write(fmt::format("{:016x}", name), {head, late.value.value_or("")}).has_value();
}

void FaultyProvider::keep_late_calls(const std::string& dir) {
  kept_.emplace(dir);
  MutexLock lock(mutex_);
  for (const std::string& name : kept_->names()) {
    if (from_before_.size() >= kMaxLate) break;
    const std::string text = kept_->read(name).value_or(std::nullopt).value_or("");
    const size_t key = 2;
    const size_t ttl = text.find(' ', key);
    const size_t value = text.find('\n');
    if (ttl > value || value == std::string::npos) continue;
    Late late{CacheKey(std::string_view(text).substr(key, ttl - key)), std::nullopt, {}, name};
    late.options.ttl_ms = std::strtoll(text.c_str() + ttl, nullptr, 10);
    if (text[0] == kPut) late.value = text.substr(value + 1);
    from_before_.push_back(std::move(late));
  }
  late_count_.store(from_before_.size());
}

void FaultyProvider::defer(Late late) {
  if (kept_ && draw() % 2 == 0 && keep(late)) return;
  MutexLock lock(mutex_);
  if (late_.size() >= kMaxLate) late_.pop_front();  // lost for good
  late_.push_back(std::move(late));
  late_count_.store(late_.size() + from_before_.size());
}

std::optional<FaultyProvider::Late> FaultyProvider::take_late() {
  const bool from_before = draw() % kLandFromBeforeOneIn == 0;
  MutexLock lock(mutex_);
  std::deque<Late>& calls = from_before ? from_before_ : late_;
  if (calls.empty()) return std::nullopt;
  std::optional<Late> late = std::move(calls.front());
  calls.pop_front();
  late_count_.store(late_.size() + from_before_.size());
  return late;
}

void FaultyProvider::land_one() {
  if (late_count_.load() == 0 || draw() % kLandOneIn != 0) return;
  const std::optional<Late> late = take_late();
  if (!late) return;
  // Once: a process that is killed between the two has lost it.
  if (!late->kept_as.empty() && !kept_->remove(late->kept_as)) return;
  if (!late->kept_as.empty()) landed_from_before_.fetch_add(1, std::memory_order_relaxed);
  landed_.fetch_add(1, std::memory_order_relaxed);
  if (late->value) {
    (void)provider_->put(late->key, {*late->value, {}}, late->options, Deadline::in_ms(kLateTimeoutMs));
  } else {
    (void)provider_->erase(late->key, Deadline::in_ms(kLateTimeoutMs));
  }
}

void FaultyProvider::remember(const CacheKey& key) {
  if (!capabilities_.may_resurrect || !chance(faults_.resurrect)) return;
  const GetResult old = provider_->get(key, Deadline::in_ms(kLateTimeoutMs));
  if (old && *old) defer({key, (*old)->str(), {}, {}});
}

GetResult FaultyProvider::get(const CacheKey& key, Deadline deadline) {
  land_one();
  wait_a_little();
  const Fault fate = draw_fate();
  if (fate == Fault::fail) return fail(ErrorCode::unavailable, "injected failure");
  if (fate != Fault::none) return fail(ErrorCode::timeout, "injected loss");
  GetResult got = provider_->get(key, deadline);
  wait_a_little();
  if (!capabilities_.zero_copy && got && *got) return Bytes::copy((*got)->view());
  return got;
}

Result<void> FaultyProvider::put(const CacheKey& key, const ValueParts& value, const PutOptions& options,
                                 Deadline deadline) {
  land_one();
  wait_a_little();
  const Fault fate = draw_fate();
  if (fate == Fault::fail) return fail(ErrorCode::full, "injected failure");
  if (fate == Fault::lose_call) return fail(ErrorCode::timeout, "injected loss");
  if (fate == Fault::delay_write) {
    defer({key, std::string(value.header) + std::string(value.payload), options, {}});
    return fail(ErrorCode::timeout, "injected delay");
  }
  remember(key);
  Result<void> done = provider_->put(key, value, options, deadline);
  wait_a_little();
  if (fate == Fault::lose_answer) return fail(ErrorCode::timeout, "injected loss of the answer");
  return done;
}

Result<void> FaultyProvider::erase(const CacheKey& key, Deadline deadline) {
  land_one();
  wait_a_little();
  const Fault fate = draw_fate();
  if (fate == Fault::fail) return fail(ErrorCode::unavailable, "injected failure");
  if (fate == Fault::lose_call) return fail(ErrorCode::timeout, "injected loss");
  if (fate == Fault::delay_write) {
    defer({key, std::nullopt, {}, {}});
    return fail(ErrorCode::timeout, "injected delay");
  }
  remember(key);
  Result<void> done = provider_->erase(key, deadline);
  wait_a_little();
  if (fate == Fault::lose_answer) return fail(ErrorCode::timeout, "injected loss of the answer");
  return done;
}

std::vector<GetResult> FaultyProvider::get_many(std::span<const CacheKey> keys, Deadline deadline) {
  return injects() ? CacheProvider::get_many(keys, deadline) : provider_->get_many(keys, deadline);
}

std::vector<Result<void>> FaultyProvider::erase_many(std::span<const CacheKey> keys, Deadline deadline) {
  return injects() ? CacheProvider::erase_many(keys, deadline) : provider_->erase_many(keys, deadline);
}

Result<uint64_t> FaultyProvider::erase_if(const std::function<bool(std::string_view, std::string_view)>& covered,
                                          Deadline deadline) {
  wait_a_little();
  if (draw_fate() != Fault::none) return fail(ErrorCode::unavailable, "injected failure");
  return provider_->erase_if(covered, deadline);
}

}  // namespace ragfs::stress
