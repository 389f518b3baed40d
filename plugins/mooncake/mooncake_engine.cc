// The engine plug-in for a Mooncake Store over the C interface of a libmooncake_store of the user's own build.
//
// The interface has no call that overwrites: a put removes the key first. Nothing is stored under a key for a moment
// then, and two puts of one key at once can leave either. mooncake_host.py is the same over the client of the wheel.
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
#include "plugins/mooncake/status.h"
#include "plugins/support/options.h"

struct ragfs_engine_v1_handle {
  mooncake_store_t store = nullptr;
  size_t replicas = 1;
  std::string segment;
  bool pins = false;
  bool may_resurrect = false;
  void* registered = nullptr;
  std::atomic<bool> lost{true};     // the master may be another one, which has forgotten everything
  std::atomic<bool> silent{false};  // since its last answer; asking it for more would take seconds
  std::mutex mutex;                 // of `life`
  std::string life;

  ~ragfs_engine_v1_handle() {
    if (registered != nullptr) (void)mooncake_store_unregister_buffer(store, registered);
    if (store != nullptr) mooncake_store_destroy(store);
  }
};

namespace ragfs::mooncake {
namespace {

using engine_plugin::Options;
using engine_plugin::say;
using Handle = ragfs_engine_v1_handle;
using Item = ragfs_engine_v1_item;
using Clock = std::chrono::steady_clock;

constexpr uint32_t kMaxAtOnce = 256;
constexpr uint64_t kMaxValueBytes = 64ULL << 20;
constexpr auto kRetry = std::chrono::milliseconds(20);  // what the store needs to evict something
constexpr const char* kLifeKey = "ragfs:life";

thread_local std::string last_failure;

bool is_busy(int64_t code) { return code == -703 || code == -706 || code == -708 || code == -714; }

void answer(Handle& handle, Item& item, int64_t code) {
  handle.silent = code == -900 || code == -901;
  if (handle.silent) handle.lost = true;
  item.status = status_of(code);
  item.engine_code = static_cast<int32_t>(std::min<int64_t>(code, 0));
  if (item.status > RAGFS_ENGINE_TOO_SMALL) last_failure = "the store answers " + std::to_string(code);
}

int32_t create(const ragfs_engine_v1_option* given, size_t count, Handle** out, char* error, size_t error_size) {
  *out = nullptr;
  Options options(given, count);
  auto handle = std::make_unique<Handle>();
  const std::string host = options.text("local_hostname", "127.0.0.1");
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
  if (pin == "hard") options.complain("pin: hard is not offered by the library's C interface; take soft or none");
  handle->pins = pin == "soft";
  handle->may_resurrect = options.flag("may_resurrect");
  if (!options.text("ssd_dir").empty()) {
    options.complain("ssd_dir: is not offered by the library's C interface; take client: wheel");
  }
  std::string problem = options.problem();
  if (problem.empty()) problem = device_problem(protocol, device);
  if (!problem.empty()) {
    say(problem, error, error_size);
    return RAGFS_ENGINE_INVALID_ARGUMENT;
  }
  // The client's own waits are far longer than a cache may take.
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
    say("the master at " + master + " cannot be reached (setup: " + std::to_string(code) + ")", error, error_size);
    return RAGFS_ENGINE_UNAVAILABLE;
  }
  *out = handle.release();
  return RAGFS_ENGINE_OK;
}

void destroy(Handle* handle) { delete handle; }

void abilities(Handle* handle, ragfs_engine_v1_abilities* out) {
  ragfs_engine_v1_abilities can{};
  can.struct_size = out->struct_size;
  can.may_resurrect = handle->may_resurrect ? 1 : 0;
  can.outlives_process = 1;
  can.max_batch_keys = kMaxAtOnce;
  can.max_value_bytes = kMaxValueBytes;
  std::memcpy(out, &can, std::min<size_t>(out->struct_size, sizeof can));
}

int32_t register_memory(Handle* handle, void* memory, size_t size) {
  const int code = mooncake_store_register_buffer(handle->store, memory, size);
  if (code == 0) handle->registered = memory;
  return status_of(code);
}

// Keys with the 0 that the library wants, and the arrays that its batches take.
struct Arrays {
  Arrays(const Item* items, size_t count) {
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
  Arrays arrays(items, count);
  for (size_t i = 0; i < count; ++i) arrays.sizes.push_back(items[i].capacity);
  std::vector<int64_t> codes(count, -500);
  // Of a key that is named twice the store fills one place and answers for all.
  const bool repeated = std::set<std::string_view>(arrays.texts.begin(), arrays.texts.end()).size() < count;
  if (count == 1 || repeated) {
    for (size_t i = 0; i < count; ++i) {
      codes[i] = mooncake_store_get_into(handle->store, arrays.keys[i], items[i].data, items[i].capacity);
    }
  } else if (const int all = mooncake_store_batch_get_into(handle->store, arrays.keys.data(), arrays.buffers.data(),
                                                           arrays.sizes.data(), count, codes.data());
             all != 0) {
    std::fill(codes.begin(), codes.end(), all);
  }
  for (size_t i = 0; i < count; ++i) {
    if (codes[i] == kBadParameters) {  // too little room, mostly
      const int64_t size = mooncake_store_get_size(handle->store, arrays.keys[i]);
      if (size > static_cast<int64_t>(items[i].capacity)) {
        items[i].status = RAGFS_ENGINE_TOO_SMALL;
        items[i].size = static_cast<uint64_t>(size);
        continue;
      }
      if (size < 0) codes[i] = size;
    }
    answer(*handle, items[i], codes[i]);
    items[i].size = codes[i] > 0 ? static_cast<uint64_t>(codes[i]) : 0;
  }
}

// Removes a key; asks again while the store is busy with it.
int64_t remove(Handle& handle, const char* key, Clock::time_point until) {
  while (true) {
    const int64_t code = mooncake_store_remove(handle.store, key, 1);
    if (code == kNotFound) return 0;
    if (!is_busy(code) || Clock::now() + kRetry / 4 > until) return code;
    std::this_thread::sleep_for(kRetry / 4);
  }
}

int64_t put_one(Handle& handle, const Item& item, const char* key, Clock::time_point until) {
  const char* segment = handle.segment.c_str();
  mooncake_replicate_config_t config{};
  config.replica_num = handle.replicas;
  config.with_soft_pin = handle.pins && (item.flags & RAGFS_ENGINE_PREFERRED) != 0 ? 1 : 0;
  config.preferred_segments = &segment;
  config.preferred_segments_count = handle.segment.empty() ? 0 : 1;
  if (const int64_t removed = remove(handle, key, until); removed < 0) return removed;
  while (true) {
    const int64_t code = mooncake_store_put_from(handle.store, key, item.data, item.size, &config);
    // Refused, so that nothing was stored and once more is no second put.
    if ((code != kNoSpace && !is_busy(code)) || Clock::now() + kRetry > until) return code;
    std::this_thread::sleep_for(kRetry);
  }
}

void put_many(Handle* handle, Item* items, size_t count, int64_t timeout_ms) {
  last_failure.clear();
  const Clock::time_point until = Clock::now() + std::chrono::milliseconds(timeout_ms) * 4 / 5;
  const Arrays arrays(items, count);
  for (size_t i = 0; i < count; ++i) {
    answer(*handle, items[i], put_one(*handle, items[i], arrays.keys[i], until));
    if (items[i].status == RAGFS_ENGINE_MISS) items[i].status = RAGFS_ENGINE_UNAVAILABLE;
  }
}

void erase_many(Handle* handle, Item* items, size_t count, int64_t timeout_ms) {
  last_failure.clear();
  const Clock::time_point until = Clock::now() + std::chrono::milliseconds(timeout_ms) * 4 / 5;
  const Arrays arrays(items, count);
  for (size_t i = 0; i < count; ++i) {
    answer(*handle, items[i], remove(*handle, arrays.keys[i], until));
    if (items[i].status == RAGFS_ENGINE_MISS) items[i].status = RAGFS_ENGINE_UNAVAILABLE;
  }
}

// A text in the store itself, which goes when its objects do.
std::string life_of(Handle& handle) {
  if (handle.silent || !handle.lost.exchange(false)) {
    const std::lock_guard lock(handle.mutex);
    return handle.life;
  }
  std::array<char, 64> text{};
  int64_t got = mooncake_store_get_into(handle.store, kLifeKey, text.data(), text.size());
  if (got == kNotFound) {
    const std::string made = std::to_string(std::chrono::system_clock::now().time_since_epoch().count());
    std::copy(made.begin(), made.end(), text.begin());
    // A put keeps what another client has put there meanwhile, which is read then.
    (void)mooncake_store_put_from(handle.store, kLifeKey, text.data(), made.size(), nullptr);
    got = mooncake_store_get_into(handle.store, kLifeKey, text.data(), text.size());
  }
  const std::lock_guard lock(handle.mutex);
  if (got > 0) {
    handle.life.assign(text.data(), static_cast<size_t>(got));
  } else {
    handle.lost = true;
  }
  return handle.life;
}

int32_t health(Handle* handle, int64_t) {
  last_failure.clear();
  const int code = mooncake_store_is_exist(handle->store, kLifeKey);
  handle->silent = code < 0;
  if (code <= 0) handle->lost = true;
  if (code >= 0 && !life_of(*handle).empty() && !handle->lost) return RAGFS_ENGINE_OK;
  last_failure = code < 0 ? "the master answers " + std::to_string(code) : "no segment takes a value";
  return code < 0 ? status_of(code) : static_cast<int32_t>(RAGFS_ENGINE_UNAVAILABLE);
}

void incarnation(Handle* handle, char* out, size_t out_size) { say(life_of(*handle), out, out_size); }
void last_error(Handle*, char* out, size_t out_size) { say(last_failure, out, out_size); }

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
                                    incarnation,
                                    last_error,
                                    nullptr};

}  // namespace
}  // namespace ragfs::mooncake

extern "C" __attribute__((visibility("default"))) const ragfs_engine_v1* ragfs_engine_v1_get(void) {
  return &ragfs::mooncake::kTable;
}
