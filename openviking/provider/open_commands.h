// open_commands(): the cache that the parameters of ov.conf ask for.
//
// `cache.params` without `library` are our own keys of storage.agfs.cache (docs/config.md): "provider", "embedded",
// "redis", ... Without any: 256 MiB of memory. Thread-safety: pure function.
#pragma once

#include <memory>
#include <string_view>

#include "openviking/provider/commands.h"

namespace ragfs::openviking {

// Errors: config, naming the key; those of the provider.
// `in_child`: the caller is a child of fork(). Providers that live in the parent's memory then fail every command.
Result<std::unique_ptr<Commands>> open_commands(std::string_view parameters_json, bool in_child = false);

}  // namespace ragfs::openviking
