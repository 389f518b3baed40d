#include "ragfs/backends/local/local_backend.h"

#include <fcntl.h>
#include <fmt/format.h>

#include "ragfs/backends/local/local_identity.h"
#include "ragfs/backends/local/local_status.h"
#include "ragfs/base/drop_value.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/data_source.h"
#include "ragfs/fs/default_calls.h"

namespace ragfs {
namespace {

constexpr int kMaxStaleAttempts = 64;

// Like track_flags(), but repeats `body` after ESTALE: another host has replaced or removed a file or directory between
// two system calls. Whatever `body` did to that object is gone with it.
template <typename Body>
auto retry_stale(const Context& ctx, const VersionCondition& condition, const Body& body) {
  return track_flags(ctx, condition, [&](TrackedCall& call) {
    for (int attempt = 1;; ++attempt) {
      auto result = body(call);
      if (result.has_value() || result.error().sys_errno != ESTALE) return result;
      if (attempt == kMaxStaleAttempts || ctx.should_stop()) return result;
      if (result.error().effect != Effect::none) call.effect = result.error().effect;
    }
  });
}

}  // namespace

Result<void> LocalConfig::validate() const {
  if (root_dir.empty()) return fail(ErrorCode::config, "local_dir is required in configuration");
  if (stale_temp_age_ms < 60'000) {
    return fail(ErrorCode::config,
                fmt::format("localfs stale_temp_age_ms is {}; it must be at least 60000", stale_temp_age_ms));
  }
  if (snapshot_attempts < 1 || snapshot_attempts > 1000) {
    return fail(ErrorCode::config,
                fmt::format("localfs snapshot_attempts is {}; it must be 1 to 1000", snapshot_attempts));
  }
  return {};
}

Result<std::unique_ptr<LocalBackend>> LocalBackend::open(const LocalConfig& config, PosixFiles& files,
                                                         const Clock& clock) {
  RAGFS_RETURN_IF_ERROR(config.validate());
  RAGFS_ASSIGN_OR_RETURN(auto paths, LocalPaths::open(files, config.root_dir, config.mount_path));
  RAGFS_ASSIGN_OR_RETURN(auto identity, local_identity(files, paths.root_fd(), config.root_dir));
  return std::unique_ptr<LocalBackend>(new LocalBackend(config, clock, std::move(paths), std::move(identity)));
}

LocalBackend::LocalBackend(const LocalConfig& config, const Clock& clock, LocalPaths paths, std::string identity)
    : paths_(std::move(paths)),
      syncer_(paths_.files(), paths_.root_fd(), config.durability),
      temp_cleaner_(paths_.files(), temp_names_, config.stale_temp_age_ms),
      closer_(paths_.files(), config.closes_in_background),
      reader_(paths_, temp_cleaner_, clock, config.snapshot_attempts),
      non_local_reader_(paths_, config.snapshot_attempts) {
  traits_.type = "localfs";
  traits_.identity = std::move(identity);
  traits_.directories = DirectoryModel::posix;
  traits_.ripgrep_semantics = true;
  traits_.guarantees.durability = config.durability;
  traits_.guarantees.atomic_mutations = true;
  traits_.guarantees.stores_attributes = true;
  traits_.guarantees.reports_effects = true;
  traits_.guarantees.listings_prove_absence = true;
  traits_.guarantees.conditions = ConditionSupport::files_and_trees;
  traits_.guarantees.late_apply_bound_ms = 0;
  traits_.costs = {.streams_writes = true, .partial_write = PartialWrite::in_place};
  services_.local_root = &paths_.root();
  services_.check_lock_files = [this] { return check_file_locks(); };
  services_.is_unfinished_move = std::bind_front(&DirectoryEditor::is_unfinished_move, &editor_);
}

Result<void> LocalBackend::check_file_locks() {
  PosixFiles& files = paths_.files();
  const auto lacks_locks = [&](int fd) {
    struct flock lock = {};
    lock.l_type = F_RDLCK;
    return fd >= 0 && locks_are_unsupported(files.get_lock(fd, &lock));
  };
  // Testing the directory changes nothing, but some file systems can lock only files.
  if (!lacks_locks(open_subdirectory(files, paths_.root_fd(), ".").get())) return {};
  if (!lacks_locks(TempFile(files, temp_names_, paths_.root_fd(), kNewFileMode).fd())) return {};
  return fail(ErrorCode::config, fmt::format("pathlock.provider filesystem needs file locks (F_OFD_SETLK), which {} "
                                             "lacks; set pathlock.provider to memory (one process) or cache (Redis)",
                                             root_dir()));
}

Result<FileStatus> LocalBackend::stat(const Context& ctx, PathView path) {
  return retry_stale(ctx, {}, [&](TrackedCall& call) -> Result<FileStatus> {
    RAGFS_ASSIGN_OR_RETURN(auto found, is_local() ? paths_.stat_path(call, path) : non_local_reader_.stat(call, path));
    // The open descriptor makes a removed root look like an empty directory, but nothing can be created in it.
    if (path.is_root() && found.st_nlink == 0) {
      return fail(ErrorCode::io, "the root directory of this mount was removed; restore it", ENOENT);
    }
    return FileStatus{info_of(path.is_root() ? std::string_view("/") : path.name(), found),
                      S_ISDIR(found.st_mode) ? std::string() : version_of(found)};
  });
}

Result<FileContent> LocalBackend::read(const Context& ctx, PathView path, const ReadRange& range) {
  return retry_stale(ctx, {}, [&](TrackedCall& call) {
    if (is_local()) {
      const bool needs_snapshot = !range.data_only || !range.expected_version.empty();
      auto content = needs_snapshot ? reader_.read_snapshot(call, path, range) : reader_.read_data(call, path, range);
      if (is_local()) return content;  // otherwise this read was the first to reach a non-local mount
    }
    return non_local_reader_.read(call, path, range);
  });
}

std::vector<Result<Bytes>> LocalBackend::read_many(const Context& ctx, std::span<const PathView> paths) {
  paths_.root().follow();
  // A search for locks reads many names, most of which are missing. A single one is a holder's own file.
  const bool expects_misses = paths.size() > 1 && is_local();
  return one_by_one<Bytes>(paths, [&](PathView path) -> Result<Bytes> {
    if (expects_misses && reader_.is_missing_lock_file(path)) return fail_at(ErrorCode::not_found, path);
    RAGFS_ASSIGN_OR_RETURN(FileContent content, read(ctx, path, {.data_only = true}));
    return std::move(content.data);
  });
}

FlaggedResult<std::vector<FileInfo>> LocalBackend::read_dir(const Context& ctx, PathView path,
                                                            const ReadDirOptions& options) {
  return retry_stale(ctx, {}, [&](TrackedCall& call) { return reader_.list(call, path, options); });
}

Result<Path> LocalBackend::resolve(const Context& ctx, PathView path) { return paths_.real_path(ctx, path); }

Result<WriteResult> LocalBackend::write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                                        WriteFlag flag, const WriteOptions& options) {
  if (flag != WriteFlag::none && flag != WriteFlag::append) {
    return write_from(ctx, path, source_of(data), flag, options);
  }
  // Not repeated, because the host that replaced the file may have copied the appended data.
  return track_flags(ctx, options.condition,
                     [&](TrackedCall& call) { return in_place_.write(call, path, data, offset, flag); });
}

