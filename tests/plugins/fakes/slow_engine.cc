// A fake engine plugin for tests of the host.
//
// Gets are slow and return the size of their batch as the value. Erases fail.
// A get of a key that ends in "suspend" first stops the process with SIGSTOP.
// destroy() aborts if a get is running, and hangs if any option is given.
#include <atomic>
#include <charconv>
#include <chrono>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <memory>
#include <string_view>
#include <thread>

#include "ragfs/ragfs_engine_v1.h"

struct ragfs_engine_v1_handle {
  std::atomic<int> active_calls{0};
  bool hangs = false;
};

namespace {

using Handle = ragfs_engine_v1_handle;
using Item = ragfs_engine_v1_item;
constexpr auto kGetLatency = std::chrono::milliseconds(500);

int32_t create(const ragfs_engine_v1_option*, size_t count, Handle** out, char*, size_t) {
  *out = std::make_unique<Handle>().release();
  (*out)->hangs = count > 0;
  return RAGFS_ENGINE_OK;
}
void destroy(Handle* handle) {
  if (handle->active_calls > 0) std::abort();
  while (handle->hangs) std::this_thread::sleep_for(kGetLatency);
  delete handle;
}
void abilities(Handle*, ragfs_engine_v1_abilities* out) {
  out->max_batch_keys = 64;
  out->max_value_bytes = 1 << 20;
}
void get_many(Handle* handle, Item* items, size_t count, int64_t) {
  ++handle->active_calls;
  if (count > 0 && std::string_view(items[0].key, items[0].key_size).ends_with("suspend")) (void)std::raise(SIGSTOP);
  std::this_thread::sleep_for(kGetLatency);
  const uint64_t value = count;
  for (size_t i = 0; i < count; ++i) {
    items[i].status = RAGFS_ENGINE_OK;
    items[i].size = sizeof value;
    std::memcpy(items[i].data, &value, sizeof value);
  }
  --handle->active_calls;
}
void erase_many(Handle*, Item* items, size_t count, int64_t) {
  for (size_t i = 0; i < count; ++i) items[i].status = RAGFS_ENGINE_TIMEOUT;
}
void put_many(Handle*, Item* items, size_t count, int64_t) {
  for (size_t i = 0; i < count; ++i) items[i].status = RAGFS_ENGINE_OK;
}
int32_t health(Handle*, int64_t) { return RAGFS_ENGINE_OK; }
void last_error(Handle*, char* out, size_t) { out[0] = '\0'; }
int32_t warning(Handle*, uint32_t, char*, size_t) { return 0; }

}  // namespace

extern "C" __attribute__((visibility("default"))) const ragfs_engine_v1* ragfs_engine_v1_get(void) {
  static const ragfs_engine_v1 table = {RAGFS_ENGINE_V1_VERSION,
                                        sizeof(ragfs_engine_v1),
                                        "slow",
                                        "slow 1.0",
                                        create,
                                        destroy,
                                        abilities,
                                        nullptr,
                                        get_many,
                                        put_many,
                                        erase_many,
                                        nullptr,
                                        health,
                                        last_error,
                                        warning};
  return &table;
}
