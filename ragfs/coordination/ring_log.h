// The invalidation log of one host: a ring in shared memory, which holds hashes but no names or data.
//
// A child of fork() cannot use a shared ring that it has inherited, and must open that ring again. If the ring is
// private, the child gets its own copy.
// Thread safety: the functions and the logs that they return may be used from any thread.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "ragfs/coordination/invalidation_log.h"

namespace ragfs {

// Opens or creates this Unix user's ring for the tree. The ring's file is in `directory`. With `replace`, the existing
// file is unlinked first, so a new ring is created. `clock` decides when intents expire, and must outlive the log.
// The log's exchange() tries to take the ring's lock at least once, even after its deadline, and waits for at most 1 s.
// The log's is_replaced() is also true if the ring is corrupt.
// Errors: permission_denied (the file has the wrong owner or mode), system errors.
Result<std::shared_ptr<InvalidationLog>> open_ring(const std::string& directory, uint64_t tree_hash, bool replace,
                                                   const Clock& clock = boot_clock());

// A new ring in this process's own memory.
std::shared_ptr<InvalidationLog> private_ring(const Clock& clock = boot_clock());

}  // namespace ragfs