Result<WriteResult> LocalBackend::write_from(const Context& ctx, PathView path, const DataSource& source,
                                             WriteFlag flag, const WriteOptions& options) {
  const mode_t new_mode = kNewFileMode & ~options.mode_mask;
  return retry_stale(ctx, options.condition, [&](TrackedCall& call) {
    Result<WriteResult> written = replacer_.write_from(call, path, source, flag, new_mode);
    // The free space that DeferredCloser checks does not show a user's quota, which its files may have used up.
    const bool is_over_quota =
        !written && written.error().sys_errno == EDQUOT && written.error().effect == Effect::none;
    if (is_over_quota && closer_.stop()) return replacer_.write_from(call, path, source, flag, new_mode);
    return written;
  });
}

std::vector<Result<WriteResult>> LocalBackend::write_many(const Context& ctx, std::span<const WriteItem> items) {
  if (is_local()) return track_flags(ctx, [&](TrackedCall& call) { return replacer_.write_many(call, items); });
  return one_by_one<WriteResult>(
      items, [&](const WriteItem& item) { return write(ctx, item.path, item.data, 0, WriteFlag::create); });
}

std::vector<Result<WriteResult>> LocalBackend::copy_many(const Context& ctx, std::span<const CopyItem> items) {
  if (is_local()) return track_flags(ctx, [&](TrackedCall& call) { return replacer_.copy_many(call, items); });
  return one_by_one<WriteResult>(items,
                                 [&](const CopyItem& item) { return copy_through_memory(ctx, item.from, item.to); });
}

Result<WriteResult> LocalBackend::copy_through_memory(const Context& ctx, PathView from, PathView to) {
  RAGFS_ASSIGN_OR_RETURN(const FileContent first, read(ctx, from, {.size = kLocalWritePartBytes}));
  if (from == to) return WriteResult{first.meta.size, first.meta};
  if (ctx.should_stop()) return fail_at(ErrorCode::timeout, from);
  const auto read_part = [&](uint64_t offset, uint64_t size) -> Result<Bytes> {
    if (offset + size <= first.data.size()) return first.data.slice(offset, size);
    const ReadRange range{.offset = offset, .size = size, .expected_version = first.meta.version};
    RAGFS_ASSIGN_OR_RETURN(FileContent part, read(ctx, from, range));
    RAGFS_RETURN_IF_ERROR(check_expected_version(from, range, part.meta.version));
    return std::move(part.data);
  };
  RAGFS_RETURN_IF_ERROR(ensure_parent_dirs(ctx, to, kDefaultDirMode));
  return retry_stale(ctx, {}, [&](TrackedCall& call) {
    return replacer_.write_from(call, to, {first.meta.size, read_part}, WriteFlag::create,
                                mode_of_copy(first.meta.mode));
  });
}

