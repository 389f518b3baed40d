#include "ragfs/fuse/operations.h"

#include <fmt/format.h>
#include <unistd.h>

#include "ragfs/base/check.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fuse/errors.h"
#include "ragfs/fuse/retry.h"

namespace ragfs::fuse {

Operations::Operations(const MountOptions& options, const FileServices& services, NodeTable& nodes, Resolver& resolver,
                       DirectoryWriter& writer, WriteBack& write_back, Writers& writers)
    : options_(options),
      is_root_(::getuid() == 0),
      tree_(services.tree),
      monitor_(services.monitor),
      nodes_(nodes),
      resolver_(resolver),
      writer_(writer),
      write_back_(write_back),
      writers_(writers) {}

// --- Attributes ---

uint32_t Operations::mode_of(const NodeInfo& found) const {
  if (tree_.stores_attributes(found.node.path)) return found.info.mode & 07777;
  return found.info.is_dir() ? options_.dir_mode : options_.file_mode;
}

// With allow_other, the kernel has already checked the permission bits, so they are not checked again. Without that
// option, only the user who mounted can send requests, so the owner's permission bits apply.
Result<void> Operations::check_access(NodeId id, int wanted, pid_t thread) {
  RAGFS_RETURN_IF_ERROR(resolver_.take_lookup_error(id, thread));
  RAGFS_ASSIGN_OR_RETURN(const NodeInfo found, resolver_.describe(id));
  if (options_.allow_other) return {};
  const uint32_t mode = mode_of(found);
  int allowed = static_cast<int>(mode >> 6);
  if (is_root_) allowed |= R_OK | W_OK;
  if (is_root_ && (found.info.is_dir() || (mode & 0111) != 0)) allowed |= X_OK;
  return (wanted & ~allowed) == 0 ? Result<void>() : refuse(EACCES);
}

bool Operations::stores_directory_attributes(const Node& node) const {
  return node.kind == FileKind::directory && !node.is_unlinked && tree_.stores_attributes(node.path);
}

Result<void> Operations::set_mode(NodeId id, uint32_t mode) {
  RAGFS_ASSIGN_OR_RETURN(const LockedNode node, resolver_.lock(id));
  if (node.file) {
    return retry_until(tree_.retry_deadline(), tree_.traits(node.path),
                       [&] { return node.file->set_mode(node.path, mode); });
  }
  if (!stores_directory_attributes(node)) return {};
  return tree_.fs().chmod(call_context(), node.path, mode & 07777);
}

Result<void> Operations::set_mtime(NodeId id, std::optional<int64_t> mtime_ns) {
  RAGFS_ASSIGN_OR_RETURN(const LockedNode node, resolver_.lock(id));
  if (node.file) {
    return retry_until(tree_.retry_deadline(), tree_.traits(node.path),
                       [&] { return node.file->set_mtime(node.path, mtime_ns); });
  }
  if (!stores_directory_attributes(node)) return {};
  return tree_.fs().set_mtime(call_context(), node.path, mtime_ns.value_or(Clock::system().wall_ns()));
}

Result<void> Operations::truncate(NodeId id, uint64_t size, pid_t thread) {
  RAGFS_ASSIGN_OR_RETURN(const LockedNode node, resolver_.lock(id));
  RAGFS_ASSIGN_OR_RETURN(const Descriptor descriptor,
                         open_locked(node, size == 0 ? O_WRONLY | O_TRUNC : O_WRONLY, thread));
  Result<void> done = node.file->resize(node.path, size);
  if (done) done = node.file->flush(node.path, FlushCause::sync, tree_.retry_deadline());
  node.file->close(descriptor.access);
  // `keeps_pages` false means that the reply to this open must tell the kernel to drop the file's cached pages. But
  // this open was made by the mount itself, so it has no reply. Make the next open tell the kernel instead.
  if (!descriptor.keeps_pages) node.file->suspect_pages();
  write_back_.update(node);
  return done;
}

// --- Descriptors ---

// The index guard must refuse before the data is staged, because many programs ignore the result of close(), and a
// write through mmap() has no result. So a guarded file opens only for appending, like one with `chattr +a`.
Result<void> Operations::check_replacement(const Node& node, uint64_t first_byte) {
  const bool is_new = node.file->may_be_temporary() || node.file->status().stored_state == StoredFile::State::absent;
  if (is_new || node.is_unlinked) return {};
  return retry_until(tree_.retry_deadline(), tree_.traits(node.path),
                     [&] { return tree_.index_guard().check_replacement(call_context(), node.path, first_byte); });
}

Result<Descriptor> Operations::open_locked(const Node& node, int flags, pid_t thread) {
  const bool reads = (flags & O_ACCMODE) != O_WRONLY;
  const bool writes = access_of(flags) != Access::read;
  Result<void> allowed = check_access(node.id, (reads ? R_OK : 0) | (writes ? W_OK : 0), thread);
  if (allowed && writes) allowed = tree_.check_changeable(node.path);
  if (allowed && writes) allowed = write_back_.check_backlog();
  if (allowed && writes && (flags & (O_APPEND | O_TRUNC)) != O_APPEND) allowed = check_replacement(node, 0);
  RAGFS_RETURN_IF_ERROR(allowed);
  node.file->expire_pages(node.path, tree_.pages_expiry(node.path));
  Result<Descriptor> descriptor = node.file->open(node.path, flags, thread);
  resolver_.on_open(node.path, thread, failed_with(descriptor, ErrorCode::stale_handle));
  return descriptor;
}

Result<Descriptor> Operations::open(NodeId id, int flags, pid_t thread) {
  RAGFS_ASSIGN_OR_RETURN(const LockedNode node, resolver_.lock(id));
  Result<Descriptor> descriptor = open_locked(node, flags, thread);
  if (!descriptor) return descriptor;
  nodes_.add_reference(id);
  if (descriptor->access == Access::read) return descriptor;
  descriptor->writer = writers_.add(node.inode_number, flags, thread, node.file->status().unknown_appends);
  write_back_.update(node);
  return descriptor;
}

Result<CreatedFile> Operations::create(Name name, int flags, uint32_t mode, pid_t thread) {
  // Check the parent directory now. A new file usually reaches the storage only in close(), so the program would
  // otherwise learn too late that the parent is missing or not writable.
  Result<void> allowed = check_access(name.parent, W_OK, thread);
  if (allowed) allowed = write_back_.check_backlog();
  RAGFS_RETURN_IF_ERROR(allowed);
  Result<CreatedFile> created = writer_.create(name, flags, mode);
  if (!created) return created;
  nodes_.add_reference(created->node.id);
  created->descriptor.writer = writers_.add(created->node.inode_number, flags | O_CREAT, thread, /*unknown_appends=*/0);
  if (const Result<LockedNode> node = resolver_.lock(created->node.id)) write_back_.update(*node);
  return created;
}

void Operations::release(NodeId id, Descriptor descriptor) {
  if (const Result<LockedNode> node = resolver_.lock(id)) {
    // Closing a descriptor that is open for writing may remove a large staged file, which is slow, so let another
    // thread receive the next requests. Do that only after taking the lock, so that a following open of this file waits
    // until this close has finished.
    if (descriptor.access != Access::read) tree_.before_blocking();
    File& file = *node->file;
    file.close(descriptor.access);
    RAGFS_DCHECK((descriptor.access == Access::read) == (descriptor.writer == kNoWriter));
    if (descriptor.access != Access::read) {
      // Upload if no other open of the file for writing is left, or if this open has changes that no close(2) has
      // uploaded. Such changes can come from mmap(), whose pages the kernel may send after the last close(2). Make only
      // one attempt, because no program waits for the result of a RELEASE; WriteBack does the retries.
      const bool uploads =
          !file.descriptors().has_writers() || writers_.awaits_close(node->inode_number, descriptor.writer);
      writers_.remove(node->inode_number, descriptor.writer);
      if (uploads && !file.has_failed()) (void)file.flush(node->path, FlushCause::implicit, Deadline::at_ns(0));
      write_back_.update(*node);
    }
  }
  nodes_.forget(id, 1);
}

// --- Data ---

Result<Bytes> Operations::read(NodeId id, uint64_t offset, uint64_t size) {
  Result<LockedNode> node = resolver_.lock(id, PathLockKind::shared);
  RAGFS_RETURN_IF_ERROR(node);
  Result<Bytes> data = node->file->read(node->path, offset, size);
  if (!failed_with(data, ErrorCode::stale_handle)) return data;

  // The stored version has changed. One of our own requests, whose reply was lost, may have changed it. In that case
  // check_outcome(), which needs the exclusive lock, adopts the new version, and a second read can succeed.
  node->held.release();
  node = resolver_.lock(id);
  RAGFS_RETURN_IF_ERROR(node);
  RAGFS_RETURN_IF_ERROR(node->file->check_outcome(node->path));
  return node->file->read(node->path, offset, size);
}

Result<void> Operations::write(NodeId id, uint64_t offset, std::string_view data, WriteKind kind, Caller caller) {
  RAGFS_ASSIGN_OR_RETURN(const LockedNode node, resolver_.lock(id));
  if (kind == WriteKind::mapped_page) {
    writers_.on_mapped_write(node.inode_number);
  } else {
    writers_.on_write(node.inode_number, caller);
  }
  if (kind == WriteKind::append) return node.file->append(node.path, offset, data, caller.thread);
  Result<void> written;
  if (writers_.is_for_appending(node.inode_number, caller.writer)) written = check_replacement(node, offset);
  if (written) written = node.file->write(node.path, offset, data);
  // Log and count the failed write of a mapped page, because the program may never call msync() and see the error.
  if (!written && kind == WriteKind::mapped_page) monitor_.on_lost_write(node.path, written.error());
  return written;
}

Result<void> Operations::resize(NodeId id, uint64_t size, Caller caller) {
  RAGFS_ASSIGN_OR_RETURN(const LockedNode node, resolver_.lock(id));
  if (writers_.is_for_appending(node.inode_number, caller.writer)) RAGFS_RETURN_IF_ERROR(check_replacement(node, size));
  writers_.on_resize(node.inode_number, caller);
  return node.file->resize(node.path, size);
}

// Returns an error if an append to the file may or may not have been stored, and the caller's descriptor has not
// reported that yet. As with write errors on a local disk, every open for writing gets the error, no matter whose
// upload has failed.
Result<void> Operations::report_unknown_appends(const Node& node, FlushCause cause, Caller caller) {
  const uint64_t count = node.file->status().unknown_appends;
  if (!writers_.has_unknown_appends(node.inode_number, caller.writer, count)) return {};
  if (cause == FlushCause::sync || !writers_.may_lose_result(node.inode_number, caller)) {
    writers_.acknowledge_appends(node.inode_number, caller.writer, count);
  }
  return fail(ErrorCode::io, fmt::format("{}: the outcome of an append is unknown; search the log for append_unknown",
                                         node.path.text()));
}

Result<void> Operations::flush(const LockedNode& node, FlushCause cause, Caller caller, Deadline deadline) {
  Result<void> flushed = node.file->flush(node.path, cause, deadline);
  if (!flushed && !is_interrupted()) writers_.on_failure(node.inode_number, caller.writer, errno_of(flushed.error()));
  return flushed ? report_unknown_appends(node, cause, caller) : flushed;
}

int Operations::earlier_errno(const Node& node, Caller caller) {
  return node.file->status().is_failing ? writers_.last_errno(node.inode_number, caller.writer) : 0;
}

Result<void> Operations::close(NodeId id, Caller caller) {
  RAGFS_ASSIGN_OR_RETURN(const Node unlocked, nodes_.get(id));
  if (!writers_.uploads_at_close(unlocked.inode_number, caller)) {
    // This close does not upload, but it repeats the error of an earlier close or fsync of the same open file, which
    // the writing process may have missed. For example, in `timeout 9 PROGRAM > f`, PROGRAM may exit without checking
    // its close. `timeout` then gets the error when it closes its own copy of the descriptor, and reports it.
    const int error_number = earlier_errno(unlocked, caller);
    if (error_number != 0) return refuse(error_number);
    return {};
  }
  RAGFS_ASSIGN_OR_RETURN(const LockedNode node, resolver_.lock_between_appends(id, caller.thread));
  // If the last close or fsync of this open file has failed, make only one attempt. Otherwise each command of a script
  // that writes to this descriptor would wait for the whole retry period during the same outage.
  const Deadline deadline = earlier_errno(node, caller) == 0 ? tree_.retry_deadline() : Deadline::at_ns(0);
  // After a failed write, FlushCause::close would discard the incomplete contents. Avoid that if the process has
  // another copy of the descriptor, because it can still repeat the write through that copy.
  const bool keeps_gap = node.file->has_gap() && writers_.has_copy(node.inode_number, caller);
  RAGFS_RETURN_IF_ERROR(flush(node, keeps_gap ? FlushCause::implicit : FlushCause::close, caller, deadline));
  writers_.on_uploaded(node.inode_number, caller.writer);
  return {};
}

Result<void> Operations::sync(NodeId id, Caller caller) {
  RAGFS_ASSIGN_OR_RETURN(const LockedNode node, resolver_.lock_between_appends(id, caller.thread));
  if (node.file) {
    RAGFS_RETURN_IF_ERROR(flush(node, FlushCause::sync, caller, tree_.retry_deadline()));
  }
  const bool is_durable = tree_.traits(node.path).guarantees.durability == Durability::sync;
  if (node.is_unlinked || is_durable) return {};
  Result<void> synced = tree_.fs().sync(call_context(), node.path);
  if (failed_with(synced, ErrorCode::not_supported) || is_missing(synced)) return {};
  return synced;
}

}  // namespace ragfs::fuse
