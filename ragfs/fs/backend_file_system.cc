#include "ragfs/fs/backend_file_system.h"

#include <fmt/format.h>

#include <cerrno>
#include <exception>

#include "ragfs/base/drop_value.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clock.h"
#include "ragfs/fs/search/glob.h"
#include "ragfs/fs/search/grep.h"
#include "ragfs/fs/walk_source.h"

namespace ragfs {
namespace {

// Describes the exception that is being handled. It has lost the call's ResultFlags, so the error has every flag that
// this backend can set.
std::unexpected<Error> current_exception_error(const FileSystemTraits& traits, std::string_view subject) {
  Error error{
      .code = ErrorCode::internal,
      .flags = {.aliased = traits.may_have_aliases(), .may_apply_late = traits.guarantees.late_apply_bound_ms > 0}};
  try {
    std::rethrow_exception(std::current_exception());
  } catch (const std::exception& exception) {
    error.message = fmt::format("{}: the backend threw an exception: {}", subject, exception.what());
  } catch (...) {
    error.message = fmt::format("{}: the backend threw an unknown exception", subject);
  }
  return std::unexpected(std::move(error));
}

template <typename Call>
auto catch_exceptions(const Backend& backend, PathView path, const Call& call) -> decltype(call()) {
  try {
    return call();
  } catch (...) {
    return current_exception_error(backend.traits(), path.text());
  }
}

constexpr bool changes_storage(Operation operation) {
  using enum Operation;
  switch (operation) {
    case create:
    case mkdir:
    case remove:
    case remove_all:
    case write:
    case compare_and_write:
    case compare_and_remove:
    case truncate:
    case touch:
    case chmod:
    case rename:
    case replace:
    case copy: return true;
    default: return false;
  }
}

// After these, a disk or a file server may have executed the system call.
bool is_device_failure(int sys_errno) {
  return sys_errno == EIO || sys_errno == ETIMEDOUT || sys_errno == ENOTCONN || sys_errno == ECONNABORTED ||
         sys_errno == ECONNRESET || sys_errno == EHOSTDOWN;
}

// Whether a failed mutation may have changed something although the backend has reported no effect.
bool may_hide_effect(const FileSystemTraits& traits, Operation operation, const Error& error) {
  using enum ErrorCode;
  // localfs also uses this errno for a copy that it has stopped before publishing it.
  const bool is_stopped_copy = operation == Operation::copy && error.sys_errno == ETIMEDOUT;
  if (error.code == internal || (is_device_failure(error.sys_errno) && !is_stopped_copy)) return true;
  if (traits.guarantees.reports_effects) return false;
  switch (error.code) {
    case not_found:
    case already_exists:
    case invalid_path:
    case not_a_directory:
    case is_a_directory:
    case invalid_operation:
    case invalid_argument:
    case too_large:
    case stale_handle:
    case not_supported: return false;
    // These can also refuse a later step.
    case permission_denied:
    case read_only:
    case would_block:
    case lock_conflict:
      return operation == Operation::remove_all || operation == Operation::rename || operation == Operation::replace;
    case directory_not_empty: return operation == Operation::remove_all;
    default: return true;
  }
}

template <typename R>
void complete_effect(const FileSystemTraits& traits, Operation operation, R& result) {
  if (result.has_value() || result.error().effect != Effect::none || !changes_storage(operation)) return;
  if (may_hide_effect(traits, operation, result.error())) result.error().effect = Effect::unknown;
}

// A backend that ignored a condition would overwrite another writer's change.
Result<void> check_declared(bool is_declared, const VersionCondition& condition, PathView path) {
  if (is_declared || !condition.is_set()) return {};
  return fail(ErrorCode::not_supported,
              fmt::format("{}: the backend cannot check a version in this call", path.text()));
}

}  // namespace

BackendFileSystem::BackendFileSystem(std::shared_ptr<Backend> backend, SlowCalls slow_calls)
    : backend_(std::move(backend)), slow_calls_(std::move(slow_calls)) {}

template <typename Call>
auto BackendFileSystem::run_uncounted(Operation operation, PathView path, const Call& call) {
  if (slow_calls_.threshold_ns == 0) return catch_exceptions(*backend_, path, call);
  const int64_t start_ns = Clock::system().monotonic_ns();
  auto result = catch_exceptions(*backend_, path, call);
  const int64_t elapsed_ns = Clock::system().monotonic_ns() - start_ns;
  if (elapsed_ns >= slow_calls_.threshold_ns) {
    slow_calls_.on_slow_call(operation_name(operation), path, elapsed_ns,
                             result.has_value() ? nullptr : &result.error());
  }
  return result;
}

template <typename Call>
auto BackendFileSystem::run(Operation operation, PathView path, const Call& call) {
  if (is_counted(operation)) stats_.record_batch(operation, 1);
  auto result = run_uncounted(operation, path, call);
  complete_effect(traits(), operation, result);
  return result;
}

template <typename Call>
auto BackendFileSystem::run_batch(Operation operation, size_t count, const Call& call) {
  using Results = decltype(call());
  stats_.record_batch(operation, count);
  Results results;
  try {
    results = call();
  } catch (...) {
    results =
        Results(count, typename Results::value_type(current_exception_error(traits(), operation_name(operation))));
  }
  for (auto& result : results) complete_effect(traits(), operation, result);
  return results;
}

// Reads.

Result<Bytes> BackendFileSystem::read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) {
  RAGFS_ASSIGN_OR_RETURN(FileContent content,
                         read_range(ctx, path, {.offset = offset, .size = size, .data_only = true}));
  return std::move(content.data);
}

