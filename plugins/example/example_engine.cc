// A complete example of an engine plugin (include/ragfs/ragfs_engine_v1.h). It stores values in its own memory.
//
// The store is a map behind a mutex, with FIFO eviction. A plugin for a remote engine has the same functions, but must
// also respect their timeouts. The only option is capacity_bytes.
#include <charconv>
#include <chrono>
#include <cstring>
#include <list>
#include <mutex>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>

#include "ragfs/ragfs_engine_v1.h"

struct ragfs_engine_v1_handle {
  using Clock = std::chrono::steady_clock;
  struct Value {
    std::string bytes;
    Clock::time_point expires_at;
    std::list<std::string>::iterator position;  // in `order`
  };
  const uint64_t capacity_bytes;
  std::mutex mutex;
  std::unordered_map<std::string, Value> values;
  std::list<std::string> order;  // keys, oldest first
  uint64_t used_bytes = 0;

  // Small enough that the values of one put_if_absent_tx never evict each other.
  uint64_t max_value_bytes() const { return capacity_bytes / 16; }
  void erase(const std::string& key) {
    const auto found = values.find(key);
    if (found == values.end()) return;
    used_bytes -= found->second.bytes.size();
    order.erase(found->second.position);
    values.erase(found);
  }
  int32_t put(const ragfs_engine_v1_item& item) {
    if (item.size > max_value_bytes()) return RAGFS_ENGINE_TOO_LARGE;
    const std::string key(item.key, item.key_size);
    erase(key);
    while (used_bytes + item.size > capacity_bytes) erase(std::string(order.front()));
    const auto position = order.insert(order.end(), key);
    const auto expires_at =
        item.ttl_ms > 0 ? Clock::now() + std::chrono::milliseconds(item.ttl_ms) : Clock::time_point::max();
    values.emplace(key, Value{std::string(static_cast<const char*>(item.data), item.size), expires_at, position});
    used_bytes += item.size;
    return RAGFS_ENGINE_OK;
  }
  int32_t get(ragfs_engine_v1_item& item) {
    const std::string key(item.key, item.key_size);
    const auto found = values.find(key);
    if (found == values.end()) return RAGFS_ENGINE_MISS;
    if (found->second.expires_at <= Clock::now()) {
      erase(key);
      return RAGFS_ENGINE_MISS;
    }
    item.size = found->second.bytes.size();
    if (item.size > item.capacity) return RAGFS_ENGINE_TOO_SMALL;
    std::memcpy(item.data, found->second.bytes.data(), item.size);
    return RAGFS_ENGINE_OK;
  }
};

namespace {

using Handle = ragfs_engine_v1_handle;
using Item = ragfs_engine_v1_item;
constexpr uint64_t kDefaultCapacity = 256ULL << 20;
constexpr uint64_t kMinCapacity = 1ULL << 20;
constexpr uint32_t kMaxBatchKeys = 256;
constexpr uint32_t kMaxTransactionKeys = 8;

void copy_string(std::string_view text, char* out, size_t out_size) {
  if (out_size == 0) return;
  const size_t size = text.size() < out_size - 1 ? text.size() : out_size - 1;
  std::memcpy(out, text.data(), size);
  out[size] = '\0';
}

int32_t create(const ragfs_engine_v1_option* options, size_t count, Handle** out, char* error, size_t error_size) {
  *out = nullptr;
  uint64_t capacity_bytes = kDefaultCapacity;
  for (size_t i = 0; i < count; ++i) {
    if (std::string_view(options[i].name) == "capacity_bytes") {
      const std::string_view text = options[i].value;
      const auto parsed = std::from_chars(text.data(), text.data() + text.size(), capacity_bytes);
      if (parsed.ec != std::errc() || parsed.ptr != text.data() + text.size() || capacity_bytes < kMinCapacity) {
        copy_string("option capacity_bytes: " + std::string(text) + " is invalid; expected a number of at least " +
                        std::to_string(kMinCapacity),
                    error, error_size);
        return RAGFS_ENGINE_INVALID_ARGUMENT;
      }
    } else {
      copy_string(std::string("option ") + options[i].name + ": unknown option; use capacity_bytes", error, error_size);
      return RAGFS_ENGINE_INVALID_ARGUMENT;
    }
  }
  *out = new Handle{capacity_bytes};
  return RAGFS_ENGINE_OK;
}

void destroy(Handle* handle) { delete handle; }

// The caller may have been built with a smaller struct, so at most `struct_size` bytes are written.
void abilities(Handle* handle, ragfs_engine_v1_abilities* out) {
  const uint32_t caller_size = out->struct_size;
  ragfs_engine_v1_abilities reported{};
  reported.struct_size = caller_size;
  reported.native_ttl = 1;
  reported.atomic_put = kMaxTransactionKeys;
  reported.whole_values = 1;  // the mutex keeps a get from seeing a partly written value
  reported.max_batch_keys = kMaxBatchKeys;
  reported.max_value_bytes = handle->max_value_bytes();
  std::memcpy(out, &reported, caller_size < sizeof reported ? caller_size : sizeof reported);
}

void get_many(Handle* handle, Item* items, size_t count, int64_t) {
  const std::lock_guard lock(handle->mutex);
  for (size_t i = 0; i < count; ++i) items[i].status = handle->get(items[i]);
}
void put_many(Handle* handle, Item* items, size_t count, int64_t) {
  const std::lock_guard lock(handle->mutex);
  for (size_t i = 0; i < count; ++i) items[i].status = handle->put(items[i]);
}
void erase_many(Handle* handle, Item* items, size_t count, int64_t) {
  const std::lock_guard lock(handle->mutex);
  for (size_t i = 0; i < count; ++i) {
    handle->erase(std::string(items[i].key, items[i].key_size));
    items[i].status = RAGFS_ENGINE_OK;
  }
}
int32_t put_if_absent_tx(Handle* handle, Item* items, size_t count, int64_t) {
  const std::lock_guard lock(handle->mutex);
  for (size_t i = 0; i < count; ++i) {
    if (handle->values.contains(std::string(items[i].key, items[i].key_size))) return RAGFS_ENGINE_EXISTS;
  }
  for (size_t i = 0; i < count; ++i) {
    const int32_t status = handle->put(items[i]);
    if (status == RAGFS_ENGINE_OK) continue;
    for (size_t stored = 0; stored < i; ++stored) {
      handle->erase(std::string(items[stored].key, items[stored].key_size));
    }
    return status;
  }
  return RAGFS_ENGINE_OK;
}

int32_t health(Handle*, int64_t) { return RAGFS_ENGINE_OK; }
void last_error(Handle*, char* out, size_t out_size) { copy_string("", out, out_size); }
// Writes configuration warning `number` and returns 1, or returns 0 if there is none. This engine has one warning.
int32_t warning(Handle*, uint32_t number, char* out, size_t out_size) {
  if (number > 0) return 0;
  copy_string("the example engine keeps values in the memory of its host process and loses them when it exits", out,
              out_size);
  return 1;
}

}  // namespace

extern "C" __attribute__((visibility("default"))) const ragfs_engine_v1* ragfs_engine_v1_get(void) {
  static const ragfs_engine_v1 table = {RAGFS_ENGINE_V1_VERSION,
                                        sizeof(ragfs_engine_v1),
                                        "example",
                                        "example 1.0",
                                        create,
                                        destroy,
                                        abilities,
                                        nullptr,  // register_memory: not needed
                                        get_many,
                                        put_many,
                                        erase_many,
                                        put_if_absent_tx,
                                        health,
                                        last_error,
                                        warning};
  return &table;
}
