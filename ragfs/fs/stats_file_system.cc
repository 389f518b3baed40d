#include "ragfs/fs/stats_file_system.h"

#include <cerrno>
#include <utility>

#include "ragfs/clock.h"

namespace ragfs {
namespace {

// The other mutations can succeed without writing anything.
constexpr bool always_writes(Operation operation) {
  using enum Operation;
  return operation == write || operation == create || operation == mkdir || operation == remove ||
         operation == remove_all || operation == truncate || operation == rename || operation == replace ||
         operation == copy;
}

bool is_failure_of_storage(const Error& error, const FileSystemTraits& traits) {
  switch (error.code) {
    case ErrorCode::network:
    case ErrorCode::timeout:
    case ErrorCode::would_block:
    case ErrorCode::read_only: return true;
    case ErrorCode::full: return error.sys_errno != EFBIG;
    case ErrorCode::io: return error.sys_errno == 0 || error.sys_errno == EIO;
    // Only for a server. In a directory, any client can cause this error with chmod.
    case ErrorCode::permission_denied: return traits.late_apply_bound_ms > 0;
    default: return false;
  }
}

}  // namespace

StatsFileSystem::StatsFileSystem(std::shared_ptr<FileSystem> inner) : FileSystemWrapper(std::move(inner)) {}

void StatsFileSystem::record_write(const Error* error) {
  if (error == nullptr) {
    if (failed_writes_.count != 0) failed_writes_.count = 0;
  } else if (is_failure_of_storage(*error, traits())) {
    failed_writes_.last_code = error->code;
    failed_writes_.last_ns = Clock::system().monotonic_ns();
    ++failed_writes_.count;
  }
}

template <typename Call>
auto StatsFileSystem::measure(Operation operation, const Call& call) {
  const bool timed = stats_.record_call(operation);
  const int64_t start_ns = timed ? Clock::system().monotonic_ns() : 0;
  auto result = call();
  if (timed) stats_.record_latency(operation, Clock::system().monotonic_ns() - start_ns);
  if (!result.has_value()) stats_.record_error(operation, result.error().code);
  if (always_writes(operation)) record_write(result.has_value() ? nullptr : &result.error());
  return result;
}

// The call is counted only afterwards, so the count cannot select the samples. They are pseudo-random instead, because
// with a plain counter, nested layers would leave all samples to one of them.
template <typename Call>
auto StatsFileSystem::measure_attempt(Operation operation, const Call& call) {
  constinit thread_local uint32_t draw = 0;
  draw = draw * 1'664'525 + 1'013'904'223;  // a linear congruential generator
  const bool timed = draw <= UINT32_MAX / kLatencySampling;
  const int64_t start_ns = timed ? Clock::system().monotonic_ns() : 0;
  auto result = call();
  if (result) stats_.record_call(operation);
  if (result && timed) stats_.record_latency(operation, Clock::system().monotonic_ns() - start_ns);
  return result;
}

template <typename T>
std::vector<Result<T>> StatsFileSystem::count_batch(Operation operation, std::vector<Result<T>> results) {
  stats_.record_batch(operation, results.size());
  for (const Result<T>& result : results) {
    if (!result) stats_.record_error(operation, result.error().code);
    if (always_writes(operation)) record_write(result ? nullptr : &result.error());
  }
  return results;
}

std::vector<Result<Bytes>> StatsFileSystem::read_many(const Context& ctx, std::span<const PathView> paths) {
  return count_batch(Operation::read, inner_->read_many(ctx, paths));
}

std::vector<Result<FileInfo>> StatsFileSystem::stat_many(const Context& ctx, std::span<const PathView> paths) {
  return count_batch(Operation::stat, inner_->stat_many(ctx, paths));
}

std::vector<Result<std::vector<FileInfo>>> StatsFileSystem::read_dir_many(const Context& ctx,
                                                                          std::span<const PathView> paths) {
  return count_batch(Operation::read_dir, inner_->read_dir_many(ctx, paths));
}

std::vector<Result<WriteResult>> StatsFileSystem::write_many(const Context& ctx, std::span<const WriteItem> items) {
  return count_batch(Operation::write, inner_->write_many(ctx, items));
}

std::vector<Result<WriteResult>> StatsFileSystem::copy_many(const Context& ctx, std::span<const CopyItem> items) {
  return count_batch(Operation::copy, inner_->copy_many(ctx, items));
}

FlaggedResult<void> StatsFileSystem::create(const Context& ctx, PathView path) {
  return measure(Operation::create, [&] { return inner_->create(ctx, path); });
}

FlaggedResult<void> StatsFileSystem::mkdir(const Context& ctx, PathView path, uint32_t mode) {
  return measure(Operation::mkdir, [&] { return inner_->mkdir(ctx, path, mode); });
}

FlaggedResult<void> StatsFileSystem::ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) {
  return measure(Operation::ensure_parent_dirs, [&] { return inner_->ensure_parent_dirs(ctx, path, mode); });
}

FlaggedResult<void> StatsFileSystem::remove(const Context& ctx, PathView path) {
  return measure(Operation::remove, [&] { return inner_->remove(ctx, path); });
}

FlaggedResult<void> StatsFileSystem::remove_all(const Context& ctx, PathView path) {
  return measure(Operation::remove_all, [&] { return inner_->remove_all(ctx, path); });
}

Result<Bytes> StatsFileSystem::read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) {
  return measure(Operation::read, [&] { return inner_->read(ctx, path, offset, size); });
}

