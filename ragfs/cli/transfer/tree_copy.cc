#include "ragfs/cli/transfer/tree_copy.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <deque>
#include <map>
#include <optional>
#include <utility>

#include "ragfs/base/sync.h"
#include "ragfs/base/thread.h"
#include "ragfs/base/thread_pool.h"
#include "ragfs/cli/commands/command_support.h"
#include "ragfs/cli/output/progress.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/cli/stop_signals.h"
#include "ragfs/cli/transfer/copy_privacy.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/reserved_paths.h"
#include "ragfs/runtime/setup/storage_profile.h"

namespace ragfs::cli {
namespace {

// Of all threads together. localfs holds up to three descriptors for each file of a batch, and the usual limit is
// 1,024.
constexpr size_t kMaxFilesInFlight = 256;
constexpr size_t kMaxPendingNotices = 1024;  // no task starts while more are waiting to be printed
constexpr int64_t kCopyPollMs = 100;

// Returns true if the remaining entries would fail in the same way.
bool concerns_all_files(const Error& error) {
  return error.code == ErrorCode::network || error.code == ErrorCode::timeout || error.code == ErrorCode::read_only ||
         error.code == ErrorCode::internal || error.sys_errno == ENOSPC || error.sys_errno == EDQUOT;
}

// Whether the keys of new files depend on the guard file of OpenViking's storage (S3Section::writes_plain_keys).
bool spells_keys_by_guard(Session& session) {
  const Result<Instance*> instance = session.instance();
  return instance && std::ranges::any_of((*instance)->config().mounts,
                                         [](const MountConfig& mount) { return mount.s3.writes_plain_keys; });
}

class TreeCopy {
 public:
  TreeCopy(Session& session, const Context& context, Copier& copier, const TreeCopyOptions& options)
      : session_(session), context_(context), copier_(copier), options_(options) {}

  CopyCounts run(CopyEntry root) {
    Progress progress(session_.console(), options_.label, 0);
    const Path source = root.from;
    {
      const MutexLock lock(mutex_);
      root.inherited_mask = ScopedUmask(0).value();
      directories_.push_back(std::move(root));
    }
    ThreadPool workers({.name = "ragfs-copy", .max_threads = options_.jobs}, [this] { work(); });
    for (size_t i = 0; i < options_.jobs; ++i) {
      if (auto woken = workers.wake(); !woken) {
        return {.failed = 1, .stopped = true, .code = session_.console().report(options_.command, woken.error())};
      }
    }
    Thread counter;  // without it, the progress has no total
    if (progress.enabled()) (void)counter.start("ragfs-count", [&] { count_files(source); });
    return report_until_done(progress);
  }

 private:
  using Task = std::vector<CopyEntry>;  // one directory, or a batch of files

  struct Notice {
    Path path;
    Error error;
    bool is_warning = false;
    bool omits_data = false;
  };

  struct TaskResult {
    std::vector<CopyEntry> children;
    std::vector<Notice> notices;
    CopyCounts counts;
  };

  bool is_done() const RAGFS_REQUIRES(mutex_) {
    return running_ == 0 && ((directories_.empty() && files_.empty() && private_files_.empty()) || counts_.stopped);
  }

  CopyCounts report_until_done(Progress& progress) {
    ExitCode code = ExitCode::ok;
    bool is_incomplete = false;
    CopyCounts counts;
    for (bool done = false; !done;) {
      const CopyCounts previous = counts;
      std::vector<Notice> notices;
      {
        const MutexLock lock(mutex_);
        if (!is_done() && notices_.empty()) reportable_.wait_until(mutex_, Deadline::in_ms(kCopyPollMs));
        done = is_done();
        notices.swap(notices_);
        counts = counts_;
        progress.set_total(total_files_);
        runnable_.notify_all();
      }
      if (!notices.empty()) progress.clear();
      for (const Notice& notice : notices) {
        if (notice.is_warning) {
          session_.console().warn(options_.command, notice.error.message);
          is_incomplete = is_incomplete || notice.omits_data;
        } else {
          code = first_failure(code, report_path_error(session_, options_.command, notice.path, notice.error));
        }
      }
      progress.advance(counts.files + counts.skipped - previous.files - previous.skipped,
                       counts.bytes - previous.bytes);
    }
    counts.code = first_failure(code, is_incomplete ? ExitCode::unsupported : ExitCode::ok);
    return counts;
  }

  // Walks the source a second time, ahead of the copy, to find the total for the progress bar.
  void count_files(const Path& root) {
    const InterruptScope waits(stop_check());
    std::vector<Path> dirs = {root};
    while (!dirs.empty()) {
      const Path dir = std::move(dirs.back());
      dirs.pop_back();
      uint64_t files = 0;
      for (const FileInfo& info : copier_.list_source(dir).value_or(std::vector<FileInfo>())) {
        Result<Path> path = Path::join(dir, info.name);
        if (!path || !copier_.reason_to_ignore(*path, info).text.empty()) continue;
        files += info.is_dir() ? 0 : 1;
        if (info.is_dir()) dirs.push_back(*std::move(path));
      }
      const MutexLock lock(mutex_);
      total_files_ += files;
      if (is_done()) return;
    }
  }

