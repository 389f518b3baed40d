// The part of libmooncake_store's C API that the plugin uses, so that tests can build it without that library.
//
// The signatures follow Mooncake's documentation; library.cc implements them.
// Thread safety: all functions except create and destroy may be called from any thread.
#pragma once

#include <stddef.h>
#include <stdint.h>

extern "C" {

using mooncake_store_t = void*;

struct mooncake_replicate_config {
  size_t replica_num;
  int with_soft_pin;
  const char** preferred_segments;
  size_t preferred_segments_count;
};
using mooncake_replicate_config_t = mooncake_replicate_config;

mooncake_store_t mooncake_store_create();
void mooncake_store_destroy(mooncake_store_t store);
int mooncake_store_setup(mooncake_store_t store, const char* local_hostname, const char* metadata_server,
                         uint64_t global_segment_size, uint64_t local_buffer_size, const char* protocol,
                         const char* device_name, const char* master_server_addr);
int mooncake_store_put_from(mooncake_store_t store, const char* key, void* buffer, size_t size,
                            const mooncake_replicate_config_t* config);
int64_t mooncake_store_get_into(mooncake_store_t store, const char* key, void* buffer, size_t size);
int mooncake_store_batch_get_into(mooncake_store_t store, const char** keys, void** buffers, const size_t* sizes,
                                  size_t count, int64_t* results_out);
int mooncake_store_is_exist(mooncake_store_t store, const char* key);
int64_t mooncake_store_get_size(mooncake_store_t store, const char* key);
int mooncake_store_remove(mooncake_store_t store, const char* key, int force);
int mooncake_store_register_buffer(mooncake_store_t store, void* buffer, size_t size);
int mooncake_store_unregister_buffer(mooncake_store_t store, void* buffer);
}
