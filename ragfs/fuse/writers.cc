#include "ragfs/fuse/writers.h"

#include "ragfs/base/check.h"

namespace ragfs::fuse {

Writers::Writer& Writers::get(uint64_t inode, WriterId id) {
  RAGFS_DCHECK(by_inode_.contains(inode) && by_inode_[inode].contains(id));
  return by_inode_[inode][id];
}

WriterId Writers::add(uint64_t inode, int flags, pid_t thread, uint64_t unknown_appends) {
  const Writer writer{.opener = find_process(thread).id,
                      .flags = flags,
                      .unknown_appends = unknown_appends,
                      .has_changed_file = (flags & (O_CREAT | O_TRUNC)) != 0};
  const MutexLock lock(mutex_);
  by_inode_[inode].emplace(++last_id_, writer);
  return last_id_;
}

bool Writers::awaits_close(uint64_t inode, WriterId id) {
  const MutexLock lock(mutex_);
  return !get(inode, id).authors.empty();
}

bool Writers::is_for_appending(uint64_t inode, WriterId id) {
  if (id == kNoWriter) return false;
  const MutexLock lock(mutex_);
  return (get(inode, id).flags & (O_APPEND | O_CREAT | O_TRUNC)) == O_APPEND;
}

void Writers::remove(uint64_t inode, WriterId id) {
  const MutexLock lock(mutex_);
  std::map<WriterId, Writer>& writers = by_inode_[inode];
  RAGFS_DCHECK(writers.contains(id));
  writers.erase(id);
  if (writers.empty()) by_inode_.erase(inode);
}

void Writers::add_author(Writer& writer, pid_t process) {
  // `authors` holds the processes that have written since the last close that uploaded. A failed upload does not clear
  // the set, so it needs a size limit. Once the set is full, a further process is recorded as kUnknownProcess. A close
  // by any process then uploads the file, so the close of the unrecorded process is not missed.
  constexpr size_t kMaxAuthors = 1'024;
  writer.authors.insert(writer.authors.size() < kMaxAuthors ? process : kUnknownProcess);
  writer.has_changed_file = true;
}

void Writers::on_write(uint64_t inode, Caller caller) {
  if (caller.writer == kNoWriter) return;
  {
    const MutexLock lock(mutex_);
    if (get(inode, caller.writer).known_thread == caller.thread) return;
  }
  const pid_t process = find_process(caller.thread).id;
  const MutexLock lock(mutex_);
  Writer& writer = get(inode, caller.writer);
  add_author(writer, process);
  writer.known_thread = caller.thread;
}

// An ftruncate() by the process that opened the file does not count as a write. As after O_TRUNC, that process has
// probably not written its data yet, so closing one of several copies of its descriptor must not upload.
void Writers::on_resize(uint64_t inode, Caller caller) {
  if (caller.writer == kNoWriter) return;
  const pid_t process = find_process(caller.thread).id;
  const MutexLock lock(mutex_);
  Writer& writer = get(inode, caller.writer);
  writer.has_changed_file = true;
  if (process != writer.opener) add_author(writer, process);
}

void Writers::on_mapped_write(uint64_t inode) {
  const MutexLock lock(mutex_);
  RAGFS_DCHECK(by_inode_.contains(inode));
  for (auto& [id, writer] : by_inode_[inode]) {
    if (access_of(writer.flags) == Access::read_write) add_author(writer, writer.opener);
  }
}

void Writers::on_uploaded(uint64_t inode, WriterId id) {
  const MutexLock lock(mutex_);
  Writer& writer = get(inode, id);
  writer.authors.clear();
  writer.known_thread = -1;
  writer.last_errno = 0;
}

void Writers::on_failure(uint64_t inode, WriterId id, int error_number) {
  if (id == kNoWriter) return;
  const MutexLock lock(mutex_);
  get(inode, id).last_errno = error_number;
}

int Writers::last_errno(uint64_t inode, WriterId id) {
  const MutexLock lock(mutex_);
  return get(inode, id).last_errno;
}

bool Writers::uploads_at_close(uint64_t inode, Caller caller) {
  const pid_t closer = find_process(caller.thread).id;
  if (closer == kUnknownProcess) return true;
  {
    const MutexLock lock(mutex_);
    const Writer& writer = get(inode, caller.writer);
    if (writer.authors.contains(closer) || writer.authors.contains(kUnknownProcess)) return true;
    if (closer != writer.opener) return false;
    // Do not upload if nothing was changed through this open of the file, as with `touch`, and the file has a second
    // open for writing. The upload would store the unfinished data of that second open.
    if (!writer.has_changed_file && by_inode_[inode].size() > 1) return false;
  }
  return !has_copy(inode, caller);
}

bool Writers::has_copy(uint64_t inode, Caller caller) {
  {
    const MutexLock lock(mutex_);
    // If several opens of the file for writing are in use, /proc cannot show which of them a descriptor comes from.
    // Another descriptor of the process may then not be a copy of this one, so report that no copy is known.
    if (by_inode_[inode].size() > 1) return false;
  }
  return device_ != 0 && has_writable_descriptor(caller.thread, device_, inode);
}

bool Writers::may_lose_result(uint64_t inode, Caller caller) {
  const Process closer = find_process(caller.thread);
  if (closer.is_exiting) return true;
  {
    const MutexLock lock(mutex_);
    if (closer.id != get(inode, caller.writer).opener) return false;
  }
  return has_copy(inode, caller);
}

bool Writers::has_unknown_appends(uint64_t inode, WriterId id, uint64_t unknown_appends) {
  if (id == kNoWriter) return false;
  const MutexLock lock(mutex_);
  return unknown_appends > get(inode, id).unknown_appends;
}

void Writers::acknowledge_appends(uint64_t inode, WriterId id, uint64_t unknown_appends) {
  if (id == kNoWriter) return;
  const MutexLock lock(mutex_);
  get(inode, id).unknown_appends = unknown_appends;
}

}  // namespace ragfs::fuse