Result<FileContent> BackendFileSystem::read_range(const Context& ctx, PathView path, const ReadRange& range) {
  if (!range.cached_version.empty() && !traits().costs.conditional_reads) {
    Result<FileStatus> status = run(Operation::version, path, [&] { return backend_->stat(ctx, path); });
    RAGFS_RETURN_IF_ERROR(status);
    if (status->version == range.cached_version && !flags_of(status).aliased) {
      const FileInfo& info = status->info;
      return FileContent{.meta = {info.size, info.mode, info.mtime_ns, std::move(status->version)},
                         .is_unchanged = true};
    }
  }
  Result<FileContent> content = run(Operation::read, path, [&] { return backend_->read(ctx, path, range); });
  if (!content) return content;
  if (Result<void> same = check_expected_version(path, range, content->meta.version); !same) {
    content = std::unexpected(std::move(same.error()));
  }
  return content;
}

FlaggedResult<std::vector<FileInfo>> BackendFileSystem::read_dir(const Context& ctx, PathView path,
                                                                 const ReadDirOptions& options) {
  return run(Operation::read_dir, path, [&] { return backend_->read_dir(ctx, path, options); });
}

Result<FileInfo> BackendFileSystem::stat(const Context& ctx, PathView path) {
  Result<FileStatus> status = run(Operation::stat, path, [&] { return backend_->stat(ctx, path); });
  RAGFS_RETURN_IF_ERROR(status);
  if (!status->version.empty()) status->info.version_hash = hash64(status->version);
  return std::move(status->info);
}

FlaggedResult<std::string> BackendFileSystem::version(const Context& ctx, PathView path) {
  Result<FileStatus> status = run(Operation::version, path, [&] { return backend_->stat(ctx, path); });
  RAGFS_RETURN_IF_ERROR(status);
  FlaggedResult<std::string> result = std::move(status->version);
  if (status->info.is_dir()) result = fail_at(ErrorCode::is_a_directory, path);
  add_flags(result, flags_of(status));
  return result;
}

bool BackendFileSystem::proves_content(std::string_view version, std::string_view data) const {
  const auto& proves = backend_->services().proves_content;
  return proves && proves(version, data);
}

Result<Path> BackendFileSystem::resolve(const Context& ctx, PathView path) {
  return run(Operation::resolve, path, [&] { return backend_->resolve(ctx, path); });
}

// Mutations.

FlaggedResult<void> BackendFileSystem::create(const Context& ctx, PathView path) {
  if (traits().is_control()) return touch(ctx, path);  // even an empty write would be a command
  const Result<WriteResult> written =
      run(Operation::create, path, [&] { return backend_->write(ctx, path, "", 0, WriteFlag::create_new); });
  FlaggedResult<void> result = drop_value(written);
  add_flags(result, flags_of(written));
  return result;
}

FlaggedResult<void> BackendFileSystem::mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints) {
  return run(Operation::mkdir, path, [&] { return backend_->mkdir(ctx, path, mode, hints); });
}

