// The engine plugin for Mooncake Store, using the C API of a libmooncake_store that the user has built.
//
// That API cannot overwrite, so a put removes the key first. The key is briefly absent, and either of two concurrent
// puts may win. mooncake_host.py provides the same engine with the client from the Python wheel.
// Only that client has the SSD tier.
#include <store_c.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <cstdlib>
#include <memory>
#include <mutex>
#include <set>
#include <string_view>
#include <thread>
#include <vector>

#include "plugins/mooncake/devices.h"
#include "plugins/mooncake/route.h"
#include "plugins/mooncake/status.h"
#include "plugins/support/options.h"

struct ragfs_engine_v1_handle {
  mooncake_store_t store = nullptr;
  size_t replicas = 1;
  std::string segment;    // preferred segment (the memory that one client contributes to the store); "" = any
  bool soft_pin = false;  // evict preferred values last
  // The region passed to register_memory(), which contains the buffers of all items.
  void* registered = nullptr;
  std::array<char, 16> probe_value{};  // stored and read by health()
  std::mutex probe_mutex;              // held while probe_value receives a value; never waited for
  std::atomic<bool> transfer_failed{false};
  std::atomic<bool> unreachable{false};  // the last call failed to reach the master; another would block for seconds

  ~ragfs_engine_v1_handle() {
    if (registered != nullptr) (void)mooncake_store_unregister_buffer(store, registered);
    if (store != nullptr) mooncake_store_destroy(store);
  }
};

