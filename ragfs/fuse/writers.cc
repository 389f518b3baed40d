#include "ragfs/fuse/writers.h"

#include <utility>

#include "ragfs/base/check.h"

namespace ragfs::fuse {

Writers::Writer& Writers::get(uint64_t inode, WriterId id) {
  RAGFS_DCHECK(by_inode_.contains(inode) && by_inode_[inode].contains(id));
  return by_inode_[inode][id];
}

WriterId Writers::add(uint64_t inode, int flags, pid_t thread, uint64_t unknown_appends) {
  const pid_t opener = find_process(thread).id;
  const MutexLock lock(mutex_);
  by_inode_[inode].emplace(++last_id_, Writer{opener, flags, unknown_appends});
  return last_id_;
}

bool Writers::awaits_close(uint64_t inode, WriterId id) {
  const MutexLock lock(mutex_);
  const std::set<pid_t>& responsible = get(inode, id).responsible;
  return !responsible.empty() && !responsible.contains(kUnknownProcess);
}

void Writers::remove(uint64_t inode, WriterId id) {
  const MutexLock lock(mutex_);
  std::map<WriterId, Writer>& writers = by_inode_[inode];
  RAGFS_DCHECK(writers.contains(id));
  writers.erase(id);
  if (writers.empty()) by_inode_.erase(inode);
}

void Writers::on_change(uint64_t inode, Caller caller) {
  if (caller.writer == kNoWriter) return;
  {
    const MutexLock lock(mutex_);
    if (get(inode, caller.writer).known_thread == caller.thread) return;
  }
  const pid_t process = find_process(caller.thread).id;
  const MutexLock lock(mutex_);
  Writer& writer = get(inode, caller.writer);
  writer.responsible.insert(process);
  writer.sole_author = writer.sole_author.value_or(process) == process ? process : kUnknownProcess;
  writer.known_thread = caller.thread;
  writer.ends_with_kill = false;
}

void Writers::on_mapped_change(uint64_t inode) {
  const MutexLock lock(mutex_);
  RAGFS_DCHECK(by_inode_.contains(inode));
  for (auto& [id, writer] : by_inode_[inode]) {
    if (access_of(writer.flags) == Access::read_write) writer.responsible.insert(writer.opener);
  }
}

CloseKind Writers::on_close(uint64_t inode, Caller caller) {
  const Process closer = find_process(caller.thread);
  pid_t opener = kUnknownProcess;
  bool is_only_writer = false;
  bool is_sole_author = false;
  bool may_be_early = false;
  {
    const MutexLock lock(mutex_);
    const Writer& writer = get(inode, caller.writer);
    if (closer.id == kUnknownProcess || writer.responsible.contains(kUnknownProcess)) return CloseKind::finished;
    opener = writer.opener;
    is_only_writer = by_inode_[inode].size() == 1;
    is_sole_author = writer.sole_author == closer.id;
    may_be_early = closer.state == ProcessState::running && !writer.responsible.empty();
    // An opener that changes nothing, such as `touch`, must not upload the unfinished file of another writer.
    const bool opener_uploads =
        writer.responsible.empty() && (is_only_writer || (writer.flags & (O_CREAT | O_TRUNC)) != 0);
    const bool is_responsible = opener_uploads ? closer.id == opener : writer.responsible.contains(closer.id);
    if (!is_responsible) return CloseKind::copy;
  }
  // With several writers, the remaining descriptor may belong to another one.
  const OpenCopies copies = is_only_writer ? open_copies_of(caller.thread, device_, inode) : OpenCopies::none_known;
  if (copies == OpenCopies::other || (copies == OpenCopies::only_standard_error && !is_sole_author)) {
    return may_be_early ? CloseKind::early : CloseKind::copy;
  }
  const bool is_passed_on = pass_to_ancestor(inode, caller.writer, closer, opener);
  const bool is_command = is_passed_on && may_be_early && is_redirected_to(opener, device_, inode);

  const MutexLock lock(mutex_);
  Writer& writer = get(inode, caller.writer);
  writer.responsible.erase(closer.id);
  writer.known_thread = -1;
  if (is_sole_author) writer.sole_author = kUnknownProcess;
  if (closer.state == ProcessState::killed) writer.ends_with_kill = true;
  if (is_command) return is_sole_author ? CloseKind::finished : CloseKind::early;
  if (is_passed_on) return CloseKind::copy;
  if (!writer.ends_with_kill && closer.state != ProcessState::terminated) return CloseKind::finished;
  if (writer.responsible.empty()) return CloseKind::killed;
  return closer.state == ProcessState::running ? CloseKind::early : CloseKind::copy;
}

bool Writers::admit_early_upload(uint64_t inode, WriterId id) {
  constexpr uint32_t kMaxEarlyUploads = 8;
  const MutexLock lock(mutex_);
  uint32_t& uploads = get(inode, id).early_uploads;
  if (uploads == kMaxEarlyUploads) return false;
  ++uploads;
  return true;
}

bool Writers::pass_to_ancestor(uint64_t inode, WriterId id, Process process, pid_t opener) {
  constexpr int kMaxAncestors = 8;
  for (int i = 0; i < kMaxAncestors && process.id != opener && process.parent != kUnknownProcess; ++i) {
    if (!has_file_open(process.parent, inode)) {
      process = process_of(process.parent);
      continue;
    }
    {
      const MutexLock lock(mutex_);
      if (!get(inode, id).responsible.insert(process.parent).second) return true;
    }
    // It may have closed the file just before it became responsible.
    if (has_file_open(process.parent, inode)) return true;
    const MutexLock lock(mutex_);
    get(inode, id).responsible.erase(process.parent);
  }
  return false;
}

uint64_t Writers::acknowledge(uint64_t inode, WriterId id, uint64_t unknown_appends) {
  if (id == kNoWriter) return 0;
  const MutexLock lock(mutex_);
  Writer& writer = get(inode, id);
  RAGFS_DCHECK(unknown_appends >= writer.unknown_appends);
  return unknown_appends - std::exchange(writer.unknown_appends, unknown_appends);
}

}  // namespace ragfs::fuse
