#include "ragfs/fuse/handlers.h"

#include <unistd.h>

#include <algorithm>

#include "ragfs/base/one_shot_event.h"
#include "ragfs/base/timespec.h"
#include "ragfs/fuse/errors.h"
#include "ragfs/fuse/libfuse.h"
#include "ragfs/runtime/instance.h"

namespace ragfs::fuse {
namespace {

// The guarantee rests on two timeouts of 0: that of a file's name, and that of a directory's attributes. These are the
// other two (docs/internals/fuse.md).
constexpr double kFileAttributeTimeoutSeconds = 86'400;
constexpr double kDirectoryNameTimeoutSeconds = 1;

MountParts& parts_of(fuse_req_t request) { return *static_cast<MountParts*>(fuse_req_userdata(request)); }

Change descriptor_of(const fuse_file_info* file) { return static_cast<Change>(file->fh); }

// --- Replies ---

void reply_error(fuse_req_t request, const Error& error) {
  parts_of(request).monitor.on_failed_request(error);
  fuse_reply_err(request, errno_of(error));
}

void reply_status(fuse_req_t request, const Result<void>& result) {
  if (!result) return reply_error(request, result.error());
  fuse_reply_err(request, 0);
}

mode_t type_bits(FileKind kind) {
  if (kind == FileKind::file) return S_IFREG;
  return kind == FileKind::directory ? S_IFDIR : S_IFLNK;
}

fuse_entry_param entry_of(const MountParts& parts, const NodeInfo& found) {
  fuse_entry_param entry = {};
  entry.ino = found.node.id;
  entry.attr_timeout = found.node.file ? kFileAttributeTimeoutSeconds : 0;
  entry.entry_timeout = found.info.is_dir() ? kDirectoryNameTimeoutSeconds : 0;
  struct stat& status = entry.attr;
  status.st_ino = found.node.inode_number;
  status.st_mode = type_bits(found.node.kind) | (found.info.mode & 07777);
  status.st_nlink = found.node.is_unlinked ? 0 : 1;  // for a directory, 1 tells find that the count is unknown
  status.st_uid = parts.uid;
  status.st_gid = parts.gid;
  status.st_size = static_cast<off_t>(found.info.size);
  status.st_blocks = (status.st_size + S_BLKSIZE - 1) / S_BLKSIZE;
  status.st_atim = status.st_ctim = status.st_mtim = timespec_of_ns(found.info.mtime_ns);
  return entry;
}

// Here and below: if a reply fails, the kernel has not taken the reference or the descriptor.
void reply_entry(fuse_req_t request, const Result<NodeInfo>& found) {
  if (!found) return reply_error(request, found.error());
  MountParts& parts = parts_of(request);
  const fuse_entry_param entry = entry_of(parts, *found);
  if (fuse_reply_entry(request, &entry) != 0) parts.nodes.forget(entry.ino, 1);
}

// --- Attributes ---

// Checks R_OK, W_OK and X_OK. With allow_other, the kernel has done so. Otherwise the caller owns all files.
Result<void> check_access(MountParts& parts, NodeId id, int wanted) {
  const Result<NodeInfo> found = parts.resolver.describe(id);
  if (!found) return std::unexpected(found.error());
  const uint32_t mode = found->info.mode;
  const bool root_may_execute = found->info.is_dir() || (mode & 0111) != 0;
  const int allowed = parts.uid != 0 ? static_cast<int>(mode >> 6) : R_OK | W_OK | (root_may_execute ? X_OK : 0);
  return parts.options.allow_other || (wanted & ~allowed) == 0 ? Result<void>() : refuse(EACCES);
}

void on_access(fuse_req_t request, fuse_ino_t id, int wanted) {
  reply_status(request, check_access(parts_of(request), id, wanted));
}

void on_getattr(fuse_req_t request, fuse_ino_t id, fuse_file_info* /*file*/) {
  const Result<NodeInfo> found = parts_of(request).resolver.describe(id);
  if (!found) return reply_error(request, found.error());
  const fuse_entry_param entry = entry_of(parts_of(request), *found);
  fuse_reply_attr(request, &entry.attr, entry.attr_timeout);
}

Result<Change> open_node(fuse_req_t request, const Node& node, int flags) {
  MountParts& parts = parts_of(request);
  const int access = flags & O_ACCMODE;
  const int wanted = (access != O_WRONLY ? R_OK : 0) | (access != O_RDONLY || (flags & O_TRUNC) != 0 ? W_OK : 0);
  Result<void> allowed = check_access(parts, node.id, wanted);
  if (allowed && (wanted & W_OK) != 0) allowed = parts.tree.check_changeable(node.path);
  if (!allowed) return std::unexpected(std::move(allowed.error()));
  const pid_t thread = fuse_req_ctx(request)->pid;
  Result<Change> descriptor = node.file->open(node.path, flags, thread);
  parts.resolver.on_open(node.path, thread, failed_with(descriptor, ErrorCode::stale_handle));
  return descriptor;
}

// No close() follows truncate(2), so it uploads at once.
Result<void> truncate_by_name(fuse_req_t request, const Node& node, uint64_t size) {
  const Result<Change> descriptor = open_node(request, node, size == 0 ? O_WRONLY | O_TRUNC : O_WRONLY);
  if (!descriptor) return std::unexpected(descriptor.error());
  Result<void> done = node.file->resize(node.path, size, *descriptor);
  if (done) done = node.file->flush(node.path);
  node.file->close(node.path, *descriptor);
  return done;
}

// Returns nothing for the current time.
std::optional<int64_t> wanted_mtime_ns(const struct stat& wanted, int fields) {
  constexpr int64_t kMaxSeconds = INT64_MAX / kNsPerSec - 1;
  if ((fields & FUSE_SET_ATTR_MTIME_NOW) != 0) return std::nullopt;
  return std::clamp<int64_t>(wanted.st_mtim.tv_sec, -kMaxSeconds, kMaxSeconds) * kNsPerSec + wanted.st_mtim.tv_nsec;
}

// An object store gives a touched file a new version. After an earlier touch or rename, its descriptors may belong to
// several nodes, which must all follow.
Result<void> set_file_mtime(MountParts& parts, const Node& node, std::optional<int64_t> mtime_ns) {
  if (mtime_ns || !parts.tree.traits(node.path).object_store) return node.file->set_mtime(node.path, mtime_ns);
  std::vector<Node> followers = parts.nodes.within(node.path);
  std::erase_if(followers, [&](const Node& other) {
    return other.id == node.id || other.path != node.path || !other.file || !other.file->can_follow(node.path);
  });
  if (Result<void> touched = node.file->set_mtime(node.path, mtime_ns); !touched) return touched;
  for (const Node& follower : followers) follower.file->follow(node.path);
  return {};
}

Result<void> set_file_attributes(fuse_req_t request, const Node& node, const struct stat& wanted, int fields,
                                 const fuse_file_info* file) {
  Result<void> done;
  if ((fields & FUSE_SET_ATTR_SIZE) != 0) {
    const auto size = static_cast<uint64_t>(wanted.st_size);
    done = file != nullptr ? node.file->resize(node.path, size, descriptor_of(file))
                           : truncate_by_name(request, node, size);
  } else if ((fields & FUSE_SET_ATTR_MTIME) != 0) {
    done = set_file_mtime(parts_of(request), node, wanted_mtime_ns(wanted, fields));
  }
  return done && (fields & FUSE_SET_ATTR_MODE) != 0 ? node.file->set_mode(node.path, wanted.st_mode) : done;
}

Result<void> set_directory_attributes(Tree& tree, const Node& node, const struct stat& wanted, int fields) {
  Result<void> done;
  if (node.kind != FileKind::directory || node.is_unlinked || !tree.stores_attributes(node.path)) return done;
  if ((fields & FUSE_SET_ATTR_MTIME) != 0) {
    const int64_t time_ns = wanted_mtime_ns(wanted, fields).value_or(Clock::system().wall_ns());
    done = tree.fs().set_mtime(call_context(), node.path, time_ns);
  }
  if (done && (fields & FUSE_SET_ATTR_MODE) != 0)
    done = tree.fs().chmod(call_context(), node.path, wanted.st_mode & 07777);
  return done;
}

void on_setattr(fuse_req_t request, fuse_ino_t id, struct stat* wanted, int fields, fuse_file_info* file) {
  MountParts& parts = parts_of(request);
  // No backend stores owners. Root's chown succeeds, because tar and rsync fail otherwise.
  const bool changes_user = (fields & FUSE_SET_ATTR_UID) != 0 && wanted->st_uid != parts.uid;
  if (changes_user && fuse_req_ctx(request)->uid != 0) return reply_status(request, refuse(EPERM));
  Result<LockedNode> node = parts.resolver.lock(id);
  if (!node) return reply_error(request, node.error());
  const Result<void> done = node->file ? set_file_attributes(request, *node, *wanted, fields, file)
                                       : set_directory_attributes(parts.tree, *node, *wanted, fields);
  node->held.release();
  if (!done) return reply_error(request, done.error());
  on_getattr(request, id, file);
}

// The capacity of the storage is unknown, but every file must fit into the staging directory.
void on_statfs(fuse_req_t request, fuse_ino_t /*id*/) {
  struct statvfs status = {};
  if (::statvfs(parts_of(request).staging.directory().c_str(), &status) != 0) status.f_bsize = S_BLKSIZE;
  status.f_namemax = kMaxNameBytes;
  fuse_reply_statfs(request, &status);
}

// --- Files ---

void add_descriptor(MountParts& parts, NodeId id, Change descriptor, fuse_file_info* file) {
  parts.nodes.add_reference(id);
  file->fh = static_cast<uint64_t>(descriptor);
  file->keep_cache = 1;  // a node's data changes only through the kernel
  file->noflush = descriptor == Change::none ? 1 : 0;
}

void close_descriptor(MountParts& parts, NodeId id, Change descriptor) {
  if (const Result<LockedNode> node = parts.resolver.lock(id)) {
    if (descriptor != Change::none) parts.loop.before_blocking();  // removing a large staged file takes time
    node->file->close(node->path, descriptor);
  }
  parts.nodes.forget(id, 1);
}

void on_open(fuse_req_t request, fuse_ino_t id, fuse_file_info* file) {
  MountParts& parts = parts_of(request);
  Result<LockedNode> node = parts.resolver.lock(id);
  if (!node) return reply_error(request, node.error());
  const Result<Change> descriptor = open_node(request, *node, file->flags);
  node->held.release();
  if (!descriptor) return reply_error(request, descriptor.error());
  add_descriptor(parts, id, *descriptor, file);
  if (fuse_reply_open(request, file) != 0) close_descriptor(parts, id, *descriptor);
}

void on_create(fuse_req_t request, fuse_ino_t parent, const char* name, mode_t mode, fuse_file_info* file) {
  MountParts& parts = parts_of(request);
  // The storage would report a missing or protected parent only in close().
  if (const Result<void> allowed = check_access(parts, parent, W_OK); !allowed) return reply_status(request, allowed);
  const Result<CreatedFile> created = parts.writer.create({parent, name}, file->flags, mode);
  if (!created) return reply_error(request, created.error());
  const fuse_entry_param entry = entry_of(parts, *created);
  add_descriptor(parts, entry.ino, created->descriptor, file);
  if (fuse_reply_create(request, &entry, file) == 0) return;
  close_descriptor(parts, entry.ino, created->descriptor);
  parts.nodes.forget(entry.ino, 1);
}

void on_mknod(fuse_req_t request, fuse_ino_t parent, const char* name, mode_t mode, dev_t /*device*/) {
  if (!S_ISREG(mode)) return reply_status(request, refuse(EPERM));
  MountParts& parts = parts_of(request);
  const Result<CreatedFile> created = parts.writer.create({parent, name}, O_EXCL, mode);
  if (!created) return reply_error(request, created.error());
  parts.nodes.add_reference(created->node.id);
  close_descriptor(parts, created->node.id, created->descriptor);
  reply_entry(request, NodeInfo(*created));
}

void on_read(fuse_req_t request, fuse_ino_t id, size_t size, off_t offset, fuse_file_info* /*file*/) {
  Result<LockedNode> node = parts_of(request).resolver.lock(id, PathLockKind::shared);
  if (!node) return reply_error(request, node.error());
  const Result<Bytes> data = node->file->read(node->path, static_cast<uint64_t>(offset), size);
  node->held.release();
  if (!data) return reply_error(request, data.error());
  fuse_reply_buf(request, data->data(), data->size());
}

void on_write(fuse_req_t request, fuse_ino_t id, const char* data, size_t size, off_t offset, fuse_file_info* file) {
  constexpr size_t kSlowWriteBytes = 64 << 10;  // the kernel throttles a stream of such writes to the staging disk
  MountParts& parts = parts_of(request);
  if (size >= kSlowWriteBytes) parts.loop.before_blocking();
  Result<LockedNode> node = parts.resolver.lock(id);
  if (!node) return reply_error(request, node.error());
  const bool is_mapped = file->writepage != 0;
  const Change change = !is_mapped && (file->flags & O_APPEND) != 0 ? Change::append : descriptor_of(file);
  const Result<void> written =
      node->file->write(node->path, static_cast<uint64_t>(offset), {data, size}, change, fuse_req_ctx(request)->pid);
  node->held.release();
  if (!written && is_mapped) parts.monitor.on_lost_write(node->path, written.error());  // there may be no msync()
  if (!written) return reply_error(request, written.error());
  fuse_reply_write(request, size);
}

// If half of an append were uploaded, another host could append in the middle of it. The wait for the second half is
// bounded, because an append that happens to end at a page boundary has none.
Result<LockedNode> lock_between_appends(MountParts& parts, NodeId id, pid_t thread) {
  constexpr int kMaxWaitMs = 1'000;
  for (int waited_ms = 0;; ++waited_ms) {
    Result<LockedNode> node = parts.resolver.lock(id);
    if (!node || !node->file || !node->file->may_have_partial_append(thread) || waited_ms == kMaxWaitMs) return node;
    node->held.release();
    parts.loop.before_blocking();
    OneShotEvent().wait_until(Deadline::in_ms(1));
  }
}

Result<void> flush_node(fuse_req_t request, NodeId id, bool syncs) {
  MountParts& parts = parts_of(request);
  const Result<LockedNode> node = lock_between_appends(parts, id, fuse_req_ctx(request)->pid);
  if (!node) return std::unexpected(node.error());
  Result<void> done = node->file ? node->file->flush(node->path) : Result<void>();
  if (!done || !syncs || node->is_unlinked || parts.tree.traits(node->path).durability == Durability::sync) return done;
  done = parts.tree.fs().sync(call_context(), node->path);
  return failed_with(done, ErrorCode::not_supported) || is_missing(done) ? Result<void>() : done;
}

void on_flush(fuse_req_t request, fuse_ino_t id, fuse_file_info* file) {
  if (descriptor_of(file) == Change::none) return reply_status(request, {});  // Linux before 5.16 ignores noflush
  reply_status(request, flush_node(request, id, /*syncs=*/false));
}

void on_fsync(fuse_req_t request, fuse_ino_t id, int /*data_only*/, fuse_file_info* /*file*/) {
  reply_status(request, flush_node(request, id, /*syncs=*/true));
}

void on_release(fuse_req_t request, fuse_ino_t id, fuse_file_info* file) {
  close_descriptor(parts_of(request), id, descriptor_of(file));
  reply_status(request, {});
}

// --- Names ---

void on_lookup(fuse_req_t request, fuse_ino_t parent, const char* name) {
  reply_entry(request, parts_of(request).resolver.look_up({parent, name}, fuse_req_ctx(request)->pid));
}

void on_forget(fuse_req_t request, fuse_ino_t id, uint64_t references) {
  parts_of(request).nodes.forget(id, references);
  fuse_reply_none(request);
}

void on_mkdir(fuse_req_t request, fuse_ino_t parent, const char* name, mode_t mode) {
  reply_entry(request, parts_of(request).writer.mkdir({parent, name}, mode));
}

void on_unlink(fuse_req_t request, fuse_ino_t parent, const char* name) {
  reply_status(request, parts_of(request).writer.remove({parent, name}, /*is_directory=*/false));
}

void on_rmdir(fuse_req_t request, fuse_ino_t parent, const char* name) {
  reply_status(request, parts_of(request).writer.remove({parent, name}, /*is_directory=*/true));
}

void on_rename(fuse_req_t request, fuse_ino_t parent, const char* name, fuse_ino_t new_parent, const char* new_name,
               unsigned flags) {
  // RENAME_NOREPLACE would not be atomic among hosts. Programs fall back after EINVAL, which NFS returns too.
  if (flags != 0) return reply_status(request, refuse(EINVAL));
  reply_status(request, parts_of(request).writer.rename({parent, name}, {new_parent, new_name}));
}

void on_readlink(fuse_req_t request, fuse_ino_t id) {
  const Result<Node> node = parts_of(request).nodes.get(id);
  if (!node) return reply_error(request, node.error());
  const Result<std::string> target = parts_of(request).tree.read_link(node->path);
  if (!target) return reply_error(request, target.error());
  fuse_reply_readlink(request, target->c_str());
}

// --- Listings ---

void on_opendir(fuse_req_t request, fuse_ino_t id, fuse_file_info* directory) {
  DirectoryReader& reader = parts_of(request).reader;
  const Result<uint64_t> handle = reader.open(id);
  if (!handle) return reply_error(request, handle.error());
  directory->fh = *handle;
  if (fuse_reply_open(request, directory) != 0) reader.close(*handle);
}

void on_readdir(fuse_req_t request, fuse_ino_t id, size_t size, off_t offset, fuse_file_info* directory) {
  const auto snapshot = parts_of(request).reader.read(id, directory->fh, /*from_start=*/offset == 0);
  if (!snapshot) return reply_error(request, snapshot.error());
  ByteBuffer buffer(size);
  size_t used = 0;
  for (auto i = static_cast<size_t>(offset); i < (*snapshot)->size(); ++i) {
    const DirectoryEntry& entry = (**snapshot)[i];
    struct stat status = {};
    status.st_ino = entry.inode_number;
    status.st_mode = type_bits(entry.kind);
    const size_t needed = fuse_add_direntry(request, buffer.data() + used, size - used, entry.name.c_str(), &status,
                                            static_cast<off_t>(i + 1));
    if (needed > size - used) break;
    used += needed;
  }
  fuse_reply_buf(request, buffer.data(), used);
}

void on_releasedir(fuse_req_t request, fuse_ino_t /*id*/, fuse_file_info* directory) {
  parts_of(request).reader.close(directory->fh);
  reply_status(request, {});
}

void on_init(void* /*parts*/, fuse_conn_info* connection) {
  // An upload changes the time of a file, but not its data.
  connection->want &= ~static_cast<unsigned>(FUSE_CAP_AUTO_INVAL_DATA);
  // The parts of an append with O_DIRECT must arrive in order.
  connection->want &= ~static_cast<unsigned>(FUSE_CAP_ASYNC_DIO);
  connection->max_write = kMaxWriteBytes;
  connection->max_background = RequestLoop::kMaxThreads / 2;
}

}  // namespace

MountParts::MountParts(Instance& instance, MountOptions mount_options)
    : options(std::move(mount_options)),
      uid(::getuid()),
      gid(::getgid()),
      tree(instance, loop),
      staging(options.staging_directory, options.directory),
      monitor(*instance.log(), staging),
      reader(tree, nodes, resolver, instance.is_caching()) {}

// Without handlers for locks, the kernel implements flock() and fcntl() for this mount alone.
fuse_lowlevel_ops request_handlers() {
  return {.init = on_init,
          .lookup = on_lookup,
          .forget = on_forget,
          .getattr = on_getattr,
          .setattr = on_setattr,
          .readlink = on_readlink,
          .mknod = on_mknod,
          .mkdir = on_mkdir,
          .unlink = on_unlink,
          .rmdir = on_rmdir,
          .symlink = [](fuse_req_t request, const char*, fuse_ino_t, const char*) { fuse_reply_err(request, EPERM); },
          .rename = on_rename,
          .link = [](fuse_req_t request, fuse_ino_t, fuse_ino_t, const char*) { fuse_reply_err(request, EPERM); },
          .open = on_open,
          .read = on_read,
          .write = on_write,
          .flush = on_flush,
          .release = on_release,
          .fsync = on_fsync,
          .opendir = on_opendir,
          .readdir = on_readdir,
          .releasedir = on_releasedir,
          .fsyncdir = on_fsync,
          .statfs = on_statfs,
          .access = on_access,
          .create = on_create};
}

}  // namespace ragfs::fuse
