// ProviderLibrary: loads a shared library with OpenViking's provider interface (provider_api.h) and calls it.
//
// The interface has no time limits, so each call runs on a worker thread while the caller waits until its deadline. A
// call that times out keeps its thread and may still take effect. The library is never unloaded, and a child of fork()
// cannot use it.
// Errors of all calls: timeout, unavailable, invalid_argument, invalid_data, not_supported, internal.
// Bounds: at most 64 threads. A call waits for a free one until its deadline.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/bytes.h"
#include "ragfs/clients/redis/resp_value.h"
#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs::dynamic {

class ProviderLibrary {
 public:
  // Loads `file` and creates a provider with `parameters_json`. Errors: config if the file is not a provider library or
  // the library rejects the parameters; unavailable or timeout if it cannot reach its store.
  static Result<std::unique_ptr<ProviderLibrary>> open(const std::string& file, std::string parameters_json);
  // Calls close() with a short deadline.
  ~ProviderLibrary();
  ProviderLibrary(const ProviderLibrary&) = delete;
  ProviderLibrary& operator=(const ProviderLibrary&) = delete;

  // Whether the library has the optional functions for get(), get_many(), set() and erase(), or for run_script().
  bool supports_values() const;
  bool supports_scripts() const;

  // The arguments are passed by value, because a call may outlive its caller.
  Result<void> ping(Deadline deadline);
  Result<std::optional<Bytes>> get(std::string key, Deadline deadline);
  // Returns one element per key.
  Result<std::vector<std::optional<Bytes>>> get_many(std::vector<std::string> keys, Deadline deadline);
  // The value does not expire.
  Result<void> set(std::string key, std::string value, Deadline deadline);
  Result<void> erase(std::string key, Deadline deadline);
  // Runs a Lua script as Redis's EVAL does. A library may cache `source` under `id`.
  Result<redis::RespValue> run_script(std::string id, std::string source, std::vector<std::string> keys,
                                      std::vector<std::string> arguments, Deadline deadline);
  // Rejects new calls, and closes the provider when the running ones have ended. Idempotent. Errors: timeout.
  Result<void> close(Deadline deadline);

 private:
  class Workers;  // shared with the threads, which outlive this object if the library hangs
  explicit ProviderLibrary(std::shared_ptr<Workers> workers);

  const std::shared_ptr<Workers> workers_;
};

}  // namespace ragfs::dynamic
