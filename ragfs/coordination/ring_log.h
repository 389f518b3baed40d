// The invalidation log of one host: a ring in shared memory, which holds hashes but no names or data.
//
// A child of fork() cannot use an inherited shared ring, and must open it again. It gets a copy of a private ring.
// Thread safety: the functions and the logs that they return may be used from any thread.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "ragfs/coordination/invalidation_log.h"

namespace ragfs {

// Opens or creates this user's ring for the tree. Its file is in `directory`; `replace` first unlinks the existing one.
// `clock` times the intents, and must outlive the log.
// exchange() tries the ring's lock at least once, and waits for at most 1 s. is_replaced() is also true if the ring is
// corrupt. Errors: permission_denied (wrong owner or mode), system errors.
Result<std::shared_ptr<InvalidationLog>> open_ring(const std::string& directory, uint64_t tree_hash, bool replace,
                                                   const Clock& clock = boot_clock());

// A new ring in this process's own memory.
std::shared_ptr<InvalidationLog> private_ring(const Clock& clock = boot_clock());

}  // namespace ragfs
