#include "ragfs/fuse/directory_reader.h"

#include <algorithm>

#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fuse/errors.h"

namespace ragfs::fuse {
namespace {

// If a directory is listed within this time after its parent, assume that a program is walking the tree. A person who
// types commands is slower.
constexpr int64_t kWalkIntervalMs = 1'000;
constexpr int64_t kPrefetchTimeoutMs = 3'000;
constexpr size_t kMaxPrefetchedEntries = 10'000;

}  // namespace

Result<uint64_t> DirectoryReader::open(NodeId id) {
  Result<Snapshot> snapshot = take_snapshot(id);
  if (is_missing(snapshot)) {
    // The directory is gone. If a file has taken its path, describe() returns ESTALE. The kernel then looks the name up
    // again and finds that file, which the program may want to open. ENOENT would hide that file from the program.
    RAGFS_RETURN_IF_ERROR(resolver_.describe(id));
  }
  RAGFS_RETURN_IF_ERROR(snapshot);
  const MutexLock lock(mutex_);
  open_[++last_handle_].snapshot = *std::move(snapshot);
  return last_handle_;
}

Result<DirectoryReader::Snapshot> DirectoryReader::read(NodeId id, uint64_t handle, bool from_start) {
  {
    const MutexLock lock(mutex_);
    OpenDirectory& directory = open_.at(handle);
    if (!std::exchange(directory.was_read, true) || !from_start) return directory.snapshot;
  }
  Result<Snapshot> snapshot = take_snapshot(id);
  const MutexLock lock(mutex_);
  if (snapshot) open_.at(handle).snapshot = *snapshot;
  return snapshot;
}

void DirectoryReader::close(uint64_t handle) {
  const MutexLock lock(mutex_);
  open_.erase(handle);
}

Result<DirectoryReader::Snapshot> DirectoryReader::take_snapshot(NodeId id) {
  RAGFS_ASSIGN_OR_RETURN(const LockedNode node, resolver_.lock(id, PathLockKind::shared));
  if (node.is_unlinked) return std::make_shared<const std::vector<DirectoryEntry>>();
  const PathView path = node.path;
  // Collect the new files and directories that the backend does not have yet, and only then list the backend. A new
  // file that is uploaded between the two steps is then in at least one of the two results.
  const std::vector<Node> unstored = nodes_.unstored_within(path);
  Result<std::vector<FileInfo>> listing = list(path);
  if (is_missing(listing) && unstored.empty()) return fail_at(ErrorCode::not_found, path);
  if (is_missing(listing)) listing.emplace();
  RAGFS_RETURN_IF_ERROR(listing);
  for (const Node& other : unstored) {
    const PathView below = other.path;
    const PathView child = PathView::from_normal(below.text().substr(0, below.prefix_bytes(path.depth() + 1)));
    if (child == path || std::ranges::find(*listing, child.name(), &FileInfo::name) != listing->end()) continue;
    listing->push_back({.name = std::string(child.name()), .kind = child == below ? other.kind : FileKind::directory});
  }
  std::vector<DirectoryEntry> entries = {{".", node.inode_number}, {"..", nodes_.inode_number(path.parent())}};
  for (FileInfo& info : *listing) {
    const Result<Path> child = Path::join(path, info.name);
    if (child) entries.push_back({std::move(info.name), nodes_.inode_number(*child), info.kind});
  }
  return std::make_shared<const std::vector<DirectoryEntry>>(std::move(entries));
}

Result<std::vector<FileInfo>> DirectoryReader::list(PathView path) {
  std::optional<std::vector<FileInfo>> hit = tree_.try_read_dir(path);
  const bool may_prefetch = !hit && prefetches_ && !path.is_root() && tree_.traits(path.parent()).costs.lists_subtrees;
  if (may_prefetch && exchange_recent(path.parent(), Deadline::at_ns(0))) prefetch_below(path.parent());
  auto listing = hit ? Result<std::vector<FileInfo>>(*std::move(hit)) : tree_.read_dir(path);
  exchange_recent(path, Deadline::in_ms(kWalkIntervalMs));
  return listing;
}

bool DirectoryReader::exchange_recent(PathView path, Deadline until) {
  const uint64_t hash = hash64(path.text());
  const MutexLock lock(mutex_);
  const RecentListing old = std::exchange(recent_[hash % recent_.size()], RecentListing{hash, until});
  return old.path_hash == hash && !old.until.expired();
}

// Fills the cache with the listings below `path`. It uses glob(), because tree() would also prefetch file contents.
void DirectoryReader::prefetch_below(PathView path) {
  size_t entries = 0;
  const GlobOptions options{.show_hidden = true,
                            .on_entry = [&](GlobEntry&&) { return ++entries < kMaxPrefetchedEntries; }};
  (void)tree_.fs().glob({.deadline = Deadline::in_ms(kPrefetchTimeoutMs)}, path, "**/*", options);
}

}  // namespace ragfs::fuse
