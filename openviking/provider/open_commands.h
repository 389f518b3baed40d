// open_commands(): opens the cache provider that `cache.params` in ov.conf describes.
//
// The parameter `library` is the path from which OpenViking loads this library. The other parameters are keys of
// storage.agfs.cache (docs/reference/config.md), such as "provider", "embedded" and "redis". The default is the
// embedded provider with 256 MiB of memory.
// Thread-safety: any thread may call it.
#pragma once

#include <memory>
#include <string_view>

#include "openviking/provider/commands.h"

namespace ragfs::openviking {

// Errors: config, naming the invalid or unused key; errors from opening the provider.
// `in_child`: the caller is a child of fork(). Providers that live in the parent's memory then fail every command.
Result<std::unique_ptr<Commands>> open_commands(std::string_view parameters_json, bool in_child = false);

}  // namespace ragfs::openviking
