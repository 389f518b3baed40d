#include "ragfs/backends/queue/library_commands.h"

#include <fmt/format.h>

#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/base/slack.h"

namespace ragfs::redis {

LibraryCommands::LibraryCommands(std::unique_ptr<dynamic::ProviderLibrary> library)
    : library_(std::move(library)), one_command_("return redis.call(unpack(ARGV))") {}

Result<std::shared_ptr<LibraryCommands>> LibraryCommands::open(const std::string& file, std::string parameters_json) {
  constexpr int64_t kProbeTimeoutMs = 2'000;
  RAGFS_ASSIGN_OR_RETURN(auto library, dynamic::ProviderLibrary::open(file, std::move(parameters_json)));
  if (library->supports_scripts()) {
    auto commands = std::make_shared<LibraryCommands>(std::move(library));
    // A library may export the script function and still reject scripts, so run one. Only not_supported fails the open,
    // because any other error may be temporary.
    const auto probe =
        commands->call({"EXISTS", "ragfs:probe"}, Repeat::yes, Deadline::in_ms(with_slack(kProbeTimeoutMs)));
    if (probe || probe.error().code != ErrorCode::not_supported) return commands;
  }
  return fail(ErrorCode::config,
              fmt::format("provider library {}: cannot run Lua scripts, which queues need; set queuefs.backend to "
                          "sqlite",
                          file));
}

Result<RespValue> LibraryCommands::call(const Words& words, Repeat repeat, Deadline deadline) {
  const std::vector<std::string> arguments(words.begin(), words.end());
  // The script reads the whole command from ARGV. The word after the command name is also passed as the script's key.
  return run(one_command_, std::span(arguments).subspan(1, 1), arguments, repeat, deadline);
}

Result<RespValue> LibraryCommands::run(const RedisScript& script, std::span<const std::string> keys,
                                       std::span<const std::string> arguments, Repeat /*repeat*/, Deadline deadline) {
  return library_->run_script("ragfs." + script.digest(), std::string(script.text()), {keys.begin(), keys.end()},
                              {arguments.begin(), arguments.end()}, deadline);
}

}  // namespace ragfs::redis
