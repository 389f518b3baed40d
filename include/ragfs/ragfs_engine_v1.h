// ragfs_engine_v1: the C interface between RAGFS and the client SDK of a key-value engine (docs/guides/engines.md).
//
// A plugin is a shared library that exports one function, ragfs_engine_v1_get(), which returns a constant table. RAGFS
// loads the plugin in a separate process, `ragfs-engine-host PLUGIN.so` (isolation: process), or in its own process
// (isolation: in_process). It uses RTLD_NOW | RTLD_LOCAL | RTLD_DEEPBIND and never unloads the plugin. plugins/example
// is a complete plugin.
//
// Thread safety: create() is called first. destroy() is called once, when no other call is running. All other functions
// are called concurrently, even for the same key. They may block, but should return within `timeout_ms`, because a hung
// call occupies a worker thread. Exceptions must not escape.
// Ownership: the caller owns all memory that it passes, and the plugin must not keep pointers after the call. Only the
// region given to register_memory() stays valid until destroy(). Text is UTF-8. Keys are not NUL-terminated.
// Semantics: a put overwrites. It reports RAGFS_ENGINE_OK only after the engine has confirmed it; a later get then
// returns the new value or a miss. Erasing an absent key succeeds. A failure is never reported as RAGFS_ENGINE_MISS.
// After a restart or failover of the engine, an older value may reappear; RAGFS validates every value that it reads.
// Limits: a key has 1 to 255 characters of [A-Za-z0-9:_-]. A value has 16 to `max_value_bytes` bytes. A call has at
// most `max_batch_keys` items. The keys of a put or an erase are distinct; the keys of a get may repeat.
#pragma once

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

#define RAGFS_ENGINE_V1_VERSION 1u

/* The result for one item. The numbers are part of the ABI and of the wire format. */
typedef enum ragfs_engine_v1_status {
  RAGFS_ENGINE_OK = 0,
  RAGFS_ENGINE_MISS = 1,             /* get: the key is absent */
  RAGFS_ENGINE_TOO_SMALL = 2,        /* get: the value exceeds `capacity`; `size` is its length */
  RAGFS_ENGINE_UNAVAILABLE = 3,      /* the engine cannot be reached, or is starting */
  RAGFS_ENGINE_TIMEOUT = 4,          /* no reply in time; a put may still take effect */
  RAGFS_ENGINE_INVALID_ARGUMENT = 5, /* the engine rejects this key or value; a retry cannot help */
  RAGFS_ENGINE_INVALID_DATA = 6,     /* the stored value is corrupt */
  RAGFS_ENGINE_TOO_LARGE = 7,
  RAGFS_ENGINE_FULL = 8, /* no space, and nothing could be evicted in time */
  RAGFS_ENGINE_NOT_SUPPORTED = 9,
  RAGFS_ENGINE_EXISTS = 10, /* put_if_absent_tx: one of the keys exists; nothing was stored */
  RAGFS_ENGINE_INTERNAL = 11
} ragfs_engine_v1_status;

/* One key of a call. The plugin sets `status`, `engine_code` and, for a get, `size`. */
typedef struct ragfs_engine_v1_item {
  const char* key;
  uint32_t key_size;
  int32_t status;      /* a ragfs_engine_v1_status; undefined before the call */
  void* data;          /* get: output buffer; put: the value, read-only; erase: NULL */
  uint64_t capacity;   /* get: size of the buffer in bytes; put and erase: 0 */
  uint64_t size;       /* length of the value in bytes; a get sets it even if the value does not fit */
  int64_t ttl_ms;      /* put: time to live; 0 = no expiry */
  int32_t engine_code; /* the SDK's error code, for messages; 0 = none */
  uint32_t flags;      /* put: RAGFS_ENGINE_PREFERRED */
} ragfs_engine_v1_item;

#define RAGFS_ENGINE_PREFERRED 1u /* hint: evict this value last */

/* One configuration setting, as NUL-terminated strings. create() must reject unknown names. */
typedef struct ragfs_engine_v1_option {
  const char* name;
  const char* value;
} ragfs_engine_v1_option;

