// The trials of `doctor --test-storage`: ordinary calls whose results show whether storage keeps RAGFS's contract.
// Thread safety: no shared state.
#pragma once

#include <cstdint>
#include <span>
#include <string_view>

#include "ragfs/backend.h"
#include "ragfs/cli/output/progress.h"

namespace ragfs::cli {

// Borrows everything.
struct TrialSite {
  Path at(std::string_view name) const { return *Path::join(directory, name); }

  const Context& ctx;
  // Two clients of one storage. They have no cache, and share no connections or locks in memory.
  FileSystem& first;
  FileSystem& second;
  const BackendServices& services;  // of `first`
  PathView directory;               // empty, and used by one trial only
  uint64_t large_file_bytes;
  Progress& progress;
};

// Where RAGFS does not rely on a behaviour, its lack is only a warning.
enum class NeededBy : uint8_t { all, mounts, lock_files, none };

struct StorageTrial {
  std::string_view name;
  // Errors: invalid_data for a wrong result; those of the storage.
  Result<void> (*run)(const TrialSite& site);
  NeededBy needed_by;
  std::string_view if_passed;
  std::string_view if_failed;
};

// The others must not run unless this one passes, because their files could not be removed.
const StorageTrial& first_storage_trial();
std::span<const StorageTrial> further_storage_trials();

}  // namespace ragfs::cli
