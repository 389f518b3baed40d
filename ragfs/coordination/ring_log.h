// The invalidation log of one host: a ring in a shared memory file, which holds hashes but no names or data.
//
// Thread safety: the functions and the logs that they return may be used from any thread.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "ragfs/coordination/invalidation_log.h"

namespace ragfs {

// Opens or creates this user's ring for the tree in `directory`. `replace` first unlinks the existing file.
// Errors: permission_denied (wrong owner or mode), full, io.
Result<std::shared_ptr<InvalidationLog>> open_ring(const std::string& directory, uint64_t tree_hash, bool replace);

// A new ring in this process's own memory.
std::shared_ptr<InvalidationLog> private_ring();

}  // namespace ragfs