namespace ragfs::mooncake {
namespace {

using engine_plugin::copy_string;
using engine_plugin::Options;
using Handle = ragfs_engine_v1_handle;
using Item = ragfs_engine_v1_item;
using Clock = std::chrono::steady_clock;

constexpr uint32_t kMaxBatchKeys = 256;
constexpr uint64_t kMaxValueBytes = 64ULL << 20;
constexpr auto kRetryDelay = std::chrono::milliseconds(20);  // time for the store to evict
constexpr const char* kProbeKey = "ragfs:life";

thread_local std::string last_failure;

// The object is incomplete, leased to a reader, being copied or in use. status.h names the codes.
bool is_busy(int64_t code) { return code == -703 || code == -706 || code == -708 || code == -714; }

void set_result(Handle& handle, Item& item, int64_t code) {
  handle.unreachable = code == -900 || code == -901;  // the RPC to the master, Mooncake's index server, failed
  item.status = status_of(code);
  item.engine_code = static_cast<int32_t>(std::min<int64_t>(code, 0));
  // The statuses up to TOO_SMALL (OK, MISS and TOO_SMALL) are not failures.
  if (item.status > RAGFS_ENGINE_TOO_SMALL) last_failure = "the store returned error " + std::to_string(code);
}

int32_t create(const ragfs_engine_v1_option* raw, size_t count, Handle** out, char* error, size_t error_size) {
  *out = nullptr;
  Options options(raw, count);
  auto handle = std::make_unique<Handle>();
  std::string host = options.text("local_hostname");
  const std::string metadata = options.text("metadata_server", "P2PHANDSHAKE");
  const std::string master = options.text("master", "127.0.0.1:50051");
  const std::string protocol = options.text("protocol", "tcp");
  const std::string device = options.text("device");
  constexpr int64_t kMax = int64_t{1} << 40;
  const int64_t segment_bytes = options.number("segment_bytes", 0, 0, kMax);
  const int64_t buffer_bytes = options.number("buffer_bytes", 0, 0, kMax);
  handle->replicas = static_cast<size_t>(options.number("replicas", 1, 1, 16));
  handle->segment = options.text("preferred_segment");
  const std::string pin = options.text("pin", "soft");
  if (pin == "hard") options.reject("pin: the C API does not support hard; use soft or none");
  handle->soft_pin = pin == "soft";
  if (!options.text("ssd_dir").empty()) {
    options.reject("ssd_dir: the C API does not support it; use client: wheel");
  }
  std::string first_error = options.first_error();
  if (first_error.empty()) first_error = device_problem(protocol, device);
  if (!first_error.empty()) {
    copy_string(first_error, error, error_size);
    return RAGFS_ENGINE_INVALID_ARGUMENT;
  }
  if (host.empty()) host = local_address_towards(master);
  if (host.empty()) {
    copy_string("there is no IPv4 route to the master at " + master + "; check it, or set local_hostname", error,
                error_size);
    return RAGFS_ENGINE_UNAVAILABLE;
  }
  // The client's default timeouts are too long for a cache.
  for (const char* name : {"MC_RPC_TIMEOUT_MS", "MC_RPC_CONNECT_TIMEOUT_MS"}) ::setenv(name, "500", 0);
  for (const char* name :
       {"MC_STORE_CLIENT_SETUP_RETRIES", "MC_TCP_PROGRESS_TIMEOUT_SEC", "MC_TCP_STATUS_TIMEOUT_SEC"}) {
    ::setenv(name, "1", 0);
  }
  handle->store = mooncake_store_create();
  const int code =
      handle->store == nullptr
          ? -1
          : mooncake_store_setup(handle->store, host.c_str(), metadata.c_str(), static_cast<uint64_t>(segment_bytes),
                                 static_cast<uint64_t>(buffer_bytes), protocol.c_str(), device.c_str(), master.c_str());
  if (code != 0) {
    copy_string(
        "cannot join the store at " + master + " (error " + std::to_string(code) + "); Mooncake has logged the cause",
        error, error_size);
    return RAGFS_ENGINE_UNAVAILABLE;
  }
  // RDMA transfers only registered memory. If this fails, so does the put in health().
  (void)mooncake_store_register_buffer(handle->store, handle->probe_value.data(), handle->probe_value.size());
  *out = handle.release();
  return RAGFS_ENGINE_OK;
}

void destroy(Handle* handle) { delete handle; }

void abilities(Handle*, ragfs_engine_v1_abilities* out) {
  ragfs_engine_v1_abilities reported{};
  reported.struct_size = out->struct_size;
  reported.outlives_process = 1;
  reported.max_batch_keys = kMaxBatchKeys;
  reported.max_value_bytes = kMaxValueBytes;
  std::memcpy(out, &reported, std::min<size_t>(out->struct_size, sizeof reported));
}

int32_t register_memory(Handle* handle, void* memory, size_t size) {
  const int code = mooncake_store_register_buffer(handle->store, memory, size);
  if (code == 0) handle->registered = memory;
  return status_of(code);
}

// NUL-terminated keys and the parallel arrays that the library's batch calls take.
struct BatchArguments {
  BatchArguments(const Item* items, size_t count) {
    for (size_t i = 0; i < count; ++i) texts.emplace_back(items[i].key, items[i].key_size);
    for (size_t i = 0; i < count; ++i) {
      keys.push_back(texts[i].c_str());
      buffers.push_back(items[i].data);
    }
  }
  std::vector<std::string> texts;
  std::vector<const char*> keys;
  std::vector<void*> buffers;
  std::vector<size_t> sizes;
};

void get_many(Handle* handle, Item* items, size_t count, int64_t) {
  last_failure.clear();
  BatchArguments arguments(items, count);
  for (size_t i = 0; i < count; ++i) arguments.sizes.push_back(items[i].capacity);
  std::vector<int64_t> codes(count, -500);  // a size or an error; -500 (WRITE_FAIL) maps to INTERNAL
  // For a key that appears twice in a batch, the store fills only one buffer but reports success for both.
  const bool repeated = std::set<std::string_view>(arguments.texts.begin(), arguments.texts.end()).size() < count;
  if (count == 1 || repeated) {
    for (size_t i = 0; i < count; ++i) {
      codes[i] = mooncake_store_get_into(handle->store, arguments.keys[i], items[i].data, items[i].capacity);
    }
  } else if (const int batch_code =
                 mooncake_store_batch_get_into(handle->store, arguments.keys.data(), arguments.buffers.data(),
                                               arguments.sizes.data(), count, codes.data());
             batch_code != 0) {
    std::fill(codes.begin(), codes.end(), batch_code);
  }
  for (size_t i = 0; i < count; ++i) {
    if (codes[i] == kBadParameters) {  // usually means that the buffer is too small
      const int64_t size = mooncake_store_get_size(handle->store, arguments.keys[i]);
      if (size > static_cast<int64_t>(items[i].capacity)) {
        items[i].status = RAGFS_ENGINE_TOO_SMALL;
        items[i].size = static_cast<uint64_t>(size);
        continue;
      }
      if (size < 0) codes[i] = size;
    }
    set_result(*handle, items[i], codes[i]);
    items[i].size = codes[i] > 0 ? static_cast<uint64_t>(codes[i]) : 0;
  }
}

int64_t remove(Handle& handle, const char* key, Clock::time_point deadline) {
  while (true) {
    const int64_t code = mooncake_store_remove(handle.store, key, 1);  // 1 = force, even if the object is leased
    if (code == kNotFound) return 0;
    if (!is_busy(code) || Clock::now() + kRetryDelay / 4 > deadline) return code;
    std::this_thread::sleep_for(kRetryDelay / 4);
  }
}

// Mooncake's pull request 3881 replaced the field with_soft_pin. This template compiles with either header.
template <typename ReplicateConfig>
void enable_soft_pin(ReplicateConfig& config) {
  if constexpr (requires { config.soft_pin_action; }) {
    config.soft_pin_action = 1;  // MOONCAKE_SOFT_PIN_ENABLE, which the older header lacks
  } else {
    config.with_soft_pin = 1;
  }
}

int64_t put_one(Handle& handle, const Item& item, const char* key, Clock::time_point deadline) {
  const char* segment = handle.segment.c_str();
  mooncake_replicate_config_t config{};
  config.replica_num = handle.replicas;
  if (handle.soft_pin && (item.flags & RAGFS_ENGINE_PREFERRED) != 0) enable_soft_pin(config);
  config.preferred_segments = &segment;
  config.preferred_segments_count = handle.segment.empty() ? 0 : 1;
  if (const int64_t removed = remove(handle, key, deadline); removed < 0) return removed;
  while (true) {
    const int64_t code = mooncake_store_put_from(handle.store, key, item.data, item.size, &config);
    // These codes mean that nothing was stored, so a retry cannot apply the put twice.
    if ((code != kNoSpace && !is_busy(code)) || Clock::now() + kRetryDelay > deadline) return code;
    std::this_thread::sleep_for(kRetryDelay);
  }
}

// put_many() and erase_many() stop retrying after 80 % of the timeout, which leaves time to send the reply. They report
// UNAVAILABLE for a code that status_of() maps to MISS, because the engine interface allows MISS only for a get.
void put_many(Handle* handle, Item* items, size_t count, int64_t timeout_ms) {
  last_failure.clear();
  const Clock::time_point deadline = Clock::now() + std::chrono::milliseconds(timeout_ms) * 4 / 5;
  const BatchArguments arguments(items, count);
  for (size_t i = 0; i < count; ++i) {
    set_result(*handle, items[i], put_one(*handle, items[i], arguments.keys[i], deadline));
    if (items[i].status == RAGFS_ENGINE_MISS) items[i].status = RAGFS_ENGINE_UNAVAILABLE;
  }
}

void erase_many(Handle* handle, Item* items, size_t count, int64_t timeout_ms) {
  last_failure.clear();
  const Clock::time_point deadline = Clock::now() + std::chrono::milliseconds(timeout_ms) * 4 / 5;
  const BatchArguments arguments(items, count);
  for (size_t i = 0; i < count; ++i) {
    set_result(*handle, items[i], remove(*handle, arguments.keys[i], deadline));
    if (items[i].status == RAGFS_ENGINE_MISS) items[i].status = RAGFS_ENGINE_UNAVAILABLE;
  }
}

// The master answers normally while the nodes cannot reach each other, so only a transfer shows that.
int32_t read_probe_value(Handle& handle) {
  constexpr int64_t kTransferFailed = -800;
  const std::unique_lock reading(handle.probe_mutex, std::try_to_lock);
  if (reading) {  // otherwise another check is running, and the last result stands
    auto& value = handle.probe_value;
    handle.transfer_failed =
        mooncake_store_get_into(handle.store, kProbeKey, value.data(), value.size()) == kTransferFailed;
  }
  if (!handle.transfer_failed) return RAGFS_ENGINE_OK;
  last_failure = "a storage node cannot be read (TRANSFER_FAIL); check its local_hostname and the metadata server";
  return RAGFS_ENGINE_UNAVAILABLE;
}

// The store is healthy if the master responds, and the probe key can be read or stored again.
// mooncake_store_is_exist() returns 1 if the key exists, 0 if it is absent, and a negative error code otherwise.
int32_t health(Handle* handle, int64_t) {
  last_failure.clear();
  int code = mooncake_store_is_exist(handle->store, kProbeKey);
  if (code == 0) {
    auto& value = handle->probe_value;
    (void)mooncake_store_put_from(handle->store, kProbeKey, value.data(), value.size(), nullptr);
    code = mooncake_store_is_exist(handle->store, kProbeKey);  // another client may have stored it first
  }
  handle->unreachable = code < 0;
  if (code > 0) return read_probe_value(*handle);
  last_failure = code < 0 ? "the master returned error " + std::to_string(code) : "the store has no writable segment";
  return code < 0 ? status_of(code) : static_cast<int32_t>(RAGFS_ENGINE_UNAVAILABLE);
}

void last_error(Handle*, char* out, size_t out_size) { copy_string(last_failure, out, out_size); }

// The two null entries are the optional functions put_if_absent_tx and warning (ragfs_engine_v1.h).
constexpr ragfs_engine_v1 kTable = {RAGFS_ENGINE_V1_VERSION,
                                    sizeof(ragfs_engine_v1),
                                    "mooncake",
                                    "libmooncake_store",
                                    create,
                                    destroy,
                                    abilities,
                                    register_memory,
                                    get_many,
                                    put_many,
                                    erase_many,
                                    nullptr,
                                    health,
                                    last_error,
                                    nullptr};

}  // namespace
}  // namespace ragfs::mooncake

extern "C" __attribute__((visibility("default"))) const ragfs_engine_v1* ragfs_engine_v1_get(void) {
  return &ragfs::mooncake::kTable;
}