  void work() {
    const InterruptScope waits(stop_check());
    while (const std::optional<Task> task = take_task()) {
      TaskResult result;
      try {
        if (context_.should_stop()) {
          result.notices.push_back({task->front().from, Error{ErrorCode::timeout, ""}});
        } else if (task->front().info.is_dir()) {
          open_directory(task->front(), result);
        } else {
          copy_files(*task, result);
        }
      } catch (const std::bad_alloc&) {
        result.notices.push_back({task->front().from, Error{ErrorCode::full, "not enough memory"}});
      }
      finish_task(*task, std::move(result));
    }
  }

  std::optional<Task> take_task() {
    const MutexLock lock(mutex_);
    while (!is_done() && !counts_.stopped) {
      Task task = notices_.size() > kMaxPendingNotices ? Task() : try_take_task();
      if (!task.empty()) {
        ++running_;
        return task;
      }
      runnable_.wait_until(mutex_, Deadline::in_ms(kCopyPollMs));
    }
    return std::nullopt;
  }

  // Only the umask can make a file private from its creation on, and all threads share it. The files that need a
  // stricter umask therefore wait until all others have been copied, and are then copied one mask at a time.
  void begin_private_files() RAGFS_REQUIRES(mutex_) {
    if (private_files_.empty()) return;
    auto next = private_files_.extract(private_files_.begin());
    umask_.reset();
    umask_.emplace(next.key());
    files_ = std::move(next.mapped());
    runnable_.notify_all();
  }

  // Lists directories only until a batch is full. A batch spans directories, so that small ones share their syncs.
  Task try_take_task() RAGFS_REQUIRES(mutex_) {
    if (running_ == 0 && directories_.empty() && files_.empty()) begin_private_files();
    const size_t max_files = std::min(files_.size(), std::max<size_t>(kMaxFilesInFlight / options_.jobs, 1));
    size_t count = 0;
    for (uint64_t bytes = 0; count < max_files; ++count) {
      bytes += files_[count].info.size;
      if (bytes > kCopyBatchBytes && count > 0) break;
    }
    const bool may_grow = count == files_.size();
    Task task;
    if (may_grow && !directories_.empty()) {
      task.push_back(std::move(directories_.back()));
      directories_.pop_back();
      ++listing_;
    } else if (!may_grow || listing_ == 0) {
      for (; count > 0; --count, files_.pop_front()) task.push_back(std::move(files_.front()));
    }
    return task;
  }

  void finish_task(const Task& task, TaskResult result) {
    const MutexLock lock(mutex_);
    --running_;
    if (task.front().info.is_dir()) --listing_;
    for (CopyEntry& child : result.children) {
      if (child.info.is_dir()) {
        directories_.push_back(std::move(child));
      } else {
        (child.mask == 0 ? files_ : private_files_[child.mask]).push_back(std::move(child));
      }
    }
    counts_.files += result.counts.files;
    counts_.bytes += result.counts.bytes;
    counts_.directories += result.counts.directories;
    counts_.skipped += result.counts.skipped;
    for (Notice& notice : result.notices) {
      if (!notice.is_warning && stop_requested()) {  // the entry was interrupted and has not failed
        counts_.stopped = true;
        continue;
      }
      ++(notice.is_warning ? counts_.ignored : counts_.failed);
      if (!notice.is_warning && concerns_all_files(notice.error) && std::exchange(counts_.stopped, true)) continue;
      notices_.push_back(std::move(notice));
    }
    runnable_.notify_all();
    if (is_done() || !notices_.empty()) reportable_.notify_one();
  }

  void open_directory(CopyEntry dir, TaskResult& result) {
    Result<std::vector<FileInfo>> children = copier_.list_source(dir.from);
    if (!children) return result.notices.push_back({dir.from, std::move(children.error())});
    std::erase_if(*children, [&](const FileInfo& child) { return leave_out(dir, child, result); });
    Result<std::vector<FileInfo>> existing = copier_.open_target(dir, *children);
    if (!existing) return result.notices.push_back({dir.from, std::move(existing.error())});
    ++result.counts.directories;
    std::ranges::sort(*existing, {}, &FileInfo::name);
    std::ranges::sort(*children, {}, &FileInfo::name);
    for (FileInfo& child : *children) {
      CopyEntry entry{*Path::join(dir.from, child.name), *Path::join(dir.to, child.name), std::move(child), {}};
      const auto found = std::ranges::lower_bound(*existing, entry.info.name, {}, &FileInfo::name);
      if (found != existing->end() && found->name == entry.info.name) entry.existing = *found;
      if (entry.existing && entry.existing->kind != entry.info.kind) {
        const bool is_other = entry.existing->kind == FileKind::other;
        const std::string message = fmt::format("{}: not copied; the target has a {} of this name", entry.from.text(),
                                                is_other ? "symlink or special file" : kind_text(entry.existing->kind));
        result.notices.push_back({entry.from, Error{ErrorCode::already_exists, message}});
        continue;
      }
      // An existing directory keeps its mode, so the mask is then applied to the entries in it instead.
      const mode_t passed_on = dir.existing ? dir.mask : 0;
      entry.inherited_mask = dir.inherited_mask | (dir.existing ? 0 : dir.mask);
      const mode_t wanted = options_.keeps_privacy ? mask_of_mode(entry.info.mode) | passed_on : 0;
      entry.mask = wanted & ~entry.inherited_mask;
      // The guard file must precede the other files of a restored storage, or their keys would not be OpenViking's.
      if (copies_guard_first_ && entry.info.name == kStorageGuardName && !entry.info.is_dir() && entry.mask == 0) {
        copy_files({std::move(entry)}, result);
      } else {
        result.children.push_back(std::move(entry));
      }
    }
  }

