#include "openviking/provider/provider_commands.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstring>
#include <utility>

#include "ragfs/clock.h"
#include "ragfs/base/hash.h"

namespace ragfs::openviking {
namespace {

constexpr size_t kHeaderBytes = 9;
constexpr char kIsList = 'L';
constexpr char kIsValue = 'V';
// A version number of a directory, of which OpenViking asks for several at every read.
constexpr size_t kSmallBytes = 64;
constexpr int64_t kCloseTimeoutMs = 5'000;

int64_t now_ms() { return Clock::system().wall_ns() / kNsPerMs; }

// Whatever characters and length OpenViking's key has, engines take this.
CacheKey key_of(std::string_view name) {
  const Hash128 hash = hash128(name);
  return CacheKey(fmt::format("ov:{:016x}{:016x}", hash.high, hash.low), hash.low);
}

std::unexpected<Error> wrong_kind() {
  return fail(ErrorCode::invalid_argument, "WRONGTYPE Operation against a key holding the wrong kind of value");
}

}  // namespace

void BusyKeys::begin(uint64_t hash) {
  Stripe& at = stripe(hash);
  const MutexLock lock(at.mutex);
  while (std::ranges::find(at.busy, hash) != at.busy.end()) (void)at.ended.wait_until(at.mutex, Deadline::never());
  at.busy.push_back(hash);
}

void BusyKeys::end(uint64_t hash) {
  Stripe& at = stripe(hash);
  const MutexLock lock(at.mutex);
  std::erase(at.busy, hash);
  at.ended.notify_all();
}

Result<void> ProviderCommands::close() { return provider_->close(Deadline::in_ms(kCloseTimeoutMs)); }

Result<std::optional<ProviderCommands::Stored>> ProviderCommands::stored_in(GetResult found) {
  if (!found) return std::unexpected(std::move(found.error()));
  if (!*found) return std::optional<Stored>();
  const Bytes& bytes = **found;
  if (bytes.size() < kHeaderBytes) return fail(ErrorCode::invalid_data, "a value is shorter than its header");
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
  if ((*found)->is_list) return wrong_kind();
  return std::optional(std::move((*found)->value));
}

Result<std::vector<std::optional<Bytes>>> ProviderCommands::get_many(Keys keys) {
  std::vector<CacheKey> wanted;
  wanted.reserve(keys.size());
  for (const std::string_view key : keys) wanted.push_back(key_of(key));
  std::vector<std::optional<Bytes>> values;
  values.reserve(keys.size());
  for (GetResult& found : provider_->get_many(wanted, deadline())) {
    auto stored = stored_in(std::move(found));
    if (!stored) return std::unexpected(std::move(stored.error()));
    const bool there = *stored && !(*stored)->is_list;
    values.push_back(there ? std::optional(std::move((*stored)->value)) : std::nullopt);
  }
  return values;
}

Result<bool> ProviderCommands::set(std::string_view key, std::string_view value, const SetRule& rule) {
  const CacheKey at = key_of(key);
  const BusyKeys::Turn turn(busy_, at.hash());
  int64_t expires_at_ms = rule.ttl_ms > 0 ? now_ms() + rule.ttl_ms : 0;
  if (rule.condition != Condition::none || rule.keep_ttl) {
    const auto before = load(at);
    if (!before) return std::unexpected(before.error());
    if (rule.condition != Condition::none && before->has_value() != (rule.condition == Condition::present)) {
      return false;
    }
    if (rule.keep_ttl) expires_at_ms = *before ? (*before)->expires_at_ms : 0;
  }
  if (auto stored = store(at, value, expires_at_ms, false); !stored) return std::unexpected(std::move(stored.error()));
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
    const CacheKey at = key_of(key);
    const BusyKeys::Turn turn(busy_, at.hash());
    // Whether it was there is told, not what the erase depends on.
    const auto before = load(at);
    if (auto erased = provider_->erase(at, deadline()); !erased) return std::unexpected(std::move(erased.error()));
    removed += before && *before ? 1 : 0;
  }
  return removed;
}

Result<ListValue> ProviderCommands::load_list(const CacheKey& key, int64_t& expires_at_ms) {
  const auto found = load(key);
  if (!found) return std::unexpected(found.error());
  if (!*found) return ListValue();
  if (!(*found)->is_list) return wrong_kind();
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
  auto answer = list->apply(words);
  if (!answer || list->text() == before) return answer;
  if (auto stored = store_list(key, *list, expires_at_ms); !stored) return std::unexpected(std::move(stored.error()));
  return answer;
}

Result<RespValue> ProviderCommands::add(const CacheKey& key, std::string_view delta) {
  const auto before = load(key);
  if (!before) return std::unexpected(before.error());
  if (*before && (*before)->is_list) return wrong_kind();
  const auto by = integer_in(delta);
  const auto value = *before ? integer_in((*before)->value.view()) : 0;
  int64_t sum = 0;
  if (!by || !value) return std::unexpected(by ? value.error() : by.error());
  if (__builtin_add_overflow(*value, *by, &sum)) {
    return fail(ErrorCode::invalid_argument, "increment or decrement would overflow");
  }
  const int64_t expires_at_ms = *before ? (*before)->expires_at_ms : 0;
  if (auto stored = store(key, std::to_string(sum), expires_at_ms, false); !stored) {
    return std::unexpected(std::move(stored.error()));
  }
  return integer_answer(sum);
}

Result<RespValue> ProviderCommands::move(const Words& words) {
  const CacheKey source = key_of(words[1]);
  const CacheKey target = key_of(words[2]);
  const auto [first, second] = std::minmax({source.hash(), target.hash()});
  const BusyKeys::Turn turn(busy_, first);
  std::optional<BusyKeys::Turn> other;
  if (second != first) other.emplace(busy_, second);
  int64_t source_expires_ms = 0;
  int64_t target_expires_ms = 0;
  auto from = load_list(source, source_expires_ms);
  if (!from) return std::unexpected(std::move(from.error()));
  const RespValue moved = from->pop(words[3] == "RIGHT");
  if (moved.is_null()) return moved;
  auto to = other ? load_list(target, target_expires_ms) : from;
  if (!to) return std::unexpected(std::move(to.error()));
  to->push(words[4] == "RIGHT", moved.text);
  // The target first: what fails between the two leaves the item twice rather than nowhere.
  auto stored = store_list(target, *to, other ? target_expires_ms : source_expires_ms);
  if (stored && other) stored = store_list(source, *from, source_expires_ms);
  if (!stored) return std::unexpected(std::move(stored.error()));
  return moved;
}

Result<RespValue> ProviderCommands::run(const Words& words) {
  const std::string_view name = words[0];
  if (name == "LMOVE") return move(words);
  const CacheKey key = key_of(words[1]);
  const BusyKeys::Turn turn(busy_, key.hash());
  if (name == "INCRBY") return add(key, words[2]);
  if (name != "SISMEMBER" && name != "SMEMBERS" && name != "SCARD") return change_list(key, words);
  // The interface can only ask for sets: there is none.
  const auto found = load(key);
  if (!found) return std::unexpected(found.error());
  if (*found) return wrong_kind();
  return name == "SMEMBERS" ? RespValue{.type = redis::RespType::array} : integer_answer(0);
}

}  // namespace ragfs::openviking
