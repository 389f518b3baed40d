// sample_storage(): finds out whether storage without a guard file is encrypted, by reading the start of its files.
// Thread safety: may be called from any thread.
#pragma once

#include <vector>

#include "ragfs/file_system.h"

namespace ragfs {

struct StorageSample {
  std::vector<Path> sealed;
  std::vector<Path> plaintext;
};

// Classifies the first `max_files` files. Omits those that are empty or may not be read, and OpenViking's task records,
// which its older releases did not encrypt.
// Errors: those of `storage`.
Result<StorageSample> sample_storage(FileSystem& storage, size_t max_files);

}  // namespace ragfs
