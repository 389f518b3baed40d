// Encodes and decodes packed listings, the payload of a cached listing (docs/internals/formats.md, "Packed listing").
//
// Entries are stored in display order (sort_entries()), and are not filtered by any caller's permissions. Two indexes
// with the entries' offsets precede them. The first index is in display order. The second is sorted by name, so that an
// entry can be found in O(log n) without decoding the others.
// Thread-safety: pure functions. A ListingView is immutable and borrows the bytes that it was parsed from.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/file_system.h"

namespace ragfs {

// Encodes a directory's `entries` as the payload of a cached listing. They must be sorted by sort_entries(), and their
// names must be at most 65,535 bytes long.
std::string pack_listing(const std::vector<FileInfo>& entries);

// One entry of a packed listing. `name` points into the packed bytes, and is valid only as long as they are.
struct PackedEntry {
  std::string_view name;
  uint64_t size = 0;
  uint32_t mode = 0;
  int64_t mtime_ns = 0;
  FileKind kind = FileKind::file;
  uint64_t version_hash = 0;  // hash64() of the file's version; 0 if unknown
};

class ListingView {
 public:
  // Returns a view of the encoded listing `packed`, or nullopt if it is too short for its two tables of offsets. This
  // takes constant time, because each directory entry is checked only when it is accessed. A malformed entry is
  // returned with an empty name.
  static std::optional<ListingView> parse(std::string_view packed);

  size_t size() const { return count_; }
  PackedEntry packed_entry(size_t index) const { return packed_at(offset_in_order(index)); }
  std::vector<FileInfo> entries() const;
  std::optional<FileInfo> find(std::string_view name) const;

 private:
  ListingView(std::string_view packed, uint32_t count) : packed_(packed), count_(count) {}
  uint32_t offset_in_order(size_t index) const;
  uint32_t offset_by_name(size_t index) const;
  bool holds_entry(uint32_t offset) const;
  std::string_view name_at(uint32_t offset) const;
  PackedEntry packed_at(uint32_t offset) const;
  FileInfo info_at(uint32_t offset) const;

  std::string_view packed_;
  uint32_t count_;
};

}  // namespace ragfs
