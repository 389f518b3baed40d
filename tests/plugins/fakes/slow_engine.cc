// An engine plug-in whose gets take a while, and which ends the process when it is ended around one of them. A value is
// the number of keys that its call had. Option hang=1: it never ends by itself.
// Erases fail, and each put reconnects to a server with a new incarnation.
#include <atomic>
#include <charconv>
#include <chrono>
#include <cstdlib>
#include <cstring>
#include <memory>
#include <thread>

#include "ragfs/ragfs_engine_v1.h"

struct ragfs_engine_v1_handle {
  std::atomic<int> inside{0};
  std::atomic<int> server{0};
  bool hangs = false;
};

namespace {

using Handle = ragfs_engine_v1_handle;
using Item = ragfs_engine_v1_item;
constexpr auto kGetTakes = std::chrono::milliseconds(500);

int32_t create(const ragfs_engine_v1_option*, size_t count, Handle** out, char*, size_t) {
  *out = std::make_unique<Handle>().release();
  (*out)->hangs = count > 0;
  return RAGFS_ENGINE_OK;
}
void destroy(Handle* handle) {
  if (handle->inside > 0) std::abort();
  while (handle->hangs) std::this_thread::sleep_for(kGetTakes);
  delete handle;
}
void abilities(Handle*, ragfs_engine_v1_abilities* out) {
  out->max_batch_keys = 64;
  out->max_value_bytes = 1 << 20;
}
void get_many(Handle* handle, Item* items, size_t count, int64_t) {
  ++handle->inside;
  std::this_thread::sleep_for(kGetTakes);
  const uint64_t value = count;
  for (size_t i = 0; i < count; ++i) {
    items[i].status = RAGFS_ENGINE_OK;
    items[i].size = sizeof value;
    std::memcpy(items[i].data, &value, sizeof value);
  }
  --handle->inside;
}
void erase_many(Handle*, Item* items, size_t count, int64_t) {
  for (size_t i = 0; i < count; ++i) items[i].status = RAGFS_ENGINE_TIMEOUT;
}
void put_many(Handle* handle, Item* items, size_t count, int64_t) {
  ++handle->server;
  for (size_t i = 0; i < count; ++i) items[i].status = RAGFS_ENGINE_OK;
}
int32_t health(Handle*, int64_t) { return RAGFS_ENGINE_OK; }
void incarnation(Handle* handle, char* out, size_t size) {
  *std::to_chars(out, out + size - 1, handle->server.load()).ptr = '\0';
}
void say_nothing(Handle*, char* out, size_t) { out[0] = '\0'; }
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
                                        incarnation,
                                        say_nothing,
                                        warning};
  return &table;
}