FlaggedResult<void> BackendFileSystem::ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) {
  return run(Operation::ensure_parent_dirs, path, [&] { return backend_->ensure_parent_dirs(ctx, path, mode); });
}

FlaggedResult<void> BackendFileSystem::remove(const Context& ctx, PathView path, const VersionCondition& condition) {
  RAGFS_RETURN_IF_ERROR(check_declared(traits().guarantees.checks_file_conditions(), condition, path));
  return run(Operation::remove, path, [&] { return backend_->remove(ctx, path, condition); });
}

FlaggedResult<void> BackendFileSystem::remove_all(const Context& ctx, PathView path,
                                                  const VersionCondition& condition) {
  RAGFS_RETURN_IF_ERROR(check_declared(traits().guarantees.checks_tree_conditions(), condition, path));
  return run(Operation::remove_all, path, [&] { return backend_->remove_all(ctx, path, condition); });
}

Result<WriteResult> BackendFileSystem::write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                                             WriteFlag flag, const WriteOptions& options) {
  RAGFS_RETURN_IF_ERROR(check_declared(traits().guarantees.checks_file_conditions(), options.condition, path));
  if (offset != 0 && flag != WriteFlag::none && flag != WriteFlag::append && !traits().is_control()) {
    return fail(ErrorCode::invalid_operation,
                fmt::format("{}: offset {} with a whole-file write", path.text(), offset));
  }
  return run(Operation::write, path, [&] { return backend_->write(ctx, path, data, offset, flag, options); });
}

Result<WriteResult> BackendFileSystem::write_from(const Context& ctx, PathView path, const DataSource& source,
                                                  WriteFlag flag, const WriteOptions& options) {
  RAGFS_RETURN_IF_ERROR(check_declared(traits().guarantees.checks_file_conditions(), options.condition, path));
  RAGFS_RETURN_IF_ERROR(check_whole_file(path, flag));
  return run(Operation::write, path, [&] { return backend_->write_from(ctx, path, source, flag, options); });
}

FlaggedResult<bool> BackendFileSystem::compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                                         std::string_view replacement,
                                                         const VersionCondition& condition) {
  RAGFS_RETURN_IF_ERROR(check_declared(traits().guarantees.checks_file_conditions(), condition, path));
  return run(Operation::compare_and_write, path,
             [&] { return backend_->compare_and_swap(ctx, path, expected, replacement, condition); });
}

FlaggedResult<bool> BackendFileSystem::compare_and_remove(const Context& ctx, PathView path, std::string_view expected,
                                                          const VersionCondition& condition) {
  RAGFS_RETURN_IF_ERROR(check_declared(traits().guarantees.checks_file_conditions(), condition, path));
  return run(Operation::compare_and_remove, path,
             [&] { return backend_->compare_and_swap(ctx, path, expected, std::nullopt, condition); });
}

FlaggedResult<void> BackendFileSystem::truncate(const Context& ctx, PathView path, uint64_t size,
                                                const VersionCondition& condition) {
  RAGFS_RETURN_IF_ERROR(check_declared(traits().guarantees.checks_file_conditions(), condition, path));
  return run(Operation::truncate, path,
             [&] { return backend_->set_attributes(ctx, path, {.size = size, .condition = condition}); });
}

FlaggedResult<void> BackendFileSystem::touch(const Context& ctx, PathView path) {
  return run(Operation::touch, path, [&] { return backend_->set_attributes(ctx, path, {.touch = true}); });
}

FlaggedResult<void> BackendFileSystem::set_mtime(const Context& ctx, PathView path, int64_t mtime_ns) {
  return run(Operation::touch, path, [&] { return backend_->set_attributes(ctx, path, {.mtime_ns = mtime_ns}); });
}

FlaggedResult<void> BackendFileSystem::chmod(const Context& ctx, PathView path, uint32_t mode) {
  return run(Operation::chmod, path, [&] { return backend_->set_attributes(ctx, path, {.mode = mode}); });
}

Result<void> BackendFileSystem::sync(const Context& ctx, PathView path) {
  return run(Operation::sync, path, [&] { return backend_->sync(ctx, path); });
}

FlaggedResult<void> BackendFileSystem::rename(const Context& ctx, PathView from, PathView to,
                                              const VersionCondition& condition) {
  RAGFS_RETURN_IF_ERROR(check_declared(traits().guarantees.checks_tree_conditions(), condition, from));
  return run(Operation::rename, from, [&] { return backend_->rename(ctx, from, to, RenameSource::any, condition); });
}

