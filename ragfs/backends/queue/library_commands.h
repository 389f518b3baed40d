// LibraryCommands: runs Redis commands through a provider library, so that RedisQueueStore can keep its queues there.
//
// The library's interface lacks several of the commands, so each command is sent as a one-line Lua script.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <memory>
#include <string>

#include "ragfs/clients/dynamic/provider_library.h"
#include "ragfs/clients/redis/redis_client.h"

namespace ragfs::redis {

class LibraryCommands final : public CommandRunner {
 public:
  // Errors: those of ProviderLibrary::open(); config if the library cannot run Lua scripts.
  static Result<std::shared_ptr<LibraryCommands>> open(const std::string& file, std::string parameters_json);
  // `library` must support scripts.
  explicit LibraryCommands(std::unique_ptr<dynamic::ProviderLibrary> library);

  // The library decides whether it retries, so `repeat` is not used.
  Result<RespValue> call(const Words& words, Repeat repeat, Deadline deadline) override;
  Result<RespValue> run(const RedisScript& script, std::span<const std::string> keys,
                        std::span<const std::string> arguments, Repeat repeat, Deadline deadline) override;

 private:
  const std::unique_ptr<dynamic::ProviderLibrary> library_;
  const RedisScript one_command_;  // the script that runs the command given in its arguments
};

}  // namespace ragfs::redis
