#include "openviking/provider/provider_commands.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstring>
#include <utility>

#include "ragfs/base/hash.h"
#include "ragfs/clock.h"

namespace ragfs::openviking {
namespace {

constexpr size_t kHeaderBytes = 9;  // Stored::expires_at_ms (native-endian), then kIsList or kIsValue
constexpr char kIsList = 'L';
constexpr char kIsValue = 'V';
// Values up to this size are evicted last. They are the generations of directories: OpenViking serves a cached entry
// only while these keys are unchanged, so each of its reads needs several.
constexpr size_t kSmallBytes = 64;
constexpr int64_t kCloseTimeoutMs = 5'000;

int64_t now_ms() { return Clock::system().wall_ns() / kNsPerMs; }

std::unexpected<Error> wrong_type_error() {
  return fail(ErrorCode::invalid_argument, "WRONGTYPE Operation against a key holding the wrong kind of value");
}

}  // namespace

void KeyLocks::lock(uint64_t hash) {
  Stripe& stripe = stripe_of(hash);
  const MutexLock lock(stripe.mutex);
  while (std::ranges::find(stripe.busy, hash) != stripe.busy.end())
    (void)stripe.released.wait_until(stripe.mutex, Deadline::never());
  stripe.busy.push_back(hash);
}

void KeyLocks::unlock(uint64_t hash) {
  Stripe& stripe = stripe_of(hash);
  const MutexLock lock(stripe.mutex);
  std::erase(stripe.busy, hash);
  stripe.released.notify_all();
}

CacheKey ProviderCommands::key_of(std::string_view name) const {
  const Hash128 hash = key_salt_.empty() ? hash128(name) : hash128(key_salt_ + std::string(name));
  return CacheKey(fmt::format("ov:{:016x}{:016x}", hash.high, hash.low), hash.low);
}

Result<void> ProviderCommands::close() { return provider_->close(Deadline::in_ms(kCloseTimeoutMs)); }

Result<std::optional<ProviderCommands::Stored>> ProviderCommands::decode(GetResult found) {
  if (!found) return std::unexpected(std::move(found.error()));
  if (!*found) return std::optional<Stored>();
  const Bytes& bytes = **found;
  if (bytes.size() < kHeaderBytes) return fail(ErrorCode::invalid_data, "stored value is shorter than its header");
  Stored stored;
  std::memcpy(&stored.expires_at_ms, bytes.data(), sizeof stored.expires_at_ms);
  if (stored.expires_at_ms != 0 && stored.expires_at_ms <= now_ms()) return std::optional<Stored>();
  stored.is_list = bytes.data()[kHeaderBytes - 1] == kIsList;
  stored.value = bytes.slice(kHeaderBytes);
  return std::optional(std::move(stored));
}

Result<void> ProviderCommands::store(const CacheKey& key, std::string_view value, int64_t expires_at_ms, bool is_list) {
  std::array<char, kHeaderBytes> header;
  std::memcpy(header.data(), &expires_at_ms, sizeof expires_at_ms);
  header[kHeaderBytes - 1] = is_list ? kIsList : kIsValue;
  const PutOptions options = {.ttl_ms = expires_at_ms == 0 ? 0 : std::max<int64_t>(expires_at_ms - now_ms(), 1),
                              .preferred = value.size() <= kSmallBytes};
  return provider_->put(key, {{header.data(), header.size()}, value}, options, deadline());
}

Result<std::optional<Bytes>> ProviderCommands::get(std::string_view key) {
  auto found = load(key_of(key));
  if (!found) return std::unexpected(std::move(found.error()));
  if (!*found) return std::optional<Bytes>();
  if ((*found)->is_list) return wrong_type_error();
  return std::optional(std::move((*found)->value));
}

Result<std::vector<std::optional<Bytes>>> ProviderCommands::get_many(Keys keys) {
  std::vector<CacheKey> cache_keys;
  cache_keys.reserve(keys.size());
  for (const std::string_view key : keys) cache_keys.push_back(key_of(key));
  std::vector<std::optional<Bytes>> values;
  values.reserve(keys.size());
  for (GetResult& found : provider_->get_many(cache_keys, deadline())) {
    auto stored = decode(std::move(found));
    if (!stored) return std::unexpected(std::move(stored.error()));
    const bool is_value = *stored && !(*stored)->is_list;
    values.push_back(is_value ? std::optional(std::move((*stored)->value)) : std::nullopt);
  }
  return values;
}

Result<bool> ProviderCommands::set(std::string_view key, std::string_view value, const SetRule& rule) {
  const CacheKey cache_key = key_of(key);
  const KeyLocks::Guard guard(key_locks_, cache_key.hash());
  int64_t expires_at_ms = rule.ttl_ms > 0 ? now_ms() + rule.ttl_ms : 0;
  if (rule.condition != Condition::none || rule.keep_ttl) {
    const auto before = load(cache_key);
    if (!before) return std::unexpected(before.error());
    if (rule.condition != Condition::none && before->has_value() != (rule.condition == Condition::present)) {
      return false;
    }
    if (rule.keep_ttl) expires_at_ms = *before ? (*before)->expires_at_ms : 0;
  }
  if (auto stored = store(cache_key, value, expires_at_ms, false); !stored)
    return std::unexpected(std::move(stored.error()));
  return true;
}

Result<void> ProviderCommands::set_many(Entries entries) {
  for (const auto& [key, value] : entries) {
    if (auto done = set(key, value, {}); !done) return std::unexpected(std::move(done.error()));
  }
  return {};
}

Result<uint64_t> ProviderCommands::erase(Keys keys) {
  uint64_t removed = 0;
  for (const std::string_view key : keys) {
    const CacheKey cache_key = key_of(key);
    const KeyLocks::Guard guard(key_locks_, cache_key.hash());
    // The load only provides the count. The erase runs even if the load fails.
    const auto before = load(cache_key);
    if (auto erased = provider_->erase(cache_key, deadline()); !erased)
      return std::unexpected(std::move(erased.error()));
    removed += before && *before ? 1 : 0;
  }
  return removed;
}

Result<ListValue> ProviderCommands::load_list(const CacheKey& key, int64_t& expires_at_ms) {
  const auto found = load(key);
  if (!found) return std::unexpected(found.error());
  if (!*found) return ListValue();
  if (!(*found)->is_list) return wrong_type_error();
  expires_at_ms = (*found)->expires_at_ms;
  return ListValue::parse((*found)->value);
}

Result<void> ProviderCommands::store_list(const CacheKey& key, const ListValue& list, int64_t expires_at_ms) {
  if (list.empty()) return provider_->erase(key, deadline());
  return store(key, list.text(), expires_at_ms, true);
}

Result<RespValue> ProviderCommands::change_list(const CacheKey& key, const Words& words) {
  int64_t expires_at_ms = 0;
  auto list = load_list(key, expires_at_ms);
  if (!list) return std::unexpected(std::move(list.error()));
  const std::string before = list->text();
  auto reply = list->apply(words);
  if (!reply || list->text() == before) return reply;
  if (auto stored = store_list(key, *list, expires_at_ms); !stored) return std::unexpected(std::move(stored.error()));
  return reply;
}

Result<RespValue> ProviderCommands::add(const CacheKey& key, std::string_view delta) {
  const auto before = load(key);
  if (!before) return std::unexpected(before.error());
  if (*before && (*before)->is_list) return wrong_type_error();
  const auto increment = parse_integer(delta);
  const auto value = *before ? parse_integer((*before)->value.view()) : 0;
  int64_t sum = 0;
  if (!increment || !value) return std::unexpected(increment ? value.error() : increment.error());
  if (__builtin_add_overflow(*value, *increment, &sum)) {
    return fail(ErrorCode::invalid_argument, "increment or decrement would overflow");
  }
  const int64_t expires_at_ms = *before ? (*before)->expires_at_ms : 0;
  if (auto stored = store(key, std::to_string(sum), expires_at_ms, false); !stored) {
    return std::unexpected(std::move(stored.error()));
  }
  return integer_reply(sum);
}

// LMOVE source target LEFT|RIGHT LEFT|RIGHT. Locks the keys in the order of their hashes to avoid a deadlock.
Result<RespValue> ProviderCommands::move(const Words& words) {
  const CacheKey source = key_of(words[1]);
  const CacheKey target = key_of(words[2]);
  const auto [first, second] = std::minmax({source.hash(), target.hash()});
  const KeyLocks::Guard guard(key_locks_, first);
  std::optional<KeyLocks::Guard> other;  // empty if both keys have the same hash; they are then treated as one list
  if (second != first) other.emplace(key_locks_, second);
  int64_t source_expires_ms = 0;
  int64_t target_expires_ms = 0;
  auto from = load_list(source, source_expires_ms);
  if (!from) return std::unexpected(std::move(from.error()));
  RespValue moved = from->pop(words[3] == "RIGHT");
  if (moved.is_null()) return moved;
  auto to = other ? load_list(target, target_expires_ms) : from;
  if (!to) return std::unexpected(std::move(to.error()));
  to->push(words[4] == "RIGHT", moved.text);
  // Store the target first, so that a failure between the two writes duplicates the item instead of losing it.
  auto stored = store_list(target, *to, other ? target_expires_ms : source_expires_ms);
  if (stored && other) stored = store_list(source, *from, source_expires_ms);
  if (!stored) return std::unexpected(std::move(stored.error()));
  return moved;
}

Result<RespValue> ProviderCommands::run(const Words& words) {
  const std::string_view name = words[0];
  if (name == "LMOVE") return move(words);
  const CacheKey key = key_of(words[1]);
  const KeyLocks::Guard guard(key_locks_, key.hash());
  if (name == "INCRBY") return add(key, words[2]);
  if (name != "SISMEMBER" && name != "SMEMBERS" && name != "SCARD") return change_list(key, words);
  // The interface cannot create sets, so every set is empty.
  const auto found = load(key);
  if (!found) return std::unexpected(found.error());
  if (*found) return wrong_type_error();
  return name == "SMEMBERS" ? RespValue{.type = redis::RespType::array} : integer_reply(0);
}

}  // namespace ragfs::openviking
