// CacheProvider: the key-value store that holds cached objects. Values are opaque to it; RAGFS validates each value
// that it reads, so a provider may evict any object at any time. examples/custom_provider.cc implements one.
//
// Contract (tests/contract/provider_contract.h checks it for every built-in provider):
// - A miss is an empty optional, never an error. A failure is never reported as a miss.
// - put() and erase() succeed only after the store has confirmed them. put() overwrites. Erasing an absent key is fine.
// - put() never retries internally, because success would hide that the first attempt may still take effect.
// - Every call returns by its deadline. A put that failed may still take effect later; see outcome_unknown().
// - A batch returns one result per key, in input order. An invalid key does not fail the other keys.
// - Arguments are borrowed for the duration of the call. Returned Bytes stay valid after eviction and close().
// Errors of all calls: unavailable, timeout, invalid_argument, invalid_data, too_large, full, internal.
// Thread safety: all methods, including close(), may be called concurrently. After close(), operations fail with
// unavailable.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/bytes.h"
#include "ragfs/cache_key.h"
#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs {

// The optional features and the limits of a provider. The cache never selects behaviour by the provider's name.
struct ProviderCapabilities {
  bool native_ttl = false;  // the store enforces PutOptions::ttl_ms; RAGFS also checks expiry on every read
  bool batch_get = false;   // get_many() is cheaper than single gets
  bool batch_put = false;   // put_many() and erase_many() are cheaper than single calls
  uint32_t atomic_put = 0;  // maximum number of items in put_atomic(); 0 = not supported
  bool by_hash = false;     // get_by_hash() is supported
  bool zero_copy = false;   // get() returns the stored buffer itself, so Bytes::user_data() persists with the object
  bool enumerates = false;  // erase_if() is supported
  bool outlives_process = true;  // stored objects may still exist after this process restarts
  size_t max_value_bytes = SIZE_MAX;
  size_t max_batch_keys = 1000;
  // Set this if the store may be small, and a stream of new objects would evict all others. A sequential read of a
  // large file then stores at most a quarter of this size.
  uint64_t assumed_capacity_bytes = UINT64_MAX;
};

// A value to store: `header` followed by `payload`. Two parts save the caller a copy. Both are borrowed.
struct ValueParts {
  std::string_view header;
  std::string_view payload;
  size_t size() const { return header.size() + payload.size(); }
};

struct PutOptions {
  static constexpr int64_t kMaxTtlMs = int64_t{1} << 40;  // about 35 years; this or more means no expiry

  int64_t ttl_ms = 0;       // time to live; 0 = no expiry
  bool preferred = false;   // hint: evict last (.abstract.md, .overview.md, listings)
  bool prefetched = false;  // hint: it should not evict an object that has been read

  bool expires() const { return ttl_ms > 0 && ttl_ms < kMaxTtlMs; }
};

struct PutItem {
  CacheKey key;
  ValueParts value;
  PutOptions options;
};

// The value, an empty optional for a miss, or an error.
using GetResult = Result<std::optional<Bytes>>;

// One sample for /metrics and `ragfs cache stats`.
struct ProviderMetric {
  std::string name;  // Prometheus name without a prefix, such as "dram_bytes" or "evictions_total"
  double value = 0;
  std::vector<std::pair<std::string, std::string>> labels;  // names and unescaped values

  // Returns the name and labels as one key, such as disk_fenced{dir="/d"}.
  std::string full_name() const {
    std::string out = name;
    for (size_t i = 0; i < labels.size(); ++i) {
      out += (i == 0 ? '{' : ',') + labels[i].first + "=\"";
      for (const char c : labels[i].second) {
        if (c == '"' || c == '\\') out += '\\';
        out += c;
      }
      out += '"';
    }
    return labels.empty() ? out : out + '}';
  }
};

// A local disk of a provider, for `ragfs disk list`.
struct ProviderDisk {
  enum class State : uint8_t {
    serving,
    suspended,  // the disk does not respond, and is bypassed until it does
    draining,   // an operator is taking it out of service; it cannot be unmounted yet
    drained,    // an operator took it out of service; it can be unmounted
    fenced,     // it failed and was taken out of service
    absent,     // it could not be opened
  };

  std::string directory;  // as configured; identifies the disk
  State state = State::absent;
  std::string reason;  // why it is not serving
  // These three are 0 if the provider does not know them.
  uint64_t objects = 0;
  uint64_t used_bytes = 0;
  uint64_t capacity_bytes = 0;
  bool is_used_elsewhere = false;  // it is absent only because another process has locked it, which is no failure

  // Returns the name of the state's enumerator.
  std::string_view state_name() const;
};

class CacheProvider {
 public:
  virtual ~CacheProvider() = default;

  // A short name for messages and metrics. Both results must stay valid for the lifetime of the provider.
  virtual std::string_view name() const = 0;
  virtual const ProviderCapabilities& capabilities() const = 0;

  // Returns the address of the node that holds `key`, or "" if it is unknown, which is the default. Must not block.
  // RAGFS bypasses a failing node, keeps using the others, and names the node in its health report.
  virtual std::string node_of(const CacheKey& /*key*/) const { return {}; }

