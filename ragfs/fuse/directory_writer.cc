#include "ragfs/fuse/directory_writer.h"

#include <algorithm>

#include "ragfs/base/result_macros.h"
#include "ragfs/fuse/errors.h"
#include "ragfs/fuse/retry.h"

namespace ragfs::fuse {

Result<LockedPaths> DirectoryWriter::lock(std::initializer_list<Name> names) {
  Result<LockedPaths> locked = resolver_.lock_names(names, PathLockKind::subtree);
  if (!locked) return locked;
  for (const Path& path : locked->paths) {
    RAGFS_RETURN_IF_ERROR(tree_.check_changeable(path));
  }
  return locked;
}

Result<CreatedFile> DirectoryWriter::create(Name name, int flags, uint32_t mode) {
  RAGFS_ASSIGN_OR_RETURN(const LockedPaths locked, lock({name}));
  const Path& path = locked.paths[0];
  const auto file = std::make_shared<File>(services_, std::nullopt);
  RAGFS_ASSIGN_OR_RETURN(const Descriptor descriptor, file->create(path, flags, mode));
  Node node = nodes_.add(path, FileKind::file, file);
  nodes_.set_unstored(node.id, true);
  return CreatedFile{{std::move(node), file->status().shown}, descriptor};
}

Result<NodeInfo> DirectoryWriter::mkdir(Name name, uint32_t mode) {
  RAGFS_ASSIGN_OR_RETURN(const LockedPaths locked, lock({name}));
  const Path& path = locked.paths[0];
  const FileInfo info{.mode = tree_.stores_attributes(path) ? mode & 07777 : kDefaultDirMode,
                      .kind = FileKind::directory};
  RAGFS_RETURN_IF_ERROR(store_directory(path, info.mode));
  Node node = nodes_.add(path, FileKind::directory, nullptr);
  nodes_.set_unstored(node.id, tree_.traits(path).has_implicit_directories() && is_missing(tree_.stat(path)));
  return NodeInfo{std::move(node), info};
}

Result<void> DirectoryWriter::store_directory(PathView path, uint32_t mode) {
  if (tree_.traits(path).directories == DirectoryModel::flat_keys) return {};
  return retry_unless_applied(tree_.retry_deadline(), tree_.traits(path),
                              [&] { return tree_.fs().mkdir(call_context(), path, mode); });
}

bool DirectoryWriter::has_unstored_children(PathView path) {
  return std::ranges::any_of(nodes_.unstored_within(path), [&](const Node& node) { return node.path.view() != path; });
}

Result<void> DirectoryWriter::preserve_open_files(PathView path) {
  for (const Node& node : nodes_.within(path)) {
    if (!node.file || node.path.view() != path) continue;
    RAGFS_RETURN_IF_ERROR(node.file->preserve(path));
  }
  return {};
}

// Returns whether a removal or a move of `path` has taken effect although it returned `error`, as when only its reply
// was lost. The caller then treats it as a success, so that the NodeTable agrees with the storage.
bool DirectoryWriter::is_gone_despite(PathView path, const Error& error) {
  const FileSystemTraits& traits = tree_.traits(path);
  if (!may_be_applied(error)) return false;
  return is_missing(retry_until(tree_.retry_deadline(), traits, [&] { return tree_.stat_uncached(path); }));
}

// Keeps the directory `path` in existence after one of its entries was removed or moved. In an object store, a
// directory without a marker object disappears with its last entry, but `rm -r` and `git checkout` expect it to stay.
void DirectoryWriter::keep_directory(NodeId id, PathView path) {
  if (!tree_.traits(path).has_implicit_directories() || !is_missing(tree_.stat(path))) return;
  (void)store_directory(path, kDefaultDirMode);
  nodes_.set_unstored(id, is_missing(tree_.stat(path)));
}

Result<void> DirectoryWriter::remove(Name name, bool is_directory) {
  RAGFS_ASSIGN_OR_RETURN(const LockedPaths locked, lock({name}));
  const Path& path = locked.paths[0];
  if (is_directory) {
    // Check that the path is still a directory. The kernel caches the names of directories, so it may not have noticed
    // that another host has put a file there.
    RAGFS_ASSIGN_OR_RETURN(const FileInfo info, resolver_.stat(path));
    if (!info.is_dir()) return refuse(ENOTDIR);
    if (has_unstored_children(path)) return refuse(ENOTEMPTY);
  }
  // A program such as `sed -i` must be able to remove its temporary file, which OpenViking has not put into its index.
  if (const std::optional<Node> node = nodes_.newest(path); !node || !node->file || !node->file->may_be_temporary()) {
    RAGFS_RETURN_IF_ERROR(tree_.index_guard().check_removal(call_context(), path, /*recursive=*/false));
  }
  RAGFS_RETURN_IF_ERROR(preserve_open_files(path));
  Result<void> removed = retry_unless_applied(tree_.retry_deadline(), tree_.traits(path),
                                              [&] { return tree_.fs().remove(call_context(), path); });
  if (is_missing(removed) && !nodes_.unstored_within(path).empty()) removed = {};
  if (!removed && !only_left_its_lock(removed)) {
    if (!is_gone_despite(path, removed.error())) return removed;
    removed = {};
  }
  nodes_.unlink(path);
  keep_directory(name.parent, path.view().parent());
  return removed;
}

Result<void> DirectoryWriter::rename(Name from_name, Name to_name) {
  RAGFS_ASSIGN_OR_RETURN(const LockedPaths locked, lock({from_name, to_name}));
  const Path& from = locked.paths[0];
  const Path& to = locked.paths[1];
  if (from == to) return {};
  if (!tree_.in_same_mount(from, to)) return refuse(EXDEV);
  if (has_unstored_children(to)) return refuse(ENOTEMPTY);
  Result<void> moved = prepare_move(from);
  if (moved) moved = tree_.index_guard().check_move(call_context(), from, to);
  if (moved) moved = preserve_open_files(to);
  if (moved) {
    moved = retry_unless_applied(tree_.retry_deadline(), tree_.traits(from), [&] { return move_stored(from, to); });
    if (!moved && !only_left_its_lock(moved) && is_gone_despite(from, moved.error())) moved = {};
  }
  if (!moved && !only_left_its_lock(moved)) {
    check_open_files(from);
    return moved;
  }
  nodes_.rename(from, to);
  check_open_files(to);
  if (from_name.parent != to_name.parent) keep_directory(from_name.parent, from.view().parent());
  return moved;
}

// Learns the versions that a move has given to the files in use at or below `path`. Doing so at once leaves less time
// in which another host's write could be mistaken for the result of the move. A failure is harmless, because the next
// lookup or upload repeats the check.
void DirectoryWriter::check_open_files(PathView path) {
  for (const Node& node : nodes_.within(path)) {
    if (!node.file || !node.file->is_in_use()) continue;
    // Stop at the first error, because in an outage each further file would wait for its own timeout.
    if (!node.file->check_outcome(node.path)) return;
  }
}

// Uploads the pending changes of all files at or below `from`, and tells each File to expect a new version. Readers of
// the rename's target must get complete files, even if a file is still open or its last upload has failed.
Result<void> DirectoryWriter::prepare_move(PathView from) {
  for (const Node& node : nodes_.within(from)) {
    if (!node.file) continue;
    Result<void> prepared;
    if (node.file->has_pending_changes()) {
      prepared = node.file->flush(node.path, FlushCause::implicit, tree_.retry_deadline());
    }
    // If the upload conflicts with another writer, return EIO instead of ESTALE. After ESTALE, the kernel would repeat
    // the rename, and would move the other writer's file.
    if (failed_with(prepared, ErrorCode::stale_handle)) return fail(ErrorCode::io, prepared.error().message);
    if (prepared) prepared = node.file->expect_change(node.path);
    if (only_left_its_lock(prepared)) return with_effect(Effect::none, prepared);  // the move has not begun
    if (!prepared) return prepared;
  }
  return {};
}

Result<void> DirectoryWriter::move_stored(PathView from, PathView to) {
  constexpr int64_t kDirectoryTimeoutMs = 3'600'000;  // long, because an object store copies each file of a directory
  if (const std::optional<Node> source = nodes_.newest(from); source && source->file) {
    // A backend with the directory model `flat_keys`, a plain key-value store, does not replace the target of a rename,
    // so remove the target first. No reader can see that the target is briefly missing, because the backend's data is
    // private to this process and both paths are locked.
    if (tree_.traits(to).directories == DirectoryModel::flat_keys) (void)tree_.fs().remove(call_context(), to);
    return tree_.fs().replace(call_context(source->file->status().shown.size), from, to);
  }
  Result<void> moved = tree_.fs().rename({.deadline = Deadline::in_ms(kDirectoryTimeoutMs)}, from, to);
  // An encrypted mount refuses to move a non-empty directory to another OpenViking account, because its files are
  // encrypted for their present account. Return EXDEV, which makes `mv` copy the files instead.
  if (failed_with(moved, ErrorCode::invalid_operation) && moved.error().sys_errno != ENOLCK &&
      tree_.traits(from).costs.reads_whole) {
    return refuse(EXDEV);
  }
  if (!is_missing(moved) || !tree_.traits(from).has_implicit_directories() || nodes_.unstored_within(from).empty()) {
    return moved;
  }
  return is_missing(tree_.stat(to)) ? Result<void>() : refuse(ENOTEMPTY);
}

}  // namespace ragfs::fuse
