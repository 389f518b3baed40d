#include "ragfs/clients/dynamic/provider_library.h"

#include <dlfcn.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <bit>
#include <cstddef>
#include <cstdlib>
#include <deque>
#include <functional>
#include <span>
#include <utility>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/one_shot_event.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sync.h"
#include "ragfs/base/thread.h"
#include "ragfs/base/thread_pool.h"
#include "ragfs/clients/dynamic/provider_api.h"

namespace ragfs::dynamic {
namespace {

namespace ov = ragfs::openviking;

constexpr size_t kMaxThreads = 64;
constexpr int64_t kCreateTimeoutMs = 60'000;
constexpr int64_t kDestructorTimeoutMs = 1'000;

// The library allocates its results with these functions. The take_*() functions free them.
uint8_t* host_alloc(size_t size, size_t alignment) {
  void* memory = nullptr;
  if (!std::has_single_bit(alignment)) return nullptr;
  if (::posix_memalign(&memory, std::max(alignment, sizeof(void*)), size) != 0) return nullptr;
  return static_cast<uint8_t*>(memory);
}
void host_dealloc(uint8_t* data, size_t /*size*/, size_t /*alignment*/) { std::free(data); }
constexpr ov::Host kHost = {ov::kAbiVersion, sizeof(ov::Host), host_alloc, host_dealloc};

ov::Slice slice_of(const std::string& text) { return {reinterpret_cast<const uint8_t*>(text.data()), text.size()}; }

std::vector<ov::Slice> slices_of(const std::vector<std::string>& texts) {
  std::vector<ov::Slice> slices;
  slices.reserve(texts.size());
  for (const std::string& text : texts) slices.push_back(slice_of(text));
  return slices;
}

Bytes take_bytes(const ov::Buffer& buffer) {
  if (buffer.data == nullptr) return {};
  Bytes bytes = Bytes::copy({reinterpret_cast<const char*>(buffer.data), buffer.size});
  std::free(buffer.data);
  return bytes;
}

std::optional<Bytes> take_optional(const ov::OptionalBuffer& buffer) {
  Bytes bytes = take_bytes(buffer.value);
  return buffer.present != 0 ? std::optional(std::move(bytes)) : std::nullopt;
}

redis::RespValue take_script_value(const ov::ScriptValue& value) {
  using redis::RespType;
  redis::RespValue reply{.integer = value.integer, .text = take_bytes(value.bytes)};
  if (value.items != nullptr) {
    for (const ov::ScriptValue& item : std::span(value.items, value.item_count)) {
      reply.items.push_back(take_script_value(item));
    }
    std::free(value.items);
  }
  if (value.kind == ov::kScriptInteger) reply.type = RespType::integer;
  if (value.kind == ov::kScriptBytes) reply.type = RespType::text;
  if (value.kind == ov::kScriptArray) reply.type = RespType::array;
  // Redis converts Lua's true to 1, and false to null.
  if (value.kind == ov::kScriptBoolean && value.boolean != 0) reply = {.type = RespType::integer, .integer = 1};
  return reply;
}

ErrorCode code_of_status(int32_t status) {
  switch (status) {
    case ov::kTimeout: return ErrorCode::timeout;
    case ov::kUnavailable:
    case ov::kAuthentication:
    case ov::kPermissionDenied:
    case ov::kReadOnly: return ErrorCode::unavailable;
    case ov::kInvalidArgument:
    case ov::kCrossSlot: return ErrorCode::invalid_argument;
    case ov::kInvalidData: return ErrorCode::invalid_data;
    case ov::kUnsupported: return ErrorCode::not_supported;
    default: return ErrorCode::internal;
  }
}

Result<const ov::ProviderApi*> load_api(const std::string& file) {
  const auto unusable = [&](std::string_view reason) {
    return fail(ErrorCode::config, fmt::format("provider library {}: {}", file, reason));
  };
  if (!file.starts_with('/')) return unusable("the path must be absolute");
  void* const library = ::dlopen(file.c_str(), RTLD_LAZY | RTLD_LOCAL);
  if (library == nullptr) {
    return fail(ErrorCode::config, fmt::format("failed to load dynamic provider {}: {}", file, ::dlerror()));
  }
  const auto entry = reinterpret_cast<const ov::ProviderApi* (*)()>(::dlsym(library, "openviking_cache_provider_v1"));
  const ov::ProviderApi* const api = entry == nullptr ? nullptr : entry();
  if (api == nullptr) return unusable("does not export openviking_cache_provider_v1");
  // The table must reach up to `reserved`; the slots from there on are never read.
  if (api->abi_version != ov::kAbiVersion || api->struct_size < offsetof(ov::ProviderApi, reserved)) {
    return unusable(
        fmt::format("implements version {} of the interface with a table of {} bytes; rebuild it for "
                    "OpenViking 0.5.2",
                    api->abi_version, api->struct_size));
  }
  if (api->create == nullptr || api->ping == nullptr || api->close == nullptr) {
    return unusable("lacks one of the required functions create, ping and close");
  }
  return api;
}

}  // namespace

// The provider's handle and the threads that call it. It owns itself from the first call until the handle is closed.
// It is therefore leaked if a call hangs forever, and in a child of fork().
class ProviderLibrary::Workers : public std::enable_shared_from_this<Workers> {
 public:
  Workers(std::string name, const ov::ProviderApi& table) : file(std::move(name)), api(table) {}