/* The features and limits of the engine in its current configuration. */
typedef struct ragfs_engine_v1_abilities {
  uint32_t struct_size;      /* set by the caller; the plugin must not write beyond it */
  uint32_t native_ttl;       /* 1: the engine enforces ttl_ms */
  uint32_t atomic_put;       /* maximum items in put_if_absent_tx; 0 = not supported */
  uint32_t whole_values;     /* 1: a get during a put returns the old or the new value; 0: possibly a mixture */
  uint32_t outlives_process; /* 1: values survive destroy() and create() */
  uint32_t max_batch_keys;   /* maximum items in one call; at least 1 */
  uint64_t max_value_bytes;
} ragfs_engine_v1_abilities;

typedef struct ragfs_engine_v1_handle ragfs_engine_v1_handle; /* opaque; defined by the plugin */

typedef struct ragfs_engine_v1 {
  uint32_t version;     /* RAGFS_ENGINE_V1_VERSION */
  uint32_t struct_size; /* sizeof(ragfs_engine_v1); a larger table is compatible */
  const char* name;     /* such as "example" */
  const char* engine;   /* name and version of the SDK that the plugin was built with */

  /* Connects to the engine and stores a new handle in *out. On failure, sets *out to NULL and writes a message of at
   * most `error_size` bytes, including the NUL, to `error`. Returns INVALID_ARGUMENT for invalid options, which is
   * permanent. After UNAVAILABLE or TIMEOUT, RAGFS retries with a backoff. */
  int32_t (*create)(const ragfs_engine_v1_option* options, size_t count, ragfs_engine_v1_handle** out, char* error,
                    size_t error_size);
  /* Disconnects and frees the handle. If it hangs, RAGFS abandons the calling thread at a deadline, and a host
   * process exits. */
  void (*destroy)(ragfs_engine_v1_handle* handle);
  void (*abilities)(ragfs_engine_v1_handle* handle, ragfs_engine_v1_abilities* out);
  /* Announces the region that contains the `data` of all later items. NULL if the engine needs no registration. */
  int32_t (*register_memory)(ragfs_engine_v1_handle* handle, void* memory, size_t size);

  /* Each sets the result fields of every item. A single-key operation is a batch of one. */
  void (*get_many)(ragfs_engine_v1_handle* handle, ragfs_engine_v1_item* items, size_t count, int64_t timeout_ms);
  void (*put_many)(ragfs_engine_v1_handle* handle, ragfs_engine_v1_item* items, size_t count, int64_t timeout_ms);
  void (*erase_many)(ragfs_engine_v1_handle* handle, ragfs_engine_v1_item* items, size_t count, int64_t timeout_ms);
  /* Stores all items or none, and returns one status: EXISTS if any key exists. NULL if `atomic_put` is 0. */
  int32_t (*put_if_absent_tx)(ragfs_engine_v1_handle* handle, ragfs_engine_v1_item* items, size_t count,
                              int64_t timeout_ms);

  /* Sends a request to the engine and returns its status within timeout_ms. */
  int32_t (*health)(ragfs_engine_v1_handle* handle, int64_t timeout_ms);
  /* Writes a NUL-terminated description of the calling thread's last failure, or "" if there is none. */
  void (*last_error)(ragfs_engine_v1_handle* handle, char* out, size_t out_size);
  /* Writes configuration warning `number` (from 0), NUL-terminated. Returns 0 if there is no such warning. */
  int32_t (*warning)(ragfs_engine_v1_handle* handle, uint32_t number, char* out, size_t out_size);
} ragfs_engine_v1;

/* The only symbol that a plugin exports. */
#define RAGFS_ENGINE_V1_SYMBOL "ragfs_engine_v1_get"
typedef const ragfs_engine_v1* (*ragfs_engine_v1_get_function)(void);
const ragfs_engine_v1* ragfs_engine_v1_get(void);

#ifdef __cplusplus
}
#endif
