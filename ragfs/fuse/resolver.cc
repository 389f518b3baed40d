#include "ragfs/fuse/resolver.h"

#include <algorithm>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/fuse/errors.h"
#include "ragfs/fuse/retry.h"

namespace ragfs::fuse {
namespace {

// Limits the size of `retries_` and `lookup_errors_`, which hold one entry per calling thread. The limit is needed
// because an entry is removed by a later request of its thread, but a killed thread sends no further request.
constexpr size_t kMaxThreadRecords = 4096;
// If the lookup of a directory times out, the error is saved and returned to the thread's next request instead. This
// constant says how long the saved error stays valid. The kernel sends the next request of the same system call at
// once, so a request that comes later belongs to another system call, and must not get the error.
constexpr int64_t kDirectoryErrorMs = 1'000;

}  // namespace

// --- Locks ---

Result<Path> Resolver::path_of(Name name) const {
  RAGFS_ASSIGN_OR_RETURN(const Node parent, nodes_.get(name.parent));
  if (parent.is_unlinked) return refuse(ENOENT);
  Result<Path> path = Path::join(parent.path, name.text);
  if (!path) return refuse(ENAMETOOLONG);
  return path;
}

Result<PathLockTable::Held> Resolver::acquire(std::span<const PathLockRequest> requests) {
  if (auto held = locks_.acquire(requests, Deadline::at_ns(0))) return held;
  loop_.before_blocking();
  // This wait needs no deadline, because the calls that the holders of the locks make to the storage have deadlines.
  return locks_.acquire(requests, Deadline::never());
}

// lock() and lock_names() start again if a rename has changed a path while they were waiting for its lock.
Result<LockedNode> Resolver::lock(NodeId id, PathLockKind kind) {
  Result<Node> node = nodes_.get(id);
  while (node) {
    const Path path = std::move(node->path);
    const PathLockRequest request{path, kind};
    RAGFS_ASSIGN_OR_RETURN(auto held, acquire({&request, 1}));
    node = nodes_.get(id);
    if (node && node->path == path) return LockedNode{*std::move(node), std::move(held)};
  }
  return std::unexpected(std::move(node.error()));
}

Result<LockedPaths> Resolver::lock_names(std::initializer_list<Name> names, PathLockKind kind) {
  for (LockedPaths locked;;) {
    std::vector<Path> paths;
    for (const Name name : names) {
      RAGFS_ASSIGN_OR_RETURN(Path path, path_of(name));
      paths.push_back(std::move(path));
    }
    if (paths == locked.paths) return Result<LockedPaths>(std::move(locked));
    locked.held.release();
    locked.paths = std::move(paths);
    std::vector<PathLockRequest> requests;
    for (const Path& path : locked.paths) requests.push_back({path, kind});
    RAGFS_ASSIGN_OR_RETURN(auto held, acquire(requests));
    locked.held = std::move(held);
  }
}

// Waits for the second half of an append that the kernel has split at a page boundary. If only the first half were
// uploaded, another host could append between the two halves. The wait is bounded, because a complete append that
// happens to end at a page boundary looks the same, and has no second half.
Result<LockedNode> Resolver::lock_between_appends(NodeId id, pid_t thread) {
  constexpr int kMaxWaitMs = 1'000;
  for (int waited_ms = 0;; ++waited_ms) {
    Result<LockedNode> node = lock(id);
    if (!node || !node->file || !node->file->may_have_partial_append(thread) || waited_ms == kMaxWaitMs) return node;
    node->held.release();
    loop_.before_blocking();
    sleep_interruptibly(Deadline::in_ms(1));
  }
}

// --- Lookups ---

Result<FileInfo> Resolver::stat(PathView path) {
  Result<FileInfo> found = services_.tree.stat(path);
  if (!is_missing(found) || !services_.tree.traits(path).has_implicit_directories()) return found;
  const auto needs_directory = [&](const Node& node) { return !node.file || node.path.view() != path; };
  if (std::ranges::none_of(nodes_.unstored_within(path), needs_directory)) return found;
  return FileInfo{.mode = kDefaultDirMode, .kind = FileKind::directory};
}

Result<NodeInfo> Resolver::describe(NodeId id) {
  RAGFS_ASSIGN_OR_RETURN(const Node node, nodes_.get(id));
  if (node.file) return NodeInfo{node, node.file->status().shown};
  RAGFS_ASSIGN_OR_RETURN(const LockedNode locked, lock(id, PathLockKind::shared));
  if (locked.is_unlinked) return NodeInfo{locked, {.mode = kDefaultDirMode, .kind = node.kind}};
  RAGFS_ASSIGN_OR_RETURN(FileInfo info, stat(locked.path));
  if (info.kind != node.kind) return fail_at(ErrorCode::stale_handle, locked.path);
  return NodeInfo{locked, std::move(info)};
}

std::optional<NodeInfo> Resolver::reuse(const std::optional<Node>& node, const Result<FileInfo>& found) {
  if (!node) return std::nullopt;
  const File::Status status = node->file ? node->file->status() : File::Status();
  const bool matches = node->file ? status.matches(found) : found && found->kind == node->kind;
  if (!matches || !nodes_.add_reference(node->id)) return std::nullopt;
  return NodeInfo{*node, node->file ? status.shown : *found};
}

Result<NodeInfo> Resolver::look_up(Name name, pid_t thread) {
  RAGFS_ASSIGN_OR_RETURN(const Path path, path_of(name));
  const Result<void> parent = take_lookup_error(name.parent, thread);
  Result<NodeInfo> found = parent ? find(name, path, thread) : std::unexpected(parent.error());
  if (found || errno_of(found.error()) == ENOENT) {
    const MutexLock lock(mutex_);
    lookup_errors_.erase(thread);
    return found;
  }
  const std::optional<Node> known = nodes_.newest(path);
  if (!known || !nodes_.add_reference(known->id)) return found;
  if (known->file) {
    record_lookup_error(thread, {known->id, found.error(), Deadline::never()});
    return NodeInfo{*known, known->file->status().shown, /*is_confirmed=*/false};
  }
  // The storage has failed, so reply with the directory or symlink that this mount already knows. The error need not be
  // saved, because the kernel's next request asks the storage again, and fails if the outage continues. But if the
  // lookup of a directory has timed out, save that error, so that the lookup of the next name in the path does not ask
  // the storage. Otherwise a storage that does not answer would cost one timeout for each directory of the path.
  if (known->kind == FileKind::directory && found.error().code == ErrorCode::timeout) {
    record_lookup_error(thread, {known->id, found.error(), Deadline::in_ms(kDirectoryErrorMs)});
  }
  return NodeInfo{*known, {.kind = known->kind}, /*is_confirmed=*/false};
}

void Resolver::record_lookup_error(pid_t thread, LookupError error) {
  const MutexLock lock(mutex_);
  if (lookup_errors_.size() == kMaxThreadRecords) lookup_errors_.clear();
  lookup_errors_.insert_or_assign(thread, std::move(error));
}

Result<void> Resolver::take_lookup_error(NodeId id, pid_t thread) {
  const MutexLock lock(mutex_);
  const auto found = lookup_errors_.find(thread);
  if (found == lookup_errors_.end() || found->second.id != id || found->second.expiry.expired()) return {};
  return std::unexpected(std::move(lookup_errors_.extract(found).mapped().error));
}

Result<NodeInfo> Resolver::find(Name name, PathView path, pid_t thread) {
  // First try without the path's lock, because an upload holds that lock, and a long upload must not delay `ls -l`. The
  // lock is not needed if the backend still has the file or directory that this mount already knows at the path.
  if (const std::optional<Node> known = nodes_.newest(path); known && !is_retrying(path, thread)) {
    Result<FileInfo> found = stat(path);
    if (std::optional<NodeInfo> same = reuse(known, found)) return *std::move(same);
    if (!found && !is_missing(found)) return std::unexpected(std::move(found.error()));
  }
  RAGFS_ASSIGN_OR_RETURN(const LockedPaths locked, lock_names({name}, PathLockKind::exact));
  return look_up_locked(locked.paths[0], thread);
}

Result<NodeInfo> Resolver::look_up_locked(PathView path, pid_t thread) {
  Result<FileInfo> found = stat(path);
  std::optional<FileContent> content;
  if (found && found->kind == FileKind::file && is_retrying(path, thread)) {
    // This thread's open has just failed with ESTALE, and the kernel retries it only once. Read the data now and hold
    // it for that retry, so that the second open succeeds even if the file changes again.
    Result<FileContent> read = read_for_open(services_.tree, path, found->size, OpenCheck::readable_to_end);
    found = read ? Result<FileInfo>(file_info_of(read->meta)) : std::unexpected(read.error());
    if (read) content = *std::move(read);
  }
  RAGFS_ASSIGN_OR_RETURN(NodeInfo result, reuse_or_add(path, found, thread));
  if (content) result.node.file->reserve(*content, thread);
  return result;
}

Result<NodeInfo> Resolver::reuse_or_add(PathView path, const Result<FileInfo>& found, pid_t thread) {
  const std::optional<Node> known = nodes_.newest(path);
  if (std::optional<NodeInfo> same = reuse(known, found)) return *std::move(same);

  // The stored file differs from the version that this mount knows. But the mount may have caused the difference
  // itself, for example with an upload that was applied although it returned an error. In that case it is still the
  // same file, so keep its FUSE node.
  const bool storage_has_answered = found || is_missing(found);
  if (known && known->file && storage_has_answered) {
    RAGFS_ASSIGN_OR_RETURN(const PathLeadsTo target, known->file->match_lookup(path, found));
    if (target == PathLeadsTo::this_file && nodes_.add_reference(known->id))
      return NodeInfo{*known, known->file->status().shown};
  }

  if (!found) {
    on_failed_lookup(thread);
    if (is_missing(found)) return refuse(ENOENT);
    return std::unexpected(found.error());
  }
  std::shared_ptr<File> file;
  if (found->kind == FileKind::file) file = std::make_shared<File>(services_, *found);
  return NodeInfo{nodes_.add(path, found->kind, std::move(file)), *found};
}

void Resolver::on_open(PathView path, pid_t thread, bool is_stale) {
  const MutexLock lock(mutex_);
  if (retries_.size() == kMaxThreadRecords) retries_.clear();
  if (is_stale) {
    retries_.insert_or_assign(thread, Retry{Path(path)});
  } else {
    retries_.erase(thread);
  }
}

bool Resolver::is_retrying(PathView path, pid_t thread) {
  const MutexLock lock(mutex_);
  const auto found = retries_.find(thread);
  return found != retries_.end() && found->second.path.view() == path;
}

// After an open has failed with ESTALE, `retries_` records that the kernel will repeat the thread's lookup and open. If
// the lookup fails, as for a removed file, no open follows, so this function removes the record. It does so only at the
// second failure, because the kernel repeats a failed lookup of a name that it already knew. That further lookup may
// find a new file, and the open then follows after all.
void Resolver::on_failed_lookup(pid_t thread) {
  const MutexLock lock(mutex_);
  const auto found = retries_.find(thread);
  if (found == retries_.end()) return;
  if (std::exchange(found->second.has_failed_lookup, true)) retries_.erase(found);
}

}  // namespace ragfs::fuse
