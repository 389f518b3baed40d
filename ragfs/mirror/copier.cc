#include "ragfs/mirror/copier.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <new>
#include <ranges>
#include <set>
#include <vector>

#include "ragfs/base/hash.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/bulk_work.h"
#include "ragfs/mirror/changing_file.h"
#include "ragfs/mirror/ownership.h"

namespace ragfs {
namespace {

// Every thread may copy a file of up to this size. Only kMaxLargeFiles larger files are copied at once, because each
// needs up to 64 MiB of memory for its upload, or its whole size if it is encrypted.
constexpr uint64_t kMaxSmallFileBytes = 1 << 20;
constexpr size_t kMaxLargeFiles = 8;

std::unexpected<Error> not_owned(PathView path) {
  return fail(ErrorCode::already_exists,
              fmt::format("{}: the backup has data there that the mirror did not write; move that away", path.text()));
}

std::unexpected<Error> unstorable_name(PathView path, std::string_view reason) {
  return fail(ErrorCode::invalid_path,
              fmt::format("{}: the backup cannot store this name ({}); rename it", path.text(), reason));
}

// Whether `error` may mean that the disk rejects a file name. ENOENT is included, because exfat-fuse and SMB return it
// for a name with a forbidden character.
bool is_refusal_of_name(const Error& error) {
  constexpr int kErrnos[] = {ENOENT, EINVAL, EILSEQ, ENAMETOOLONG};
  return error.code == ErrorCode::not_found || std::ranges::count(kErrnos, error.sys_errno) > 0;
}

bool is_same_state(const FileInfo& a, const std::optional<FileInfo>& b) {
  if (!b || a.kind != b->kind || a.mode != b->mode) return false;
  if (a.is_dir()) return true;
  // Compare the sizes only if there is no version, because with encryption a read and a stat() can report different
  // sizes for the same file.
  return a.mtime_ns == b->mtime_ns && a.version_hash == b->version_hash && (a.version_hash != 0 || a.size == b->size);
}

// Whether a task may have failed because of a concurrent change, so that it should be repeated. Another process may
// have changed the parent directory. Or the path may be so new that Ownership::claim() did not find it in the primary,
// and therefore did not record it as a path that the mirror may write.
bool has_raced(const CopyTask& task) {
  if (task.outcome) return false;
  const ErrorCode code = task.outcome.error().code;
  return is_absence(code) || code == ErrorCode::already_exists || code == ErrorCode::is_a_directory;
}

std::vector<CopyTask*> addresses_of(std::span<CopyTask> tasks) {
  std::vector<CopyTask*> addresses;
  for (CopyTask& task : tasks) addresses.push_back(&task);
  return addresses;
}

}  // namespace

std::unexpected<Error> fail_blocked(PathView path) {
  return fail(ErrorCode::already_exists,
              fmt::format("{}: the backup has a directory there, with lost files or with data that the mirror did not "
                          "write; rename one of the two",
                          path.text()));
}

std::unexpected<Error> fail_name_taken(PathView alias) {
  return fail(
      ErrorCode::already_exists,
      fmt::format("{}: the backup cannot tell this name from another one in its directory; rename one of the two",
                  alias.text()));
}

Result<void> Copier::copy(std::span<CopyTask> tasks) {
  if (tasks.empty()) return {};
  std::vector<PathView> paths;
  for (const CopyTask& task : tasks) paths.push_back(task.path);
  Ownership ownership(round_);
  RAGFS_RETURN_IF_ERROR(round_.begin_batch());
  RAGFS_RETURN_IF_ERROR(ownership.claim(paths));
  copy_ancestors(tasks);
  run_all(addresses_of(tasks));

  if (std::ranges::any_of(tasks, has_raced)) {
    for (CopyTask& task : tasks) task.is_new = task.is_new && !has_raced(task);
    RAGFS_RETURN_IF_ERROR(round_.begin_batch());
    RAGFS_RETURN_IF_ERROR(ownership.claim(paths));
    copy_ancestors(tasks);
    repeat_raced(tasks);
  }
  // Visit children before their parents, because check_new_name() may remove a directory, which must be empty by then.
  for (CopyTask& task : std::views::reverse(tasks)) {
    check_new_name(task);
    if (!task.repeat) continue;
    // Queue the path again, because the primary's file changed during the copy. The two calls differ in what happens to
    // the records of earlier removals at this path (RemovalLog):
    // - repeat() keeps them. If the backup has a directory here, they may be needed to remove the copies below it.
    // - enqueue() lets them be deleted. For a file they are outdated, because the file was created again after those
    //   removals. If they stayed, a later loss of the file would look like a deliberate removal.
    if (task.has_two_kinds || (task.copy && task.copy->is_dir())) {
      round_.repeat(task.path, *task.repeat);
    } else {
      round_.enqueue(task.path, *task.repeat);
    }
  }
  return round_.end_batch();
}

// Copies the parent directories that the tasks need and that the backup lacks, from the top down. Only paths that the
// mirror owns are considered. The tasks do not create their parents implicitly, for three reasons:
// - A directory must have its permission bits before its files arrive.
// - If the backup has a file with the directory's name, that file must be removed first. S3 would otherwise keep both.
// - check_new_name() must confirm that the disk has stored the directory's name unchanged.
void Copier::copy_ancestors(std::span<const CopyTask> tasks) {
  std::set<PathView> owned;
  for (const CopyTask& task : tasks) {
    if (task.is_new) continue;
    for (PathView dir = task.path.view().parent(); round_.record().owns(dir); dir = dir.parent()) owned.insert(dir);
  }
  // Skip an ancestor if the backup's disk confuses its name with another spelling, such as "notes" with "Notes". The
  // tasks for the paths below it detect and report that conflict themselves.
  std::erase_if(owned,
                [&](PathView dir) { return trees_.target_names.find_alias(dir).value_or(std::nullopt).has_value(); });
  FileSystem& backup = trees_.target.fs();
  const std::vector<PathView> ancestors(owned.begin(), owned.end());
  const std::vector<Result<FileInfo>> copies = backup.stat_many(trees_.ctx, ancestors);
  std::vector<PathView> missing;
  for (size_t i = 0; i < ancestors.size(); ++i) {
    const bool is_ready = copies[i] ? copies[i]->is_dir() : backup.traits().has_implicit_directories();
    if (!is_ready) missing.push_back(ancestors[i]);
  }
  for (const std::vector<size_t>& level : group_by_depth(missing)) {
    std::vector<CopyTask> directories;
    for (const size_t i : level) directories.push_back({Path(missing[i])});
    run_all(addresses_of(directories));
    repeat_raced(directories);
    for (CopyTask& task : directories) {
      check_new_name(task);
      if (task.repeat) round_.repeat(task.path, *task.repeat);
      if (!task.outcome) round_.note_failure(task.path, task.change, task.outcome.error());
    }
  }
}

void Copier::run_all(const std::vector<CopyTask*>& tasks) const {
  std::vector<CopyTask*> large(tasks.size());
  run_in_parallel(trees_.ctx, trees_.concurrency(), tasks.size(), [&](size_t i) {
    if (!try_run(*tasks[i], kMaxSmallFileBytes)) large[i] = tasks[i];
  });
  std::erase(large, nullptr);
  run_in_parallel(trees_.ctx, trees_.concurrency().at_most(kMaxLargeFiles), large.size(),
                  [&](size_t i) { try_run(*large[i]); });
}

void Copier::repeat_raced(std::span<CopyTask> tasks) const {
  std::vector<CopyTask*> raced = addresses_of(tasks);
  std::erase_if(raced, [](const CopyTask* task) { return !has_raced(*task); });
  if (!trees_.target_names.may_have_aliases()) return run_all(raced);
  // Repeat the tasks one at a time, because two names that the disk cannot tell apart would otherwise race again.
  for (CopyTask* const task : raced) try_run(*task);
}

void Copier::check_new_name(CopyTask& task) const {
  if (task.copy || !trees_.target_names.may_have_aliases()) return;
  if (!task.outcome) {
    const Error& error = task.outcome.error();
    if (!is_refusal_of_name(error)) return;
    const bool has_parent = trees_.find_copy(task.path.view().parent()).value_or(std::nullopt).has_value();
    if (has_parent) task.outcome = unstorable_name(task.path, error.text());
    return;
  }
  if (task.outcome != CopyOutcome::file && task.outcome != CopyOutcome::directory) return;
  if (!trees_.target_names.find_alias(task.path).value_or(std::nullopt)) return;
  // Leave the backup's entry alone if the primary no longer has the path. The file may have been renamed to another
  // spelling, and the entry may be the correct copy that a concurrent pass of a mirror has made under that spelling.
  if (!trees_.find_original(task.path).value_or(std::nullopt)) return;
  // The backup's disk has altered the name of the new copy, for example by dropping a trailing dot. Remove the copy,
  // because it would be mistaken for the copy of a file that really has the altered name.
  if (round_.lease.renew()) (void)trees_.copies.raw->remove(trees_.ctx, task.path);
  task.outcome = unstorable_name(task.path, "it lists another one instead");
}

bool Copier::try_run(CopyTask& task, uint64_t max_bytes) const try {
  const auto is_too_large = [&](const std::optional<FileInfo>& info) {
    return info && !info->is_dir() && info->size > max_bytes;
  };
  if (is_too_large(task.listed)) return false;
  const Result<Original> original = open_original(task);
  if (original && is_too_large(original->info)) return false;
  task.outcome = original ? copy_and_recheck(task, *original) : std::unexpected(original.error());
  if (task.outcome) ++trees_.counters.steps;
  return true;
} catch (const std::bad_alloc&) {
  task.outcome = fail(ErrorCode::too_large, fmt::format("{}: not enough memory to copy it", task.path.text()));
  return true;
}

// Looks up the task's path in the primary. In an object store, a file that is probably small is read at once, because
// the response also contains the version and so saves the stat() request.
Result<Copier::Original> Copier::open_original(const CopyTask& task) const {
  const Context& ctx = trees_.ctx;
  if (ctx.should_stop()) return fail_at(ErrorCode::timeout, task.path);
  FileSystem& primary = trees_.source.fs();
  const StorageCosts& costs = primary.traits().costs;
  const bool is_written_file = task.change.cause == ChangeCause::written && task.change.scope == ChangeScope::path;
  const bool is_small_read = task.listed ? !task.listed->is_dir() && task.listed->size <= kMaxSmallFileBytes
                                         : is_written_file && !costs.reads_whole;
  if (is_small_read && costs.at_least(CallCost::high_latency) && !primary.traits().may_have_aliases()) {
    const Result<FileContent> head =
        primary.read_range(ctx, task.path, {.size = costs.reads_whole ? 0 : kMaxSmallFileBytes});
    if (head && !head->meta.version.empty()) {
      const FileMeta& meta = head->meta;
      const FileInfo info{
          .size = meta.size, .mode = meta.mode, .mtime_ns = meta.mtime_ns, .version_hash = hash64(meta.version)};
      return Original{info, trees_.source.open_rest(ctx, task.path, *head)};
    }
    const bool is_down = !head && (head.error().code == ErrorCode::network || head.error().code == ErrorCode::timeout);
    if (is_down) return std::unexpected(head.error());
  }
  RAGFS_ASSIGN_OR_RETURN(std::optional<FileInfo> info, trees_.find_original(task.path));
  // find_original() treats a path that the primary rejects as absent. If the primary's listing did contain the file,
  // call find() to get the rejection as an error, so that the file is reported instead of silently skipped.
  if (!info && task.listed) RAGFS_RETURN_IF_ERROR(trees_.find(trees_.source, task.path));
  return Original{std::move(info)};
}

Result<CopyOutcome> Copier::copy_and_recheck(CopyTask& task, const Original& original) const {
  const std::optional<FileInfo>& before = original.info;
  if (!before || !task.is_new) {
    RAGFS_ASSIGN_OR_RETURN(task.copy, trees_.find_copy(task.path));
  }
  if (!before) return CopyOutcome::absent;

  const bool has_earlier_copy = task.copy.has_value();
  Result<CopyOutcome> stored = store(task, original);
  RAGFS_ASSIGN_OR_RETURN(const std::optional<FileInfo> after, trees_.find_original(task.path));
  if (is_same_state(*before, after)) return stored;
  if (after && after->kind == before->kind) {
    // The original changed during the copy, so copy it again. With the cause `appended`, the copy that we have just
    // made does not go to the trash if it is a prefix of the new contents. A growing log file changes during every
    // copy, and would otherwise add a version to the trash each time.
    if (stored == CopyOutcome::file || stored == CopyOutcome::directory) task.repeat = {.cause = ChangeCause::appended};
    return stored;
  }
  task.repeat = {.scope = ChangeScope::subtree};
  if (has_earlier_copy) task.found_copy_at = round_.trash.folder();
  RAGFS_ASSIGN_OR_RETURN(task.copy, trees_.find_copy(task.path));
  return stored ? CopyOutcome::vanished : CopyOutcome::absent;
}

Result<CopyOutcome> Copier::store(CopyTask& task, const Original& opened) const {
  const FileInfo& original = *opened.info;
  if (!task.copy) {
    RAGFS_ASSIGN_OR_RETURN(const std::optional<PathView> alias, trees_.target_names.find_alias(task.path));
    if (alias) {
      RAGFS_RETURN_IF_ERROR(check_no_collision(*alias));
      task.alias = Path(*alias);
      return CopyOutcome::name_taken;
    }
  }
  const OwnershipRecord& record = round_.record();
  if (record.is_shared(task.path) && task.copy && task.copy->is_dir()) {
    if (!original.is_dir()) return CopyOutcome::blocked;
    RAGFS_RETURN_IF_ERROR(store_attributes(task.path, original, /*is_plaintext=*/false));
    return CopyOutcome::directory;
  }
  if (!record.owns(task.path)) return not_owned(record.boundary(task.path));
  if (task.copy && task.copy->kind == FileKind::other) return not_owned(task.path);

  // In the backup, the mirror shares this path's parent directory with another program. Create that directory again, in
  // case the other program has removed it.
  if (!task.copy && task.path.view().depth() > 1 && record.boundary(task.path) == task.path.view()) {
    RAGFS_RETURN_IF_ERROR(round_.lease.renew());
    RAGFS_RETURN_IF_ERROR(trees_.target.fs().ensure_parent_dirs(trees_.ctx, task.path, kDefaultDirMode));
  }
  const bool is_file_in_the_way = task.copy && !task.copy->is_dir() && (original.is_dir() || task.has_two_kinds);
  if (is_file_in_the_way) {
    RAGFS_RETURN_IF_ERROR(round_.trash.remove_file(task.path));
    ++trees_.counters.removed;
    RAGFS_ASSIGN_OR_RETURN(task.copy, trees_.find_copy(task.path));
  }
  if (original.is_dir()) {
    RAGFS_RETURN_IF_ERROR(store_directory(task, original));
    return CopyOutcome::directory;
  }
  if (task.copy && task.copy->is_dir()) return CopyOutcome::blocked;
  RAGFS_RETURN_IF_ERROR(store_file(task, opened));
  return CopyOutcome::file;
}

Result<void> Copier::check_no_collision(PathView alias) const {
  const std::optional<Path> stored = trees_.target_names.stored_path(alias);
  if (!stored) return {};
  RAGFS_ASSIGN_OR_RETURN(const std::optional<FileInfo> original, trees_.find_original(*stored));
  if (!original) return {};
  return fail(
      ErrorCode::already_exists,
      fmt::format("{}: the backup cannot tell this name from {}; rename one of the two", alias.text(), stored->text()));
}

Result<void> Copier::store_directory(const CopyTask& task, const FileInfo& original) const {
  if (!task.copy) {
    FileSystem& backup = trees_.target.fs();
    RAGFS_RETURN_IF_ERROR(round_.lease.renew());
    const CreationHints hints{.is_absent = task.is_new, .has_parent = task.is_new};
    Result<void> created = backup.mkdir(trees_.ctx, task.path, kDefaultDirMode, hints);
    if (!created && created.error().code != ErrorCode::already_exists) return created;
    // already_exists means that another task or process has just created the directory, which is normally fine. But if
    // the disk may confuse two spellings, that directory may be "Notes" instead of "notes". On such a disk, return the
    // error, so that the task is repeated and checks the spelling.
    if (!created && trees_.target_names.may_have_aliases()) return created;
  }
  return store_attributes(task.path, original, /*is_plaintext=*/false);
}

Result<void> Copier::store_file(const CopyTask& task, const Original& opened) const {
  const FileInfo& original = *opened.info;
  const Result<DataSource> content = opened.content ? *opened.content : trees_.source.open(trees_.ctx, task.path);
  RAGFS_PAUSE_POINT("mirror.read");
  Result<void> stored = content ? store_content(task, original, *content) : std::unexpected(content.error());
  if (stored || stored.error().code != ErrorCode::io) return stored;

  RAGFS_ASSIGN_OR_RETURN(const std::optional<FileInfo> current, trees_.find_original(task.path));
  if (!current || is_same_state(original, current)) return stored;
  // The file changed while it was read, and may change during every attempt. Read it in a way that tolerates this.
  RAGFS_ASSIGN_OR_RETURN(const DataSource snapshot,
                         open_changing_file(trees_.ctx, trees_.source.fs(), task.path, current->size));
  RAGFS_PAUSE_POINT("mirror.read");
  return store_content(task, original, snapshot);
}

Result<void> Copier::store_content(const CopyTask& task, const FileInfo& original, const DataSource& content) const {
  const Context& ctx = trees_.ctx;
  RAGFS_ASSIGN_OR_RETURN(const bool is_plaintext, trees_.primary.tree().lacks_encryption(ctx, task.path, content.size));
  RAGFS_ASSIGN_OR_RETURN(const bool is_dispensable, is_old_copy_dispensable(task, content));
  if (!task.copy || (is_dispensable && !is_plaintext)) {
    RAGFS_RETURN_IF_ERROR(write(task, content));
    return store_attributes(task.path, original, is_plaintext);
  }
  // A repair that an operator has started reads the copy instead of trusting its stored content hash. It thus also
  // finds damage that has left the copy's version unchanged.
  const Result<bool> is_equal = round_.authority >= Authority::repairing
                                    ? have_same_bytes(trees_.target.open(ctx, task.path), content)
                                    : trees_.target.has_content(ctx, task.path, *task.copy, content);
  if (!is_equal.value_or(false)) {
    if (is_plaintext) RAGFS_RETURN_IF_ERROR(check_was_plaintext(task, content));
    RAGFS_RETURN_IF_ERROR(round_.trash.overwrite_file(task.path, *task.copy, [&] { return write(task, content); }));
  }
  return store_attributes(task.path, original, is_plaintext);
}

Result<bool> Copier::is_old_copy_dispensable(const CopyTask& task, const DataSource& content) const {
  if (!task.copy) return true;
  if (task.change.cause == ChangeCause::written) {
    // If the backup is on hold after a large loss of files, a copy that is older than the hold must go to the trash
    // before it is overwritten. An application may create its lost files again, and these writes must not destroy the
    // only copies of the lost contents.
    return task.copy->mtime_ns >= round_.record().header.held_at_ns;
  }
  if (task.change.cause != ChangeCause::appended || content.size <= task.copy->size) return false;
  // After an append, the old copy need not go to the trash if it is a prefix of the new contents. Check that it is,
  // because the primary's file may have been damaged before the append, and the old copy is then the only intact
  // version.
  Result<bool> is_prefix =
      trees_.target.has_content(trees_.ctx, task.path, *task.copy, {task.copy->size, content.read});
  // If that check ends in an error, return false, so that the old copy goes to the trash. The exception is an `io`
  // error, which can mean that the primary's file is changing. Return that error, so that store_file() reads the file
  // again if it has changed.
  if (!is_prefix.has_value() && is_prefix.error().code != ErrorCode::io) return false;
  return is_prefix;
}

Result<void> Copier::check_was_plaintext(const CopyTask& task, const DataSource& content) const {
  if (round_.attributes.get(task.path).is_plaintext) return {};
  // The primary's file is unencrypted, which is damage if it used to be encrypted. The attribute table cannot tell us
  // that for a copy that another program wrote before the mirror took over the backup. Overwrite such a copy if the new
  // contents are UTF-8 text, because the remains of an encrypted file typically are not.
  if (task.copy->mtime_ns < round_.record().header.taken_over_at_ns) {
    RAGFS_ASSIGN_OR_RETURN(const Bytes bytes, content.read(0, content.size));
    if (is_plain_text(bytes.view())) return {};
  }
  return fail(ErrorCode::invalid_data,
              fmt::format("{}: the file has lost its encryption header, so its copy is kept; bring that back with "
                          "`ragfs backup restore PATH --overwrite`, or write the file through RAGFS",
                          task.path.text()));
}

Result<void> Copier::write(const CopyTask& task, const DataSource& content) const {
  FileSystem& backup = trees_.target.fs();
  RAGFS_RETURN_IF_ERROR(round_.lease.renew());
  // The copy of a read-only file must be made writable first.
  if (task.copy && (task.copy->mode & 0200) == 0) {
    RAGFS_RETURN_IF_ERROR(backup.chmod(trees_.ctx, task.path, (task.copy->mode & kCopiedModeBits) | 0200));
  }
  const auto read = [&](uint64_t offset, uint64_t size) -> Result<Bytes> {
    ++trees_.counters.steps;
    Result<Bytes> chunk = content.read(offset, size);
    // Renew the lease for each chunk, so that a long upload stops if the backup is promoted meanwhile.
    RAGFS_RETURN_IF_ERROR(round_.lease.renew());
    return chunk;
  };
  // We have just looked up the path, so tell an object store to skip its own checks of the path and its parent.
  const CreationHints hints{.is_not_directory = true, .has_parent = task.copy.has_value() || task.is_new};
  // Create a new copy with create_new, which fails if the name exists. Another task may be creating a name that the
  // disk cannot tell from this one, and another process may have copied the file since our lookup.
  const WriteFlag flag = task.copy ? WriteFlag::create : WriteFlag::create_new;
  RAGFS_RETURN_IF_ERROR(trees_.target.write(trees_.ctx, task.path, {content.size, read}, hints, flag));
  ++trees_.counters.copied;
  return {};
}

Result<void> Copier::store_attributes(PathView path, const FileInfo& original, bool is_plaintext) const {
  CopyAttributes attributes{.is_plaintext = is_plaintext};
  if (stores_modes(trees_.source.fs())) {
    const uint32_t mode = original.mode & kCopiedModeBits;
    RAGFS_ASSIGN_OR_RETURN(const FileInfo copy, apply_mode(path, original));
    if (round_.attributes.implied_mode(copy) != mode) attributes.mode = mode;
  }
  round_.attributes.set(path, attributes);
  return {};
}

Result<FileInfo> Copier::apply_mode(PathView path, const FileInfo& original) const {
  FileSystem& backup = trees_.target.fs();
  if (!stores_modes(backup)) return FileInfo{.kind = original.kind};
  // Always add some permissions for the owner, because the mirror must still be able to read a copied file and to
  // change a copied directory.
  const uint32_t mode = (original.mode & kCopiedModeBits) | (original.is_dir() ? 0700 : 0400);
  RAGFS_ASSIGN_OR_RETURN(FileInfo copy, backup.stat(trees_.ctx, path));
  if ((copy.mode & kCopiedModeBits) == mode || !round_.record().owns(path)) return copy;
  RAGFS_RETURN_IF_ERROR(round_.lease.renew());
  (void)backup.chmod(trees_.ctx, path, mode);  // errors are ignored, because not every disk stores modes
  return backup.stat(trees_.ctx, path);
}

}  // namespace ragfs
