// Adapters that present a buffer or a Spool as the DataSource of FileSystem::write_from().
// Thread safety: no shared state. Each result borrows its argument.
#pragma once

#include <string_view>

#include "ragfs/base/spool.h"
#include "ragfs/file_system.h"

namespace ragfs {

inline DataSource source_of(std::string_view data) {
  return {data.size(), [data](uint64_t offset, uint64_t size) -> Result<Bytes> {
            return Bytes::from_static(data.substr(offset, size));
          }};
}

inline DataSource source_of(const Spool& spool) {
  return {spool.size(), [&spool](uint64_t offset, uint64_t size) { return spool.read(offset, size); }};
}

}  // namespace ragfs
