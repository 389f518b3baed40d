#include "ragfs/fuse/handlers.h"

#include <unistd.h>

#include <algorithm>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/timespec.h"
#include "ragfs/fuse/caller.h"
#include "ragfs/fuse/errors.h"
#include "ragfs/fuse/libfuse.h"
#include "ragfs/runtime/instance.h"

namespace ragfs::fuse {
namespace {

// How long the kernel may cache a file's attributes, and the result of looking up a directory's name. In contrast, the
// kernel never caches the lookup of a file's name, or a directory's attributes. Every open and stat therefore sends a
// request to this mount, so even the long timeout causes no stale reads (docs/internals/fuse.md).
constexpr double kFileAttributeTimeoutSeconds = 86'400;
constexpr double kDirectoryNameTimeoutSeconds = 1;

MountParts& parts_of(fuse_req_t request) { return *static_cast<MountParts*>(fuse_req_userdata(request)); }

Operations& operations_of(fuse_req_t request) { return parts_of(request).operations; }

pid_t thread_of(fuse_req_t request) { return fuse_req_ctx(request)->pid; }

// The kernel stores one integer, `fh`, for each open file. Its lowest kAccessBits bits say whether the file is open for
// reading, writing or both (Access). The higher bits identify the open(2) call if it was for writing (WriterId).
constexpr int kAccessBits = 2;

Descriptor descriptor_of(const fuse_file_info* file) {
  return {.access = static_cast<Access>(file->fh % (1U << kAccessBits)), .writer = file->fh >> kAccessBits};
}

Caller caller_of(fuse_req_t request, const fuse_file_info* file) {
  return {thread_of(request), descriptor_of(file).writer};
}

// Runs `operation`, and interrupts its waits if the process that made the request is killed. `operation` must not reply
// to the request, because a reply frees the request, which the check for an interruption still uses.
auto killable(fuse_req_t request, const auto& operation) {
  // Never interrupt during the first second. If the storage works, the uploads of a killed program then complete, so
  // its files are already stored when the process is gone.
  constexpr int64_t kGraceMs = 1'000;
  const Deadline grace = Deadline::in_ms(kGraceMs);
  const InterruptScope scope([request, grace] {
    if (!grace.expired()) return false;
    const FatalSignal signal = fatal_signal_of(thread_of(request));
    return signal == FatalSignal::unknown ? fuse_req_interrupted(request) != 0 : signal == FatalSignal::pending;
  });
  return operation();
}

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
  entry.attr_timeout = found.node.file && found.is_confirmed ? kFileAttributeTimeoutSeconds : 0;
  entry.entry_timeout = found.info.is_dir() ? kDirectoryNameTimeoutSeconds : 0;
  struct stat& status = entry.attr;
  status.st_ino = found.node.inode_number;
  status.st_mode = type_bits(found.node.kind) | parts.operations.mode_of(found);
  // For a directory, a link count of 1 tells programs like `find` that the number of subdirectories is unknown.
  status.st_nlink = found.node.is_unlinked ? 0 : 1;
  status.st_uid = parts.uid;
  status.st_gid = parts.gid;
  status.st_size = static_cast<off_t>(found.info.size);
  status.st_blocks = (status.st_size + S_BLKSIZE - 1) / S_BLKSIZE;
  status.st_atim = status.st_ctim = status.st_mtim = timespec_of_ns(found.info.mtime_ns);
  return entry;
}

// A reply can give the kernel a reference to an inode, or an open file, which the kernel releases later. If the reply
// cannot be delivered, the kernel never does so. This function and the handlers below then release it themselves.
void reply_entry(fuse_req_t request, const Result<NodeInfo>& found) {
  if (!found) return reply_error(request, found.error());
  MountParts& parts = parts_of(request);
  const fuse_entry_param entry = entry_of(parts, *found);
  if (fuse_reply_entry(request, &entry) != 0) parts.nodes.forget(entry.ino, 1);
}

// --- Attributes ---

void on_access(fuse_req_t request, fuse_ino_t id, int wanted) {
  const auto check = [&] { return operations_of(request).check_access(id, wanted, thread_of(request)); };
  reply_status(request, killable(request, check));
}

void reply_attributes(fuse_req_t request, NodeId id) {
  const Result<NodeInfo> found = killable(request, [&] { return parts_of(request).resolver.describe(id); });
  if (!found) return reply_error(request, found.error());
  const fuse_entry_param entry = entry_of(parts_of(request), *found);
  fuse_reply_attr(request, &entry.attr, entry.attr_timeout);
}

void on_getattr(fuse_req_t request, fuse_ino_t id, fuse_file_info* file) {
  const Result<void> looked_up = parts_of(request).resolver.take_lookup_error(id, thread_of(request));
  if (!looked_up && file == nullptr) return reply_error(request, looked_up.error());
  reply_attributes(request, id);
}

// Returns the modification time that the request asks for, or nullopt if it asks for the current time.
std::optional<int64_t> wanted_mtime_ns(const struct stat& wanted, int fields) {
  constexpr int64_t kMaxSeconds = INT64_MAX / kNsPerSec - 1;
  if ((fields & FUSE_SET_ATTR_MTIME_NOW) != 0) return std::nullopt;
  return std::clamp<int64_t>(wanted.st_mtim.tv_sec, -kMaxSeconds, kMaxSeconds) * kNsPerSec + wanted.st_mtim.tv_nsec;
}

Result<void> set_attributes(fuse_req_t request, NodeId id, const struct stat& wanted, int fields,
                            const fuse_file_info* file) {
  MountParts& parts = parts_of(request);
  // No backend stores owners, so a chown never has an effect. A request for another owner fails with EPERM, unless it
  // comes from root. Root is told that the chown has succeeded, because tar and rsync would otherwise fail when root
  // runs them.
  const bool changes_user = (fields & FUSE_SET_ATTR_UID) != 0 && wanted.st_uid != parts.uid;
  if (changes_user && fuse_req_ctx(request)->uid != 0) return refuse(EPERM);
  const auto size = static_cast<uint64_t>(wanted.st_size);
  Result<void> done;
  if ((fields & FUSE_SET_ATTR_SIZE) != 0) {
    done = file != nullptr ? parts.operations.resize(id, size, caller_of(request, file))
                           : parts.operations.truncate(id, size, thread_of(request));
  } else if ((fields & FUSE_SET_ATTR_MTIME) != 0) {
    done = parts.operations.set_mtime(id, wanted_mtime_ns(wanted, fields));
  }
  if (done && (fields & FUSE_SET_ATTR_MODE) != 0) done = parts.operations.set_mode(id, wanted.st_mode);
  return done;
}

void on_setattr(fuse_req_t request, fuse_ino_t id, struct stat* wanted, int fields, fuse_file_info* file) {
  const bool is_open = file != nullptr;
  const Result<void> looked_up = parts_of(request).resolver.take_lookup_error(id, thread_of(request));
  if (!looked_up && !is_open) return reply_error(request, looked_up.error());
  const Result<void> done = killable(request, [&] { return set_attributes(request, id, *wanted, fields, file); });
  if (!done) return reply_error(request, done.error());
  reply_attributes(request, id);
}

// Reports the capacity of the staging directory's disk. The capacity of the storage is unknown, and every file that is
// written must fit into the staging directory.
void on_statfs(fuse_req_t request, fuse_ino_t /*id*/) {
  struct statvfs status = {};
  if (::statvfs(parts_of(request).staging.directory().c_str(), &status) != 0) status.f_bsize = S_BLKSIZE;
  status.f_namemax = kMaxNameBytes;
  fuse_reply_statfs(request, &status);
}

// --- Files ---

void set_handle(fuse_file_info* file, Descriptor descriptor) {
  file->fh = (descriptor.writer << kAccessBits) | static_cast<uint64_t>(descriptor.access);
  file->keep_cache = descriptor.keeps_pages ? 1 : 0;
  file->noflush = descriptor.access == Access::read ? 1 : 0;
}

void on_open(fuse_req_t request, fuse_ino_t id, fuse_file_info* file) {
  Operations& operations = operations_of(request);
  const auto descriptor = killable(request, [&] { return operations.open(id, file->flags, thread_of(request)); });
  if (!descriptor) return reply_error(request, descriptor.error());
  set_handle(file, *descriptor);
  if (fuse_reply_open(request, file) != 0) operations.release(id, *descriptor);
}

Result<CreatedFile> create_file(fuse_req_t request, Name name, int flags, mode_t mode) {
  return killable(request, [&] { return operations_of(request).create(name, flags, mode, thread_of(request)); });
}

void on_create(fuse_req_t request, fuse_ino_t parent, const char* name, mode_t mode, fuse_file_info* file) {
  MountParts& parts = parts_of(request);
  const Result<CreatedFile> created = create_file(request, {parent, name}, file->flags, mode);
  if (!created) return reply_error(request, created.error());
  const fuse_entry_param entry = entry_of(parts, *created);
  set_handle(file, created->descriptor);
  if (fuse_reply_create(request, &entry, file) == 0) return;
  parts.operations.release(entry.ino, created->descriptor);
  parts.nodes.forget(entry.ino, 1);
}

void on_mknod(fuse_req_t request, fuse_ino_t parent, const char* name, mode_t mode, dev_t /*device*/) {
  if (!S_ISREG(mode)) return reply_status(request, refuse(EPERM));
  const Result<CreatedFile> created = create_file(request, {parent, name}, O_EXCL, mode);
  if (!created) return reply_error(request, created.error());
  operations_of(request).release(created->node.id, created->descriptor);
  reply_entry(request, NodeInfo(*created));
}

void on_read(fuse_req_t request, fuse_ino_t id, size_t size, off_t offset, fuse_file_info* /*file*/) {
  const auto read = [&] { return operations_of(request).read(id, static_cast<uint64_t>(offset), size); };
  const Result<Bytes> data = killable(request, read);
  if (!data) return reply_error(request, data.error());
  fuse_reply_buf(request, data->data(), data->size());
}

WriteKind write_kind_of(const fuse_file_info* file) {
  if (file->writepage != 0) return WriteKind::mapped_page;
  return (file->flags & O_APPEND) != 0 ? WriteKind::append : WriteKind::in_place;
}

void on_write(fuse_req_t request, fuse_ino_t id, const char* data, size_t size, off_t offset, fuse_file_info* file) {
  // Let another thread receive requests during a large write. The write may block, because the kernel throttles a
  // stream of such writes to the staging disk.
  constexpr size_t kSlowWriteBytes = 64 << 10;
  if (size >= kSlowWriteBytes) parts_of(request).loop.before_blocking();
  const WriteKind kind = write_kind_of(file);
  const auto write = [&] {
    return operations_of(request).write(id, static_cast<uint64_t>(offset), {data, size}, kind,
                                        caller_of(request, file));
  };
  // Do not abort the write of a memory-mapped page when the caller is killed. The kernel does not resend the page, so
  // its data would be lost.
  const Result<void> written = kind == WriteKind::mapped_page ? write() : killable(request, write);
  if (!written) return reply_error(request, written.error());
  fuse_reply_write(request, size);
}

void on_flush(fuse_req_t request, fuse_ino_t id, fuse_file_info* file) {
  const Caller caller = caller_of(request, file);
  // A read-only descriptor has nothing to upload. Only kernels older than Linux 5.16 send a FLUSH request for it,
  // because they ignore the flag `noflush` in our reply to the open.
  if (caller.writer == kNoWriter) return reply_status(request, {});
  // Let another thread receive requests, because close() may read the caller's descriptors from /proc, which is slow.
  parts_of(request).loop.before_blocking();
  reply_status(request, killable(request, [&] { return operations_of(request).close(id, caller); }));
}

void on_fsync(fuse_req_t request, fuse_ino_t id, int /*data_only*/, fuse_file_info* file) {
  reply_status(request, killable(request, [&] { return operations_of(request).sync(id, caller_of(request, file)); }));
}

void on_fsyncdir(fuse_req_t request, fuse_ino_t id, int /*data_only*/, fuse_file_info* /*directory*/) {
  reply_status(request, killable(request, [&] { return operations_of(request).sync(id, {thread_of(request)}); }));
}

void on_release(fuse_req_t request, fuse_ino_t id, fuse_file_info* file) {
  operations_of(request).release(id, descriptor_of(file));
  reply_status(request, {});
}

// --- Names ---

void on_lookup(fuse_req_t request, fuse_ino_t parent, const char* name) {
  const auto look_up = [&] { return parts_of(request).resolver.look_up({parent, name}, thread_of(request)); };
  reply_entry(request, killable(request, look_up));
}

void on_forget(fuse_req_t request, fuse_ino_t id, uint64_t references) {
  parts_of(request).nodes.forget(id, references);
  fuse_reply_none(request);
}

void on_mkdir(fuse_req_t request, fuse_ino_t parent, const char* name, mode_t mode) {
  const auto mkdir = [&] { return parts_of(request).writer.mkdir({parent, name}, mode); };
  reply_entry(request, killable(request, mkdir));
}

void on_unlink(fuse_req_t request, fuse_ino_t parent, const char* name) {
  const auto remove = [&] { return parts_of(request).writer.remove({parent, name}, /*is_directory=*/false); };
  reply_status(request, killable(request, remove));
}

void on_rmdir(fuse_req_t request, fuse_ino_t parent, const char* name) {
  const auto remove = [&] { return parts_of(request).writer.remove({parent, name}, /*is_directory=*/true); };
  reply_status(request, killable(request, remove));
}

void on_rename(fuse_req_t request, fuse_ino_t parent, const char* name, fuse_ino_t new_parent, const char* new_name,
               unsigned flags) {
  // Reject all flags of renameat2(), because RENAME_NOREPLACE would not be atomic among hosts. NFS also returns EINVAL
  // for them, and programs then fall back to a plain rename.
  if (flags != 0) return reply_status(request, refuse(EINVAL));
  const auto rename = [&] { return parts_of(request).writer.rename({parent, name}, {new_parent, new_name}); };
  reply_status(request, killable(request, rename));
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
  const Result<uint64_t> handle = killable(request, [&] { return reader.open(id); });
  if (!handle) return reply_error(request, handle.error());
  directory->fh = *handle;
  if (fuse_reply_open(request, directory) != 0) reader.close(*handle);
}

void on_readdir(fuse_req_t request, fuse_ino_t id, size_t size, off_t offset, fuse_file_info* directory) {
  const auto read = [&] { return parts_of(request).reader.read(id, directory->fh, /*from_start=*/offset == 0); };
  const auto snapshot = killable(request, read);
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
  // Do not let the kernel drop a file's cached pages when its modification time changes. Our own upload changes that
  // time, but not the data.
  connection->want &= ~static_cast<unsigned>(FUSE_CAP_AUTO_INVAL_DATA);
  // Turn off asynchronous direct I/O, because the parts of an append with O_DIRECT must arrive in order.
  connection->want &= ~static_cast<unsigned>(FUSE_CAP_ASYNC_DIO);
  connection->max_write = kMaxWriteBytes;
  connection->max_background = RequestLoop::kMaxThreads / 2;
}

}  // namespace

MountParts::MountParts(Instance& instance, MountOptions mount_options)
    : options(std::move(mount_options)),
      uid(options.uid.value_or(::getuid())),
      gid(options.gid.value_or(::getgid())),
      tree(instance, loop, options.retry_ms, options.accepted_risk),
      staging(options.staging_directory, options.directory),
      monitor(*instance.log(), staging),
      reader(tree, nodes, resolver, instance.is_caching()) {}

// There are no handlers for file locks. The kernel therefore implements flock() and fcntl() locks itself, and they
// exclude only the processes that use this mount.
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
          .fsyncdir = on_fsyncdir,
          .statfs = on_statfs,
          .access = on_access,
          .create = on_create};
}

}  // namespace ragfs::fuse