FlaggedResult<bool> LocalBackend::compare_and_swap(const Context& ctx, PathView path, std::string_view expected,
                                                   std::optional<std::string_view> replacement,
                                                   const VersionCondition& condition) {
  return retry_stale(ctx, condition,
                     [&](TrackedCall& call) { return replacer_.compare_and_swap(call, path, expected, replacement); });
}

FlaggedResult<void> LocalBackend::set_attributes(const Context& ctx, PathView path, const AttributeChange& change) {
  return retry_stale(ctx, change.condition, [&](TrackedCall& call) -> FlaggedResult<void> {
    if (change.size) return in_place_.truncate(call, path, *change.size);
    if (change.mtime_ns) return in_place_.set_time(call, path, *change.mtime_ns);
    if (change.mode) return in_place_.chmod(call, path, *change.mode);
    FlaggedResult<void> touched = in_place_.touch(call, path);
    if (touched || touched.error().code != ErrorCode::not_found) return touched;
    const Result<WriteResult> created =
        replacer_.write_from(call, path, source_of(std::string_view()), WriteFlag::create_new);
    if (created || created.error().code != ErrorCode::already_exists) return drop_value(created);
    return in_place_.touch(call, path);  // created concurrently, or a dangling symlink
  });
}

Result<void> LocalBackend::sync(const Context& ctx, PathView path) {
  TrackedCall call{ctx};
  auto opened = paths_.open(call, path, O_RDONLY);
  if (!opened && opened.error().sys_errno == EACCES) opened = paths_.open(call, path, O_WRONLY);
  RAGFS_RETURN_IF_ERROR(opened);
  RAGFS_RETURN_IF_ERROR(check_synced(syncer_.sync_file(opened->fd.get()), path));
  // The file is lost with any unsynced directory entry on its path, including those behind a symlink.
  RAGFS_ASSIGN_OR_RETURN(const Path real, opened->via_symlink ? paths_.real_path(ctx, path) : Path(path));
  const Context unconfined;  // the path includes directories above the caller's root
  TrackedCall lookup{unconfined};
  DirectorySyncs directories(syncer_);
  for (PathView current : {path, real.view()}) {
    for (; !current.is_root(); current = current.parent()) {
      RAGFS_ASSIGN_OR_RETURN(auto entry, paths_.open_parent(lookup, current));
      directories.add(entry.dir_fd);
    }
  }
  return check_synced(directories.flush(), path);
}

FlaggedResult<void> LocalBackend::mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints /*hints*/) {
  return retry_stale(ctx, {}, [&](TrackedCall& call) { return editor_.mkdir(call, path, mode); });
}

FlaggedResult<void> LocalBackend::ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) {
  return retry_stale(ctx, {}, [&](TrackedCall& call) -> FlaggedResult<void> {
    DirectorySyncs directories(syncer_);
    RAGFS_RETURN_IF_ERROR(editor_.make_parents(call, path, mode, directories));
    return check_synced(directories.flush(), path.parent());
  });
}

FlaggedResult<void> LocalBackend::remove(const Context& ctx, PathView path, const VersionCondition& condition) {
  if (!path.is_root()) {
    return retry_stale(ctx, condition, [&](TrackedCall& call) { return editor_.remove(call, path); });
  }
  // The root is never removed. The listing only selects the error: directory_not_empty takes precedence.
  RAGFS_ASSIGN_OR_RETURN(auto entries, read_dir({}, path));
  if (!entries.empty()) return fail(ErrorCode::directory_not_empty, "/", ENOTEMPTY);
  return fail(ErrorCode::invalid_operation, "the root cannot be removed");
}

FlaggedResult<void> LocalBackend::remove_all(const Context& ctx, PathView path, const VersionCondition& condition) {
  return retry_stale(ctx, condition, [&](TrackedCall& call) { return editor_.remove_all(call, path); });
}

FlaggedResult<void> LocalBackend::rename(const Context& ctx, PathView from, PathView to, RenameSource allowed,
                                         const VersionCondition& condition) {
  return retry_stale(ctx, condition, [&](TrackedCall& call) { return editor_.rename(call, from, to, allowed); });
}

Result<void> LocalBackend::health(Deadline deadline) {
  paths_.root().follow();
  return Backend::health(deadline);
}

}  // namespace ragfs
