// Estimates and reserves (memory_budget.h) the memory of requests that hold a whole file or queue message in memory.
//
// Encrypted mounts do so for every call. S3, databases and kvfs do so to change a part of a file.
// Errors of all functions: would_block, and those of FileSystem::stat().
// Thread-safety: may be called from any thread.
#pragma once

#include <cstdint>
#include <optional>

#include "ragfs/server/services.h"

namespace ragfs::server {

Result<MemoryBudget::Reservation> reserve_for_read(Services& services, const Context& ctx, PathView path);
// FileSystem::read() with such a reservation.
Result<Bytes> read_reserved(Services& services, const Context& ctx, PathView path, uint64_t offset, uint64_t size);

// For a write of `bytes` at `offset`, or at the end if that is absent. A truncation is an empty write at the new size.
// Errors: also too_large if the file would outgrow the budget, or a queue message is too large for it.
Result<MemoryBudget::Reservation> reserve_for_change(Services& services, const Context& ctx, PathView path,
                                                     std::optional<uint64_t> offset, uint64_t bytes);

// For reading and replacing a file of `size` bytes on any mount.
Result<MemoryBudget::Reservation> reserve_for_rewrite(Services& services, const Context& ctx, PathView path,
                                                      uint64_t size);

}  // namespace ragfs::server
