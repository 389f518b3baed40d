// `openviking_cache_provider_v1`: the C interface through which OpenViking 0.5.2 and later loads a cache provider.
//
// OpenViking defines the layout; the names are local. The operations are those of Redis. Inputs are borrowed for the
// duration of the call. Each output buffer and array is allocated separately with the host's alloc(), with its exact
// size and alignment; an empty one is {nullptr, 0}. After a failure, only `error` is set.
// Here, the "host" is the code that loads the library (OpenViking or ProviderLibrary), not an engine's host process.
// Thread-safety: the host calls from many threads. create() is the first call and close() the last.
#pragma once

#include <cstddef>
#include <cstdint>

namespace ragfs::openviking {

inline constexpr uint32_t kAbiVersion = 1;

enum Status : int32_t {
  kOk = 0,
  kTimeout = 2,
  kUnavailable = 3,
  kAuthentication = 4,
  kPermissionDenied = 5,
  kInvalidArgument = 6,
  kInvalidData = 7,
  kCrossSlot = 8,
  kReadOnly = 9,
  kUnsupported = 10,
  kInternal = 11,
};

struct Slice {
  const uint8_t* data;
  size_t size;
};
struct Buffer {
  uint8_t* data;
  size_t size;
};
struct OptionalBuffer {
  Buffer value;
  uint8_t present;
};
template <typename Item>
struct Array {
  Item* items;
  size_t size;
};
struct KeyValue {
  Slice key;
  Slice value;
};
struct SetOptions {
  int64_t expiration_ms;  // -1 = never
  uint32_t condition;     // 0 none, 1 only when absent, 2 only when present
  uint8_t keep_ttl;
};
enum ScriptKind : uint32_t { kScriptNull, kScriptInteger, kScriptBytes, kScriptArray, kScriptBoolean };
// The result of a Lua script. The fields that `kind` does not use are zero.
struct ScriptValue {
  Buffer bytes;
  ScriptValue* items;
  size_t item_count;
  int64_t integer;
  ScriptKind kind;
  uint8_t boolean;
};

struct Host {
  uint32_t abi_version;
  size_t struct_size;
  uint8_t* (*alloc)(size_t size, size_t alignment);  // returns nullptr on failure
  void (*dealloc)(uint8_t* data, size_t size, size_t alignment);
};

using Push = int32_t (*)(void*, Slice key, const Slice* values, size_t count, uint64_t* length, Buffer* error);
using Pop = int32_t (*)(void*, Slice key, uint8_t has_count, uint64_t count, Array<Buffer>* out, Buffer* error);
using Count = int32_t (*)(void*, Slice key, uint64_t* count, Buffer* error);

struct ProviderApi {
  uint32_t abi_version;
  size_t struct_size;
  int32_t (*create)(const Host*, Slice parameters_json, void** provider, Buffer* error);
  int32_t (*ping)(void*, Buffer* error);
  int32_t (*close)(void*, Buffer* error);
  int32_t (*get)(void*, Slice key, OptionalBuffer* out, Buffer* error);
  // Sets `not_met` to 1 if SetOptions::condition prevented the write, otherwise to 0.
  int32_t (*set)(void*, Slice key, Slice value, SetOptions, uint8_t* not_met, Buffer* error);
  int32_t (*del)(void*, const Slice* keys, size_t count, uint64_t* removed, Buffer* error);
  int32_t (*mget)(void*, const Slice* keys, size_t count, Array<OptionalBuffer>* out, Buffer* error);
  int32_t (*mset)(void*, const KeyValue* entries, size_t count, Buffer* error);
  int32_t (*incrby)(void*, Slice key, int64_t delta, int64_t* value, Buffer* error);
  int32_t (*sismember)(void*, Slice key, Slice member, uint8_t* present, Buffer* error);
  int32_t (*smembers)(void*, Slice key, Array<Buffer>* out, Buffer* error);
  Count scard;
  Push lpush;
  Push rpush;
  Pop lpop;
  Pop rpop;
  Count llen;
  int32_t (*lrange)(void*, Slice key, int64_t first, int64_t last, Array<Buffer>* out, Buffer* error);
  int32_t (*lindex)(void*, Slice key, int64_t index, OptionalBuffer* out, Buffer* error);
  int32_t (*lset)(void*, Slice key, int64_t index, Slice value, Buffer* error);
  int32_t (*ltrim)(void*, Slice key, int64_t first, int64_t last, Buffer* error);
  int32_t (*lrem)(void*, Slice key, int64_t count, Slice value, uint64_t* removed, Buffer* error);
  int32_t (*linsert)(void*, Slice key, uint32_t after, Slice pivot, Slice value, int64_t* length, Buffer* error);
  int32_t (*lmove)(void*, Slice source, Slice target, uint32_t from_right, uint32_t to_right, OptionalBuffer* out,
                   Buffer* error);
  // Runs the Lua script `source`. The library may cache it under `id`.
  int32_t (*execute_script)(void*, Slice id, Slice source, const Slice* keys, size_t key_count, const Slice* arguments,
                            size_t argument_count, ScriptValue* out, Buffer* error);
  // Slots for functions of later OpenViking versions. nullptr means that a function is not supported.
  void* reserved[14];
};

}  // namespace ragfs::openviking