std::optional<std::vector<FileInfo>> StatsFileSystem::try_read_dir(const Context& ctx, PathView path,
                                                                   size_t max_entries) {
  return measure_attempt(Operation::read_dir, [&] { return inner_->try_read_dir(ctx, path, max_entries); });
}

std::optional<FileInfo> StatsFileSystem::try_stat(const Context& ctx, PathView path) {
  return measure_attempt(Operation::stat, [&] { return inner_->try_stat(ctx, path); });
}

bool StatsFileSystem::try_not_found(const Context& ctx, PathView path, ReadCall call) {
  if (!inner_->try_not_found(ctx, path, call)) return false;
  const Operation operation = call == ReadCall::read       ? Operation::read
                              : call == ReadCall::stat     ? Operation::stat
                              : call == ReadCall::read_dir ? Operation::read_dir
                                                           : Operation::tree;
  stats_.record_call(operation);
  stats_.record_error(operation, ErrorCode::not_found);
  return true;
}

std::optional<Bytes> StatsFileSystem::try_read(const Context& ctx, PathView path) {
  return measure_attempt(Operation::read, [&] { return inner_->try_read(ctx, path); });
}

Result<FileContent> StatsFileSystem::read_file(const Context& ctx, PathView path) {
  return measure(Operation::read, [&] { return inner_->read_file(ctx, path); });
}

Result<WriteResult> StatsFileSystem::write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                                           WriteFlag flag) {
  return measure(Operation::write, [&] { return inner_->write(ctx, path, data, offset, flag); });
}

Result<WriteResult> StatsFileSystem::write_from(const Context& ctx, PathView path, const DataSource& source,
                                                WriteFlag flag) {
  return measure(Operation::write, [&] { return inner_->write_from(ctx, path, source, flag); });
}

FlaggedResult<bool> StatsFileSystem::compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                                       std::string_view replacement) {
  return measure(Operation::compare_and_write,
                 [&] { return inner_->compare_and_write(ctx, path, expected, replacement); });
}

FlaggedResult<bool> StatsFileSystem::compare_and_remove(const Context& ctx, PathView path, std::string_view expected) {
  return measure(Operation::compare_and_remove, [&] { return inner_->compare_and_remove(ctx, path, expected); });
}

FlaggedResult<void> StatsFileSystem::truncate(const Context& ctx, PathView path, uint64_t size) {
  return measure(Operation::truncate, [&] { return inner_->truncate(ctx, path, size); });
}

FlaggedResult<void> StatsFileSystem::touch(const Context& ctx, PathView path) {
  return measure(Operation::touch, [&] { return inner_->touch(ctx, path); });
}

FlaggedResult<void> StatsFileSystem::chmod(const Context& ctx, PathView path, uint32_t mode) {
  return measure(Operation::chmod, [&] { return inner_->chmod(ctx, path, mode); });
}

FlaggedResult<std::vector<FileInfo>> StatsFileSystem::read_dir(const Context& ctx, PathView path) {
  return measure(Operation::read_dir, [&] { return inner_->read_dir(ctx, path); });
}

Result<std::vector<FileInfo>> StatsFileSystem::read_internal_dir(const Context& ctx, PathView path) {
  return measure(Operation::read_internal_dir, [&] { return inner_->read_internal_dir(ctx, path); });
}

Result<FileInfo> StatsFileSystem::stat(const Context& ctx, PathView path) {
  return measure(Operation::stat, [&] { return inner_->stat(ctx, path); });
}

Result<bool> StatsFileSystem::exists(const Context& ctx, PathView path) {
  return measure(Operation::exists, [&] { return inner_->exists(ctx, path); });
}

FlaggedResult<std::string> StatsFileSystem::version(const Context& ctx, PathView path) {
  return measure(Operation::version, [&] { return inner_->version(ctx, path); });
}

Result<Path> StatsFileSystem::resolve(const Context& ctx, PathView path) {
  return measure(Operation::resolve, [&] { return inner_->resolve(ctx, path); });
}

FlaggedResult<void> StatsFileSystem::rename(const Context& ctx, PathView from, PathView to) {
  return measure(Operation::rename, [&] { return inner_->rename(ctx, from, to); });
}

FlaggedResult<void> StatsFileSystem::replace(const Context& ctx, PathView from, PathView to) {
  return measure(Operation::replace, [&] { return inner_->replace(ctx, from, to); });
}

Result<WriteResult> StatsFileSystem::copy(const Context& ctx, PathView from, PathView to) {
  return measure(Operation::copy, [&] { return inner_->copy(ctx, from, to); });
}

Result<std::vector<TreeEntry>> StatsFileSystem::tree(const Context& ctx, PathView path, const TreeOptions& options) {
  return measure(Operation::tree, [&] { return inner_->tree(ctx, path, options); });
}

bool StatsFileSystem::try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink) {
  const bool done = inner_->try_tree(ctx, path, options, sink);
  if (done) stats_.record_call(Operation::tree);
  return done;
}

Result<GlobPage> StatsFileSystem::glob(const Context& ctx, PathView path, std::string_view pattern,
                                       const GlobOptions& options) {
  return measure(Operation::glob, [&] { return inner_->glob(ctx, path, pattern, options); });
}

Result<void> StatsFileSystem::grep(const Context& ctx, PathView path, const GrepOptions& options,
                                   const GrepSink& sink) {
  return measure(Operation::grep, [&] { return inner_->grep(ctx, path, options, sink); });
}

}  // namespace ragfs
