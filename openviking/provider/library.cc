// libragfs_openviking.so: exposes the RAGFS cache providers through OpenViking's provider interface (provider_api.h).
//
// Each function in kApi converts its C arguments, calls a Commands object (commands.h) and copies the result into
// memory that OpenViking allocates (HostMemory).
#include <fmt/format.h>

#include <atomic>
#include <exception>
#include <string>
#include <vector>

#include "openviking/provider/host_memory.h"
#include "openviking/provider/open_commands.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/clients/dynamic/provider_api.h"

namespace ragfs::openviking {
namespace {

// The handle that OpenViking (the host) holds. A child of fork() opens its own Commands. It leaks the inherited one,
// whose threads do not exist in the child and whose connections and files the parent still uses.
class Provider {
 public:
  Provider(const HostMemory& host_memory, std::string_view parameters, std::unique_ptr<Commands> commands)
      : memory(host_memory),
        parameters_(parameters),
        commands_(commands.release()),
        fork_guard_([this] { commands_ = nullptr; }) {}
  ~Provider() { const std::unique_ptr<Commands> owned(commands_.exchange(nullptr)); }

  // Calls `call` with this process's commands. Errors: those of `call` and of open_commands().
  template <typename Function>
  std::invoke_result_t<Function, Commands&> with_commands(const Function& call) {
    Commands* commands = commands_.load();
    if (commands == nullptr) {
      auto opened = open_commands(parameters_, /*in_child=*/true);
      if (!opened) return std::unexpected(std::move(opened.error()));
      // If another thread was first, its commands are used.
      if (commands_.compare_exchange_strong(commands, opened->get())) commands = opened->release();
    }
    return call(*commands);
  }
  Result<void> close() {
    Commands* const commands = commands_.load();
    return commands == nullptr ? Result<void>() : commands->close();
  }

  const HostMemory memory;

