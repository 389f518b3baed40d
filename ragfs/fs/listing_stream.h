// ListingStream: supplies the listings of a whole tree in the order of a walk, with bounded memory.
//
// From an object store, it reads chunks of one recursive listing, so that a request covers 1,000 keys. Only a directory
// that no chunk holds completely is listed by itself. A store that does not sort its keys is read by subtrees.
// Thread safety: belongs to one thread.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "ragfs/file_system.h"
#include "ragfs/fs/walk.h"

namespace ragfs {

class ListingStream {
 public:
  // Borrows both.
  ListingStream(FileSystem& fs, const Context& ctx) : fs_(fs), ctx_(ctx) {}

  // As FileSystem::read_dir(). The first call names the root, and the others follow WalkOrder::by_name. They may skip
  // directories.
  Result<std::vector<FileInfo>> list(PathView dir);

 private:
  enum class State : uint8_t { not_started, in_chunks, complete };
  struct InWalkOrder {
    using is_transparent = void;
    bool operator()(std::string_view a, std::string_view b) const { return is_walked_before(a, b); }
  };

  Result<void> fetch_root(PathView root);
  Result<void> fetch_from(PathView dir);
  Result<void> fetch(PathView dir, const ListingRange& range);
  // Whether the next fetched listing is that of `dir`, or one below it.
  bool starts_within(PathView dir) const;

  FileSystem& fs_;
  const Context& ctx_;
  State state_ = State::not_started;
  std::map<std::string, std::vector<FileInfo>, InWalkOrder> fetched_;  // by directory; the backend bounds their size
  std::multiset<Path> wasted_chunks_;  // the directory of each chunk that has had no complete listing
};

}  // namespace ragfs