FlaggedResult<void> BackendFileSystem::replace(const Context& ctx, PathView from, PathView to) {
  auto result = run(Operation::replace, from, [&] { return backend_->rename(ctx, from, to, RenameSource::file); });
  if (!result && result.error().code == ErrorCode::directory_not_empty) {  // `to` is an ancestor of the file
    result.error().code = ErrorCode::is_a_directory;
    result.error().sys_errno = 0;
  }
  return result;
}

Result<WriteResult> BackendFileSystem::copy(const Context& ctx, PathView from, PathView to) {
  const CopyItem item(from, to);
  return std::move(copy_many(ctx, {&item, 1}).front());
}

// Batches.

std::vector<Result<Bytes>> BackendFileSystem::read_many(const Context& ctx, std::span<const PathView> paths) {
  return run_batch(Operation::read, paths.size(), [&] { return backend_->read_many(ctx, paths); });
}

std::vector<Result<FileInfo>> BackendFileSystem::stat_many(const Context& ctx, std::span<const PathView> paths) {
  return run_batch(Operation::stat, paths.size(), [&] { return backend_->stat_many(ctx, paths); });
}

std::vector<Result<std::vector<FileInfo>>> BackendFileSystem::read_dir_many(const Context& ctx,
                                                                            std::span<const PathView> paths) {
  return run_batch(Operation::read_dir, paths.size(), [&] { return backend_->read_dir_many(ctx, paths); });
}

FlaggedResult<std::vector<DirectoryListing>> BackendFileSystem::read_dirs_below(const Context& ctx, PathView path,
                                                                                const ListingRange& range) {
  return run(Operation::read_dirs_below, path, [&] { return backend_->read_dirs_below(ctx, path, range); });
}

std::vector<Result<WriteResult>> BackendFileSystem::write_many(const Context& ctx, std::span<const WriteItem> items) {
  if (auto distinct = check_distinct(items); !distinct) {
    return {items.size(), Result<WriteResult>(std::unexpected(distinct.error()))};
  }
  return run_batch(Operation::write, items.size(), [&] { return backend_->write_many(ctx, items); });
}

std::vector<FlaggedResult<void>> BackendFileSystem::remove_many(const Context& ctx, std::span<const PathView> paths) {
  if (!traits().costs.batched_removals) return FileSystem::remove_many(ctx, paths);
  if (const auto distinct = check_distinct(paths); !distinct) {
    return {paths.size(), FlaggedResult<void>(std::unexpected(distinct.error()))};
  }
  return run_batch(Operation::remove, paths.size(), [&] { return backend_->remove_many(ctx, paths); });
}

std::vector<Result<WriteResult>> BackendFileSystem::copy_many(const Context& ctx, std::span<const CopyItem> items) {
  if (items.size() == 1) {  // unlike a batch, it is reported if it is slow
    return {run(Operation::copy, items[0].from, [&] { return std::move(backend_->copy_many(ctx, items).at(0)); })};
  }
  return run_batch(Operation::copy, items.size(), [&] { return backend_->copy_many(ctx, items); });
}

// Searches. No cache stores their listings, so a local directory can skip the stat call for each entry.

Result<std::vector<TreeEntry>> BackendFileSystem::tree(const Context& ctx, PathView path, const TreeOptions& options) {
  return run_uncounted(Operation::tree, path, [&] { return FileSystem::tree(ctx, path, options); });
}

Result<GlobPage> BackendFileSystem::glob(const Context& ctx, PathView path, std::string_view pattern,
                                         const GlobOptions& options) {
  WalkSource source(*this, ctx, {.names_only = true});
  return run_uncounted(Operation::glob, path, [&] { return walk_glob(source, path, pattern, options); });
}

Result<void> BackendFileSystem::grep(const Context& ctx, PathView path, const GrepOptions& options,
                                     const GrepSink& sink) {
  const bool names_only = !traits().costs.at_least(CallCost::high_latency) &&
                          !traits().costs.batched_reads;  // batches need the listed sizes
  WalkSource source(*this, ctx, {.names_only = names_only});
  return run_uncounted(Operation::grep, path, [&] { return walk_grep(source, path, options, sink); });
}

}  // namespace ragfs
