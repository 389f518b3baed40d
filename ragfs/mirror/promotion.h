// Promotion: when a backup is mounted and written to, it becomes a primary, and its old mirrors may no longer change
// it.
//
// Any storage may be a backup, so a mount needs this layer even if it has no backups of its own.
// Thread safety: that of the inner file system.
#pragma once

#include <memory>

#include "ragfs/file_system.h"

namespace ragfs {

// If `raw` is a backup, marks it as promoted to a primary, and waits until its old mirrors can no longer change it
// (backup_lease.h). Errors: those of the storage; timeout.
Result<void> promote(const Context& ctx, FileSystem& raw);

// Returns `files` with a layer that calls promote() before the first mutation. `raw` is the storage of `files`.
// The layer also keeps clients from removing the trash and the mirror's files, even by emptying the root.
std::shared_ptr<FileSystem> with_promotion(std::shared_ptr<FileSystem> files, std::shared_ptr<FileSystem> raw);

}  // namespace ragfs