  // Returns true, and adds a notice, if `child` is ignored or its name is not valid at either end. A stored name such
  // as ".." therefore never becomes part of a path.
  bool leave_out(const CopyEntry& dir, const FileInfo& child, TaskResult& result) {
    const Result<Path> from = Path::join(dir.from, child.name);
    const Result<Path> to = from ? Path::join(dir.to, child.name) : from;
    if (!to) {
      result.notices.push_back({from.value_or(dir.from), to.error()});
      return true;
    }
    const IgnoreReason reason = copier_.reason_to_ignore(*from, child);
    if (reason.text.empty()) return false;
    const Error warning{ErrorCode::not_supported, fmt::format("{}: ignored: {}", from->text(), reason.text)};
    const bool is_foreign = is_internal_name(child.name) && !is_own_file(child);
    result.notices.push_back({*from, warning, /*is_warning=*/true, is_foreign || reason.is_user_data});
    return true;
  }

  void copy_files(const Task& files, TaskResult& result) {
    std::vector<Result<CopiedFile>> copied = copier_.copy(files);
    for (size_t i = 0; i < files.size(); ++i) {
      if (!copied[i]) {
        const PathView path = path_to_blame(copied[i].error(), files[i].from, files[i].to);
        result.notices.push_back({Path(path), std::move(copied[i].error())});
        continue;
      }
      ++(copied[i]->skipped ? result.counts.skipped : result.counts.files);
      result.counts.bytes += copied[i]->bytes;
    }
  }

  Session& session_;
  const Context& context_;
  Copier& copier_;
  const TreeCopyOptions& options_;
  const bool copies_guard_first_ = spells_keys_by_guard(session_);
  Mutex mutex_;
  CondVar runnable_;
  CondVar reportable_;
  std::deque<CopyEntry> directories_ RAGFS_GUARDED_BY(mutex_);  // a stack, which keeps the copy depth first
  std::deque<CopyEntry> files_ RAGFS_GUARDED_BY(mutex_);
  std::map<mode_t, std::deque<CopyEntry>> private_files_ RAGFS_GUARDED_BY(mutex_);  // by their mask
  std::optional<ScopedUmask> umask_ RAGFS_GUARDED_BY(mutex_);                       // for those that are being copied
  size_t running_ RAGFS_GUARDED_BY(mutex_) = 0;                                     // tasks
  size_t listing_ RAGFS_GUARDED_BY(mutex_) = 0;  // those of the running tasks that are directories
  std::vector<Notice> notices_ RAGFS_GUARDED_BY(mutex_);
  CopyCounts counts_ RAGFS_GUARDED_BY(mutex_);
  uint64_t total_files_ RAGFS_GUARDED_BY(mutex_) = 0;
};

}  // namespace

PathView path_to_blame(const Error& error, PathView from, PathView to) {
  return error.code == ErrorCode::lock_conflict ? to : from;
}

bool is_own_file(const FileInfo& info) {
  if (info.is_dir()) return is_mirror_directory_name(info.name);
  return is_lock_file_name(info.name) || is_mirror_file_name(info.name);
}

bool is_on_local_disk(const Instance& instance, PathView path) {
  const Result<Mount> mount = instance.table().mount_of(path);
  return mount && std::ranges::any_of(instance.config().mounts, [&](const MountConfig& config) {
           return config.has_local_dir() && Path::parse(config.path) == mount->path;
         });
}

uint32_t mode_for_directory(const CopyEntry& dir) {
  return dir.mask == 0 ? kDefaultDirMode : ACCESSPERMS & ~(dir.mask | dir.inherited_mask);
}

size_t default_write_jobs(const Instance& instance, PathView target) {
  const Result<Mount> mount = instance.table().mount_of(target);
  for (const MountConfig& config : instance.config().mounts) {
    if (!mount || Path::parse(config.path) != mount->path) continue;
    const StorageProfile storage = storage_profile(config);
    // More threads would only wait, and could exceed busy_timeout_ms.
    if (storage.serializes_writes) return 1;
    // Fewer threads get larger batches, which need fewer syncs.
    if (storage.syncs_per_batch) return kDefaultCopyJobs / 2;
  }
  return kDefaultCopyJobs;
}

CopyCounts copy_tree(Session& session, const Context& context, Copier& copier, CopyEntry root,
                     const TreeCopyOptions& options) {
  return TreeCopy(session, context, copier, options).run(std::move(root));
}

}  // namespace ragfs::cli