  // Runs `call(result, error)`, which returns a status, on a worker thread. `call` must own its arguments.
  // It may hold a raw pointer to this object, which outlives all calls.
  template <typename T>
  Result<T> run(Deadline deadline, std::function<int32_t(Result<T>&, ov::Buffer*)> call) {
    const auto result = std::make_shared<Result<T>>();
    const auto task = std::make_shared<Task>();
    task->work = [this, result, call = std::move(call)] {
      ov::Buffer error{};
      const int32_t status = call(*result, &error);
      const Bytes message = take_bytes(error);
      if (status == ov::kOk) return;
      *result = failure(code_of_status(status), message.empty() ? fmt::format("status {}", status) : message.str());
    };
    if (deadline.expired()) return failure(ErrorCode::timeout, "the deadline has passed");
    RAGFS_RETURN_IF_ERROR(enqueue(task));
    if (wait_interruptibly(task->done, deadline)) return std::move(*result);
    const MutexLock lock(mutex_);
    std::erase(queue_, task);
    return failure(ErrorCode::timeout, "the call did not return in time");
  }

  Result<void> close(Deadline deadline) {
    if (in_child()) return {};
    {
      const MutexLock lock(mutex_);
      closing_ = true;
      if (self_ != nullptr) {
        auto started = Thread::start_detached("ragfs-close", [self = self_] { self->close_after_calls(); });
        if (!started) return failure(ErrorCode::unavailable, started.error().message);
        self_.reset();
      } else if (pool_.threads() == 0) {
        return {};
      }
    }
    if (wait_interruptibly(closed_, deadline)) return {};
    return failure(ErrorCode::timeout, "did not close in time and was abandoned");
  }

  bool in_child() const { return ::getpid() != process_; }
  std::unexpected<Error> failure(ErrorCode code, std::string_view reason) const {
    return fail(code, fmt::format("provider library {}: {}", file, reason));
  }

  const std::string file;
  const ov::ProviderApi& api;
  void* handle = nullptr;  // set by the first task

 private:
  struct Task {
    std::function<void()> work;
    OneShotEvent done;
  };

  Result<void> enqueue(const std::shared_ptr<Task>& task) {
    if (in_child()) return failure(ErrorCode::unavailable, "a child of fork() cannot use it; create a new client");
    const MutexLock lock(mutex_);
    if (closing_) return failure(ErrorCode::unavailable, "is closed");
    if (auto woken = pool_.wake(); !woken) return failure(ErrorCode::unavailable, woken.error().message);
    if (self_ == nullptr) self_ = shared_from_this();
    queue_.push_back(task);
    return {};
  }

  std::shared_ptr<Task> next_task() {
    const MutexLock lock(mutex_);
    if (queue_.empty()) return nullptr;
    std::shared_ptr<Task> task = std::move(queue_.front());
    queue_.pop_front();
    return task;
  }

  void work() {
    while (const std::shared_ptr<Task> task = next_task()) {
      task->work();
      task->done.set();
    }
  }

  void close_after_calls() {
    pool_.stop();
    ov::Buffer error{};
    if (handle != nullptr) (void)api.close(handle, &error);  // the handle is gone even after an error
    std::free(error.data);
    closed_.set();
  }