 private:
  const std::string parameters_;
  std::atomic<Commands*> commands_;  // owned; nullptr in a child until its first call
  const ForkGuard fork_guard_;
};

int32_t status_of(ErrorCode code) {
  switch (code) {
    case ErrorCode::timeout: return kTimeout;
    case ErrorCode::unavailable:
    case ErrorCode::full: return kUnavailable;
    case ErrorCode::permission_denied: return kPermissionDenied;
    case ErrorCode::config:
    case ErrorCode::invalid_argument:
    case ErrorCode::too_large: return kInvalidArgument;
    case ErrorCode::invalid_data: return kInvalidData;
    case ErrorCode::read_only: return kReadOnly;
    case ErrorCode::not_supported: return kUnsupported;
    default: return kInternal;
  }
}

int32_t report_error(const HostMemory& memory, const Error& error, Buffer* out) {
  (void)memory.copy_out("ragfs: " + error.message, *out);
  return status_of(error.code);
}

std::unexpected<Error> no_memory() {
  return fail(ErrorCode::internal, "the host failed to allocate memory for the result");
}

// Runs `call` and returns its status. No exception may escape, because the host is not written in C++.
template <typename Function>
int32_t guarded(const HostMemory& memory, Buffer* error, const Function& call) noexcept {
  try {
    *error = {};
    const Result<void> status = call();
    return status ? kOk : report_error(memory, status.error(), error);
  } catch (const std::exception& thrown) {
    return report_error(memory, {ErrorCode::internal, thrown.what()}, error);
  }
}

// Runs `call` and passes its result to `output`, which writes it to the host and returns false if an allocation fails.
template <typename Function, typename Output>
int32_t call_with_output(void* provider, Buffer* error, const Function& call, const Output& output) noexcept {
  auto& self = *static_cast<Provider*>(provider);
  return guarded(self.memory, error, [&]() -> Result<void> {
    auto result = self.with_commands(call);
    if (!result) return std::unexpected(std::move(result.error()));
    if (!output(self.memory, *result)) return no_memory();
    return {};
  });
}

std::string_view text(Slice slice) {
  return slice.size == 0 ? std::string_view() : std::string_view(reinterpret_cast<const char*>(slice.data), slice.size);
}

std::vector<std::string_view> texts(const Slice* slices, size_t count) {
  std::vector<std::string_view> out;
  for (size_t i = 0; i < count; ++i) out.push_back(text(slices[i]));
  return out;
}

int32_t create(const Host* host, Slice parameters, void** provider, Buffer* error) {
  if (host == nullptr || host->abi_version != kAbiVersion || host->struct_size < sizeof(Host)) return kInvalidArgument;
  const HostMemory memory(*host);
  return guarded(memory, error, [&]() -> Result<void> {
    *provider = nullptr;
    auto commands = open_commands(text(parameters));
    if (!commands) return std::unexpected(std::move(commands.error()));
    *provider = std::make_unique<Provider>(memory, text(parameters), std::move(*commands)).release();
    return {};
  });
}

int32_t ping(void* provider, Buffer* error) {
  auto& self = *static_cast<Provider*>(provider);
  return guarded(self.memory, error,
                 [&] { return self.with_commands([](Commands& commands) { return commands.ping(); }); });
}

int32_t close(void* provider, Buffer* error) {
  const std::unique_ptr<Provider> self(static_cast<Provider*>(provider));
  return guarded(self->memory, error, [&] { return self->close(); });
}

int32_t get(void* provider, Slice key, OptionalBuffer* out, Buffer* error) {
  return call_with_output(
      provider, error, [&](Commands& commands) { return commands.get(text(key)); },
      [&](const HostMemory& memory, const auto& value) { return memory.copy_out(value, *out); });
}

// `options.condition` has the values of Condition: 0 always, 1 only if the key is absent, 2 only if it is present.
// `*not_met` becomes 1 if the condition prevented the write.
int32_t set(void* provider, Slice key, Slice value, SetOptions options, uint8_t* not_met, Buffer* error) {
  // "Never expires" is a negative value in SetOptions but 0 in SetRule, so an expiration of 0 ms becomes 1 ms.
  const SetRule rule = {.ttl_ms = options.expiration_ms < 0 ? 0 : std::max<int64_t>(options.expiration_ms, 1),
                        .condition = static_cast<Condition>(options.condition),
                        .keep_ttl = options.keep_ttl != 0};
  return call_with_output(
      provider, error,
      [&](Commands& commands) -> Result<bool> {
        if (options.condition > 2) return fail(ErrorCode::invalid_argument, "set: unknown condition");
        return commands.set(text(key), text(value), rule);
      },
      [&](const HostMemory&, bool met) {
        *not_met = met ? 0 : 1;
        return true;
      });
}

int32_t del(void* provider, const Slice* keys, size_t count, uint64_t* removed, Buffer* error) {
  return call_with_output(
      provider, error, [&](Commands& commands) { return commands.erase(texts(keys, count)); },
      [&](const HostMemory&, uint64_t number) {
        *removed = number;
        return true;
      });
}

int32_t mget(void* provider, const Slice* keys, size_t count, Array<OptionalBuffer>* out, Buffer* error) {
  return call_with_output(
      provider, error, [&](Commands& commands) { return commands.get_many(texts(keys, count)); },
      [&](const HostMemory& memory, const auto& values) { return memory.copy_out(std::span(values), *out); });
}

int32_t mset(void* provider, const KeyValue* entries, size_t count, Buffer* error) {
  auto& self = *static_cast<Provider*>(provider);
  return guarded(self.memory, error, [&] {
    std::vector<std::pair<std::string_view, std::string_view>> pairs;
    for (size_t i = 0; i < count; ++i) pairs.emplace_back(text(entries[i].key), text(entries[i].value));
    return self.with_commands([&](Commands& commands) { return commands.set_many(pairs); });
  });
}

// Runs the Redis command `words` (its name, then its arguments) and passes the reply to `output`.
template <typename Output>
int32_t command(void* provider, Buffer* error, const Words& words, const Output& output) noexcept {
  return call_with_output(provider, error, [&](Commands& commands) { return commands.run(words); }, output);
}

// The `output` arguments for command(), one for each type of reply.
template <typename Number>
auto number_into(Number* out) {
  return [out](const HostMemory&, const RespValue& reply) {
    *out = static_cast<Number>(reply.integer);
    return true;
  };
}
bool ignore_reply(const HostMemory& /*memory*/, const RespValue& /*reply*/) { return true; }
auto text_into(OptionalBuffer* out) {
  return [out](const HostMemory& memory, const RespValue& reply) {
    return memory.copy_out(reply.is_null() ? std::nullopt : std::optional(reply.text), *out);
  };
}
// A null reply becomes an empty array. A single string, as from LPOP without a count, becomes an array of one.
auto texts_into(Array<Buffer>* out) {
  return [out](const HostMemory& memory, const RespValue& reply) {
    std::vector<Bytes> items;
    for (const RespValue& item : reply.items) items.push_back(item.text);
    if (!reply.is_array() && !reply.is_null()) items.push_back(reply.text);
    return memory.copy_out(std::span<const Bytes>(items), *out);
  };
}

int32_t incrby(void* provider, Slice key, int64_t delta, int64_t* value, Buffer* error) {
  return command(provider, error, {"INCRBY", text(key), std::to_string(delta)}, number_into(value));
}
int32_t sismember(void* provider, Slice key, Slice member, uint8_t* present, Buffer* error) {
  return command(provider, error, {"SISMEMBER", text(key), text(member)}, number_into(present));
}
int32_t smembers(void* provider, Slice key, Array<Buffer>* out, Buffer* error) {
  return command(provider, error, {"SMEMBERS", text(key)}, texts_into(out));
}
int32_t scard(void* provider, Slice key, uint64_t* count, Buffer* error) {
  return command(provider, error, {"SCARD", text(key)}, number_into(count));
}
int32_t llen(void* provider, Slice key, uint64_t* count, Buffer* error) {
  return command(provider, error, {"LLEN", text(key)}, number_into(count));
}

int32_t push(const char* name, void* provider, Slice key, const Slice* values, size_t count, uint64_t* length,
             Buffer* error) noexcept {
  Words words = {name, text(key)};
  for (size_t i = 0; i < count; ++i) words.push_back(text(values[i]));
  return command(provider, error, words, number_into(length));
}
int32_t lpush(void* provider, Slice key, const Slice* values, size_t count, uint64_t* length, Buffer* error) {
  return push("LPUSH", provider, key, values, count, length, error);
}
int32_t rpush(void* provider, Slice key, const Slice* values, size_t count, uint64_t* length, Buffer* error) {
  return push("RPUSH", provider, key, values, count, length, error);
}

int32_t pop(const char* name, void* provider, Slice key, uint8_t has_count, uint64_t count, Array<Buffer>* out,
            Buffer* error) noexcept {
  const std::string number = std::to_string(count);
  Words words = {name, text(key)};
  if (has_count != 0) words.emplace_back(number);
  return command(provider, error, words, texts_into(out));
}
int32_t lpop(void* provider, Slice key, uint8_t has_count, uint64_t count, Array<Buffer>* out, Buffer* error) {
  return pop("LPOP", provider, key, has_count, count, out, error);
}
int32_t rpop(void* provider, Slice key, uint8_t has_count, uint64_t count, Array<Buffer>* out, Buffer* error) {
  return pop("RPOP", provider, key, has_count, count, out, error);
}

int32_t lrange(void* provider, Slice key, int64_t first, int64_t last, Array<Buffer>* out, Buffer* error) {
  return command(provider, error, {"LRANGE", text(key), std::to_string(first), std::to_string(last)}, texts_into(out));
}
int32_t lindex(void* provider, Slice key, int64_t index, OptionalBuffer* out, Buffer* error) {
  return command(provider, error, {"LINDEX", text(key), std::to_string(index)}, text_into(out));
}
int32_t lset(void* provider, Slice key, int64_t index, Slice value, Buffer* error) {
  return command(provider, error, {"LSET", text(key), std::to_string(index), text(value)}, ignore_reply);
}
int32_t ltrim(void* provider, Slice key, int64_t first, int64_t last, Buffer* error) {
  return command(provider, error, {"LTRIM", text(key), std::to_string(first), std::to_string(last)}, ignore_reply);
}
int32_t lrem(void* provider, Slice key, int64_t count, Slice value, uint64_t* removed, Buffer* error) {
  return command(provider, error, {"LREM", text(key), std::to_string(count), text(value)}, number_into(removed));
}
int32_t linsert(void* provider, Slice key, uint32_t after, Slice pivot, Slice value, int64_t* length, Buffer* error) {
  const char* where = after == 0 ? "BEFORE" : "AFTER";
  return command(provider, error, {"LINSERT", text(key), where, text(pivot), text(value)}, number_into(length));
}
int32_t lmove(void* provider, Slice source, Slice target, uint32_t from_right, uint32_t to_right, OptionalBuffer* out,
              Buffer* error) {
  const auto side = [](uint32_t right) { return right == 0 ? "LEFT" : "RIGHT"; };
  return command(provider, error, {"LMOVE", text(source), text(target), side(from_right), side(to_right)},
                 text_into(out));
}

int32_t execute_script(void* provider, Slice /*id*/, Slice source, const Slice* keys, size_t key_count,
                       const Slice* arguments, size_t argument_count, ScriptValue* out, Buffer* error) {
  return call_with_output(
      provider, error,
      [&](Commands& commands) {
        return commands.run_script(text(source), texts(keys, key_count), texts(arguments, argument_count));
      },
      [&](const HostMemory& memory, const RespValue& reply) { return memory.copy_out(reply, *out); });
}

// In the order of the fields of ProviderApi. The final {} sets its reserved slots to nullptr.
constexpr ProviderApi kApi = {kAbiVersion,
                              sizeof(ProviderApi),
                              create,
                              ping,
                              close,
                              get,
                              set,
                              del,
                              mget,
                              mset,
                              incrby,
                              sismember,
                              smembers,
                              scard,
                              lpush,
                              rpush,
                              lpop,
                              rpop,
                              llen,
                              lrange,
                              lindex,
                              lset,
                              ltrim,
                              lrem,
                              linsert,
                              lmove,
                              execute_script,
                              {}};

}  // namespace
}  // namespace ragfs::openviking

extern "C" __attribute__((visibility("default"))) const ragfs::openviking::ProviderApi* openviking_cache_provider_v1() {
  return &ragfs::openviking::kApi;
}
