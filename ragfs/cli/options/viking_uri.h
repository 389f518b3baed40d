// Translates OpenViking's viking:// URIs to paths, as OpenViking does.
// Thread safety: no shared state.
#pragma once

#include <string_view>

#include "ragfs/config.h"
#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/path.h"
#include "ragfs/runtime/tree/openviking_finder.h"

namespace ragfs::cli {

// Also true for a malformed URI such as viking:/resources, so that it is refused instead of being used as a name.
inline bool is_viking_uri(std::string_view text) { return text.starts_with("viking:"); }

// Returns the path of `uri` below the root of OpenViking's storage, such as /default/resources/a.md.
// Errors: invalid_argument if OpenViking would refuse the URI or the account, or if the URI's meaning depends on the
// user or the time of a request; invalid_path.
Result<Path> path_of_viking_uri(std::string_view uri, std::string_view account);

// Returns the path of the mount that is OpenViking's storage: /local, or else the only mount that has OpenViking's file
// backend_meta.json in its root. Errors: invalid_argument if there is no such mount; those of the storage.
Result<Path> find_openviking_mount(const Config& config, const Context& ctx);

// Checks that `account` has a directory in the mount at `mount_path`, unless no account has one. Storage that cannot
// be read passes, because the command reports that. Errors: invalid_argument, which names the accounts.
Result<void> check_viking_account(const Config& config, const Context& ctx, PathView mount_path,
                                  std::string_view account);
// The same for the account of `path`. A path passes unless it is in OpenViking's storage.
Result<void> check_account_of_path(const Config& config, const Context& ctx, PathView path);

}  // namespace ragfs::cli
