// A stand-in for libmooncake_store. It implements the C API by forwarding to mooncake_host.py and a real store.
//
// RAGFS_TEST_MOONCAKE_HOST holds the host's command line, one argument per line. Error codes are Mooncake's.
#include <cstdlib>
#include <cstring>
#include <memory>
#include <string>
#include <vector>

#include "ragfs/providers/plugin/host_channel.h"
#include "ragfs/ragfs_engine_v1.h"
#include "tests/plugins/mooncake_library/store_c.h"

namespace {

namespace engine = ragfs::engine;
using engine::ChannelItem;
using engine::Op;
using ragfs::Deadline;

constexpr int kInternal = -500;

struct Store {
  engine::EngineStats stats;
  std::unique_ptr<engine::HostChannel> channel;

  int64_t code_of(const ChannelItem& item) const {
    if (item.status == RAGFS_ENGINE_OK) return static_cast<int64_t>(item.size);
    return item.engine_code != 0 ? item.engine_code : kInternal;
  }
  int64_t call(Op op, ChannelItem item) {
    const auto done = channel->call(op, {&item, 1}, Deadline::in_ms(10'000));
    return done ? code_of(item) : -900;
  }
};

Store& as_store(mooncake_store_t store) { return *static_cast<Store*>(store); }

std::vector<std::string> split_lines(const char* text) {
  std::vector<std::string> out(1);
  for (; text != nullptr && *text != '\0'; ++text) {
    if (*text == '\n') {
      out.emplace_back();
    } else {
      out.back().push_back(*text);
    }
  }
  return out;
}

}  // namespace

extern "C" {

mooncake_store_t mooncake_store_create() { return std::make_unique<Store>().release(); }

void mooncake_store_destroy(mooncake_store_t store) {
  const std::unique_ptr<Store> owned(&as_store(store));
  if (owned->channel != nullptr) (void)owned->channel->close(Deadline::in_ms(3'000));
}

int mooncake_store_setup(mooncake_store_t store, const char* local_hostname, const char* metadata_server,
                         uint64_t global_segment_size, uint64_t local_buffer_size, const char* protocol,
                         const char* device_name, const char* master_server_addr) {
  engine::EngineConfig config;
  config.command = split_lines(std::getenv("RAGFS_TEST_MOONCAKE_HOST"));
  config.options = {std::string("local_hostname=") + local_hostname,
                    std::string("metadata_server=") + metadata_server,
                    std::string("master=") + master_server_addr,
                    std::string("protocol=") + protocol,
                    std::string("device=") + device_name,
                    "segment_bytes=" + std::to_string(global_segment_size),
                    "buffer_bytes=" + std::to_string(local_buffer_size)};
  config.connect_timeout_ms = 20'000;
  as_store(store).channel = std::make_unique<engine::HostChannel>(config, as_store(store).stats);
  const auto started = as_store(store).channel->wait_for_start(Deadline::in_ms(20'000));
  return started && as_store(store).channel->health(Deadline::in_ms(5'000)) ? 0 : -1;
}

int mooncake_store_put_from(mooncake_store_t store, const char* key, void* buffer, size_t size,
                            const mooncake_replicate_config_t* config) {
  ChannelItem item{.key = key, .parts = {std::string_view(static_cast<const char*>(buffer), size)}};
  item.preferred = config != nullptr && config->with_soft_pin != 0;
  const int64_t code = as_store(store).call(Op::put, item);
  return code < 0 ? static_cast<int>(code) : 0;
}

int64_t mooncake_store_get_into(mooncake_store_t store, const char* key, void* buffer, size_t size) {
  int64_t code = kInternal;
  (void)mooncake_store_batch_get_into(store, &key, &buffer, &size, 1, &code);
  return code;
}

int mooncake_store_batch_get_into(mooncake_store_t store, const char** keys, void** buffers, const size_t* sizes,
                                  size_t count, int64_t* results_out) {
  std::vector<ChannelItem> items(count);
  for (size_t i = 0; i < count; ++i) {
    items[i].key = keys[i];
    items[i].capacity = sizes[i];
  }
  if (!as_store(store).channel->call(Op::get, items, Deadline::in_ms(10'000))) return -900;
  for (size_t i = 0; i < count; ++i) {
    results_out[i] = as_store(store).code_of(items[i]);
    // An arena block may be larger than the caller's buffer.
    if (results_out[i] > static_cast<int64_t>(sizes[i])) {
      results_out[i] = -600;
    } else if (results_out[i] > 0) {
      std::memcpy(buffers[i], items[i].value.data(), items[i].value.size());
    }
  }
  return 0;
}

int64_t mooncake_store_get_size(mooncake_store_t store, const char* key) {
  std::vector<ChannelItem> items(1);
  items[0].key = key;
  items[0].capacity = 1;
  if (!as_store(store).channel->call(Op::get, items, Deadline::in_ms(10'000))) return -900;
  return items[0].status == RAGFS_ENGINE_TOO_SMALL ? static_cast<int64_t>(items[0].size)
                                                   : as_store(store).code_of(items[0]);
}

int mooncake_store_is_exist(mooncake_store_t store, const char* key) {
  const int64_t size = mooncake_store_get_size(store, key);
  if (size == -704) return 0;
  return size > 0 ? 1 : static_cast<int>(size);
}

int mooncake_store_remove(mooncake_store_t store, const char* key, int) {
  const int64_t code = as_store(store).call(Op::erase, {.key = key});
  return code < 0 ? static_cast<int>(code) : 0;
}

int mooncake_store_register_buffer(mooncake_store_t, void*, size_t) { return 0; }
int mooncake_store_unregister_buffer(mooncake_store_t, void*) { return 0; }

}  // extern "C"