  // Hint that a get() with this CacheKey::hash() follows. An in-process provider may prefetch its index into the CPU
  // cache. The default does nothing.
  virtual void prefetch(uint64_t key_hash) const noexcept;
  // Returns the stored header and payload as one buffer, or an empty optional if the key is absent.
  virtual GetResult get(const CacheKey& key, Deadline deadline) = 0;
  // Returns whether an object with this hash is probably in this process's memory. Does not block and does not count
  // as an access for eviction. The default returns false.
  virtual bool may_hold(uint64_t key_hash) const noexcept;
  // Returns an object with this hash from this process's memory, or empty Bytes. Requires the `by_hash` capability.
  // Hashes can collide, so the caller must verify the object and fall back to get().
  virtual Bytes get_by_hash(uint64_t key_hash) noexcept;
  // Returns true, and counts a miss, if get() would now miss for every key with this hash. This saves building the key
  // after get_by_hash() found nothing. Returns false if the answer would require blocking, and by default.
  virtual bool is_absent(uint64_t key_hash) noexcept;
  // Stores a copy of `value`, replacing any previous value of the key.
  virtual Result<void> put(const CacheKey& key, const ValueParts& value, const PutOptions& options,
                           Deadline deadline) = 0;
  virtual Result<void> erase(const CacheKey& key, Deadline deadline) = 0;

  // By default, get_many(), put_many() and erase_many() make one single-key call for each key.
  virtual std::vector<GetResult> get_many(std::span<const CacheKey> keys, Deadline deadline);
  // Like get_many(), but an in-process provider does not count the hits as accesses for eviction. Used by prefetching.
  // The default calls get_many().
  virtual std::vector<GetResult> peek_many(std::span<const CacheKey> keys, Deadline deadline);
  virtual std::vector<Result<void>> put_many(std::span<const PutItem> items, Deadline deadline);
  virtual std::vector<Result<void>> erase_many(std::span<const CacheKey> keys, Deadline deadline);
  // Stores all items or none. Errors: not_supported (the default); too_large above capabilities().atomic_put items.
  virtual Result<void> put_atomic(std::span<const PutItem> items, Deadline deadline);

  // Erases every object for which `predicate(key, value)` is true, and returns their number. The predicate must not be
  // called under a lock that blocks get() or put() for long. Errors: not_supported without the `enumerates` capability.
  virtual Result<uint64_t> erase_if(const std::function<bool(std::string_view key, std::string_view value)>& predicate,
                                    Deadline deadline);
  // Erases every object whose key begins with one of `prefixes` from all tiers, including its bytes on disk. Returns
  // the number of erased copies. An object that is put concurrently may remain. The default calls erase_if().
  // Errors: not_supported; timeout (some objects remain; call again).
  virtual Result<uint64_t> erase_prefixes(std::span<const std::string> prefixes, Deadline deadline);

  // The local disks of this process, in the order of the configuration. Does no I/O. The default returns none.
  virtual std::vector<ProviderDisk> disks() const { return {}; }
  // Tests the serving disks with a write, and takes those that fail out of service. Returns when disks() shows the
  // results, or at the deadline. The default does nothing.
  virtual void test_disks(Deadline /*deadline*/) {}
  // Copies these objects from memory to the local disks, and waits until they are written or the deadline has passed.
  // Best effort. A bulk load calls it after each batch, so that it cannot outrun the disks. The default does nothing.
  virtual void offload(std::span<const CacheKey> /*keys*/, Deadline /*deadline*/) {}
  // Takes a disk out of service. It accepts no new objects, and serves reads for another `grace_ms`. Returns when the
  // provider has no open file on it. A repeated call waits again, and can only shorten the grace period. A fenced or
  // absent disk can be drained too, and keeps its state.
  // Errors: not_found (not in disks(); the default); timeout (the drain continues in the background).
  virtual Result<void> drain_disk(std::string_view directory, int64_t grace_ms, Deadline deadline);
  // Tests a disk that is out of service, and starts to use it. Its old objects are discarded, because they missed the
  // puts and erases in the meantime. Does nothing for a disk that is serving. After an error it stays out of service.
  // Errors: not_found (as above); would_block (it is suspended, draining or being attached); unavailable (it is not
  // mounted or failed the test; the message says what to do); timeout.
  virtual Result<void> attach_disk(std::string_view directory, Deadline deadline);

  // Checks that the store is reachable and working. Must be cheap enough for periodic probes.
  virtual Result<void> health(Deadline deadline) = 0;
  // Problems with the store's configuration, one sentence each, for `ragfs doctor`.
  virtual std::vector<std::string> warnings(Deadline /*deadline*/) { return {}; }
  virtual std::vector<ProviderMetric> metrics() const { return {}; }
  // Finishes or cancels outstanding work by the deadline. Idempotent; the provider cannot be reopened.
  virtual Result<void> close(Deadline deadline) = 0;
};

// Returns true if `key` begins with one of `prefixes`. For implementations of erase_prefixes().
bool begins_with_any(std::string_view key, std::span<const std::string> prefixes);

// Returns whether a put that failed with `error` may still take effect later.
inline bool outcome_unknown(const Error& error) {
  // invalid_data: the reply was malformed or belonged to another request.
  return error.code == ErrorCode::timeout || error.code == ErrorCode::unavailable ||
         error.code == ErrorCode::internal || error.code == ErrorCode::invalid_data;
}

}  // namespace ragfs
