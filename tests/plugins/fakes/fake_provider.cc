// A library with OpenViking's provider interface, for the tests of the loader in ragfs/clients/dynamic.
//
// Its only parameter, "redis", is the URL of the server that stores the values and runs the scripts. Without it, all
// commands are unsupported. Only the functions that RAGFS calls exist.
#include <algorithm>
#include <nlohmann/json.hpp>

#include "ragfs/clients/dynamic/provider_api.h"
#include "ragfs/clients/redis/redis_client.h"

namespace ragfs::openviking {
namespace {

using redis::RespType;
using redis::RespValue;

constexpr int64_t kTimeoutMs = 20'000;  // long, so that only the loader can end a hung call in time

struct Provider {
  template <typename T>
  T* allocate(size_t count) const {
    return count == 0 ? nullptr : reinterpret_cast<T*>(host.alloc(count * sizeof(T), alignof(T)));
  }
  Buffer copy(std::string_view text) const {
    const Buffer buffer{allocate<uint8_t>(text.size()), text.size()};
    std::ranges::copy(text, reinterpret_cast<char*>(buffer.data));
    return buffer;
  }
  OptionalBuffer optional(const RespValue& reply) const { return {copy(reply.text.view()), !reply.is_null()}; }
  ScriptValue script_value(const RespValue& reply) const {
    ScriptValue value{copy(reply.text.view()),
                      allocate<ScriptValue>(reply.items.size()),
                      reply.items.size(),
                      reply.integer,
                      kScriptBytes,
                      0};
    for (size_t i = 0; i < value.item_count; ++i) value.items[i] = script_value(reply.items[i]);
    if (reply.is_null()) value.kind = kScriptNull;
    if (reply.is_array()) value.kind = kScriptArray;
    if (reply.type == RespType::integer) value.kind = kScriptInteger;
    return value;
  }

  Host host;
  std::unique_ptr<redis::RedisClient> client;
};

std::string_view text_of(Slice slice) { return {reinterpret_cast<const char*>(slice.data), slice.size}; }

redis::Words append(redis::Words words, const Slice* slices, size_t count) {
  for (const Slice slice : std::span(slices, count)) words.push_back(text_of(slice));
  return words;
}

// Runs a command, and passes the provider and a successful reply to `on_reply`.
int32_t run(void* handle, const redis::Words& words, Buffer* error, const auto& on_reply) {
  const Provider& self = *static_cast<Provider*>(handle);
  if (self.client == nullptr) return kUnsupported;
  const Result<RespValue> reply = self.client->call(words, redis::Repeat::no, Deadline::in_ms(kTimeoutMs));
  if (!reply) {
    *error = self.copy(reply.error().message);
    return kUnavailable;
  }
  on_reply(self, *reply);
  return kOk;
}

int32_t create(const Host* host, Slice parameters_json, void** handle, Buffer* error) {
  auto self = std::make_unique<Provider>(*host, nullptr);
  const auto parameters = nlohmann::json::parse(text_of(parameters_json));
  for (const auto& parameter : parameters.items()) {
    if (parameter.key() != "redis") {
      *error = self->copy(parameter.key() + ": unknown key");
      return kInvalidArgument;
    }
    redis::RedisConfig config;
    config.endpoints = {redis::Endpoint::parse(parameter.value().get<std::string>()).value()};
    self->client = redis::RedisClient::create(config).value();
  }
  *handle = self.release();
  return kOk;
}

int32_t ping(void* handle, Buffer* error) {
  return run(handle, {"PING", "fake"}, error, [](auto&, auto&) {});
}

int32_t close(void* handle, Buffer* /*error*/) {
  delete static_cast<Provider*>(handle);
  return kOk;
}

int32_t get(void* handle, Slice key, OptionalBuffer* out, Buffer* error) {
  return run(handle, {"GET", text_of(key)}, error, [&](auto& self, auto& reply) { *out = self.optional(reply); });
}

int32_t set(void* handle, Slice key, Slice value, SetOptions /*options*/, uint8_t* not_met, Buffer* error) {
  return run(handle, {"SET", text_of(key), text_of(value)}, error, [&](auto&, auto&) { *not_met = 0; });
}

int32_t del(void* handle, const Slice* keys, size_t count, uint64_t* removed, Buffer* error) {
  return run(handle, append({"DEL"}, keys, count), error,
             [&](auto&, auto& reply) { *removed = static_cast<uint64_t>(reply.integer); });
}

int32_t mget(void* handle, const Slice* keys, size_t count, Array<OptionalBuffer>* out, Buffer* error) {
  return run(handle, append({"MGET"}, keys, count), error, [&](const Provider& self, const RespValue& reply) {
    *out = {self.allocate<OptionalBuffer>(count), count};
    for (size_t i = 0; i < count; ++i) out->items[i] = self.optional(reply.items[i]);
  });
}

int32_t execute_script(void* handle, Slice /*id*/, Slice source, const Slice* keys, size_t key_count,
                       const Slice* arguments, size_t argument_count, ScriptValue* out, Buffer* error) {
  const std::string count = std::to_string(key_count);
  return run(handle, append(append({"EVAL", text_of(source), count}, keys, key_count), arguments, argument_count),
             error, [&](auto& self, auto& reply) { *out = self.script_value(reply); });
}

constexpr ProviderApi kApi = {.abi_version = kAbiVersion,
                              .struct_size = sizeof(ProviderApi),
                              .create = create,
                              .ping = ping,
                              .close = close,
                              .get = get,
                              .set = set,
                              .del = del,
                              .mget = mget,
                              .execute_script = execute_script};

}  // namespace

extern "C" [[gnu::visibility("default")]] const ProviderApi* openviking_cache_provider_v1() { return &kApi; }

}  // namespace ragfs::openviking