  const pid_t process_ = ::getpid();
  OneShotEvent closed_;
  Mutex mutex_;
  std::deque<std::shared_ptr<Task>> queue_ RAGFS_GUARDED_BY(mutex_);  // one element per waiting caller
  bool closing_ RAGFS_GUARDED_BY(mutex_) = false;
  std::shared_ptr<Workers> self_ RAGFS_GUARDED_BY(mutex_);
  ThreadPool pool_{{.name = "ragfs-provider", .max_threads = kMaxThreads}, [this] { work(); }};
};

ProviderLibrary::ProviderLibrary(std::shared_ptr<Workers> workers) : workers_(std::move(workers)) {}

ProviderLibrary::~ProviderLibrary() { (void)close(Deadline::in_ms(kDestructorTimeoutMs)); }

Result<std::unique_ptr<ProviderLibrary>> ProviderLibrary::open(const std::string& file, std::string parameters_json) {
  RAGFS_ASSIGN_OR_RETURN(const auto api, load_api(file));
  std::unique_ptr<ProviderLibrary> library(new ProviderLibrary(std::make_shared<Workers>(file, *api)));
  Workers* const self = library->workers_.get();
  Result<void> created = self->run<void>(
      Deadline::in_ms(kCreateTimeoutMs), [self, json = std::move(parameters_json)](Result<void>&, ov::Buffer* error) {
        void* handle = nullptr;
        const int32_t status = self->api.create(&kHost, slice_of(json), &handle, error);
        if (status == ov::kOk) self->handle = handle;
        return status;
      });
  if (created) return library;
  const ErrorCode code = created.error().code;
  const bool is_permanent = code == ErrorCode::invalid_argument || code == ErrorCode::not_supported;
  return fail(is_permanent ? ErrorCode::config : code, created.error().message);
}

bool ProviderLibrary::supports_values() const {
  const ov::ProviderApi& api = workers_->api;
  return api.get != nullptr && api.mget != nullptr && api.set != nullptr && api.del != nullptr;
}

bool ProviderLibrary::supports_scripts() const { return workers_->api.execute_script != nullptr; }

Result<void> ProviderLibrary::ping(Deadline deadline) {
  Workers* const self = workers_.get();
  return self->run<void>(deadline,
                         [self](Result<void>&, ov::Buffer* error) { return self->api.ping(self->handle, error); });
}

Result<std::optional<Bytes>> ProviderLibrary::get(std::string key, Deadline deadline) {
  Workers* const self = workers_.get();
  return self->run<std::optional<Bytes>>(deadline, [self, key = std::move(key)](auto& result, ov::Buffer* error) {
    ov::OptionalBuffer value{};
    const int32_t status = self->api.get(self->handle, slice_of(key), &value, error);
    if (status == ov::kOk) *result = take_optional(value);
    return status;
  });
}

Result<std::vector<std::optional<Bytes>>> ProviderLibrary::get_many(std::vector<std::string> keys, Deadline deadline) {
  Workers* const self = workers_.get();
  const size_t count = keys.size();
  auto values = self->run<std::vector<std::optional<Bytes>>>(
      deadline, [self, keys = std::move(keys)](auto& result, ov::Buffer* error) {
        ov::Array<ov::OptionalBuffer> out{};
        const int32_t status = self->api.mget(self->handle, slices_of(keys).data(), keys.size(), &out, error);
        if (status != ov::kOk || out.items == nullptr) return status;
        for (const ov::OptionalBuffer& value : std::span(out.items, out.size)) result->push_back(take_optional(value));
        std::free(out.items);
        return status;
      });
  if (!values || values->size() == count) return values;
  return self->failure(ErrorCode::invalid_data, fmt::format("returned {} values for {} keys", values->size(), count));
}

Result<void> ProviderLibrary::set(std::string key, std::string value, Deadline deadline) {
  Workers* const self = workers_.get();
  return self->run<void>(
      deadline, [self, key = std::move(key), value = std::move(value)](Result<void>&, ov::Buffer* error) {
        uint8_t not_met = 0;  // reports that the condition of a conditional set failed; this set has none
        return self->api.set(self->handle, slice_of(key), slice_of(value), {.expiration_ms = -1}, &not_met, error);
      });
}

Result<void> ProviderLibrary::erase(std::string key, Deadline deadline) {
  Workers* const self = workers_.get();
  return self->run<void>(deadline, [self, key = std::move(key)](Result<void>&, ov::Buffer* error) {
    const ov::Slice slice = slice_of(key);
    uint64_t removed = 0;
    return self->api.del(self->handle, &slice, 1, &removed, error);
  });
}

Result<redis::RespValue> ProviderLibrary::run_script(std::string id, std::string source, std::vector<std::string> keys,
                                                     std::vector<std::string> arguments, Deadline deadline) {
  Workers* const self = workers_.get();
  return self->run<redis::RespValue>(
      deadline, [self, id = std::move(id), source = std::move(source), keys = std::move(keys),
                 arguments = std::move(arguments)](auto& result, ov::Buffer* error) {
        ov::ScriptValue value{};
        const int32_t status =
            self->api.execute_script(self->handle, slice_of(id), slice_of(source), slices_of(keys).data(), keys.size(),
                                     slices_of(arguments).data(), arguments.size(), &value, error);
        if (status == ov::kOk) *result = take_script_value(value);
        return status;
      });
}

Result<void> ProviderLibrary::close(Deadline deadline) { return workers_->close(deadline); }

}  // namespace ragfs::dynamic
