#include "ragfs/fs/exception_barrier.h"

#include <fmt/format.h>

#include <exception>

#include "ragfs/clock.h"

namespace ragfs {
namespace {

// An exception loses the call's ResultFlags, so the error has every flag that this backend can set. A positive
// late_apply_bound_ms means that a mutation of this backend can take effect after the call has returned.
std::unexpected<Error> exception_error(const FileSystem& backend, std::string message) {
  const FileSystemTraits& traits = backend.traits();
  const ResultFlags flags{.aliased = traits.symlinks, .outcome_unknown = traits.late_apply_bound_ms > 0};
  return std::unexpected(Error{.code = ErrorCode::internal, .message = std::move(message), .flags = flags});
}

template <typename Call>
auto catch_exceptions(const FileSystem& backend, PathView path, const Call& call) -> decltype(call()) {
  try {
    return call();
  } catch (const std::exception& exception) {
    return exception_error(backend,
                           fmt::format("{}: the backend threw an exception: {}", path.text(), exception.what()));
  } catch (...) {
    return exception_error(backend, fmt::format("{}: the backend threw an unknown exception", path.text()));
  }
}

template <typename Item, typename Call>
auto catch_batch_exceptions(const FileSystem& backend, std::span<const Item> items, const Call& call)
    -> decltype(call()) {
  using Results = decltype(call());
  std::string message;
  try {
    return call();
  } catch (const std::exception& exception) {
    message = fmt::format("the backend threw an exception: {}", exception.what());
  } catch (...) {
    message = "the backend threw an unknown exception";
  }
  return Results(items.size(), typename Results::value_type(exception_error(backend, std::move(message))));
}

}  // namespace

template <typename Call>
auto ExceptionBarrier::guard(std::string_view operation, PathView path, const Call& call) -> decltype(call()) {
  if (slow_calls_.threshold_ns == 0) return catch_exceptions(*inner_, path, call);
  const int64_t start_ns = Clock::system().monotonic_ns();
  auto result = catch_exceptions(*inner_, path, call);
  const int64_t elapsed_ns = Clock::system().monotonic_ns() - start_ns;
  if (elapsed_ns >= slow_calls_.threshold_ns) {
    slow_calls_.on_slow_call(operation, path, elapsed_ns, result.has_value() ? nullptr : &result.error());
  }
  return result;
}

std::vector<Result<Bytes>> ExceptionBarrier::read_many(const Context& ctx, std::span<const PathView> paths) {
  return catch_batch_exceptions(*inner_, paths, [&] { return inner_->read_many(ctx, paths); });
}

std::vector<Result<FileInfo>> ExceptionBarrier::stat_many(const Context& ctx, std::span<const PathView> paths) {
  return catch_batch_exceptions(*inner_, paths, [&] { return inner_->stat_many(ctx, paths); });
}

std::vector<Result<std::vector<FileInfo>>> ExceptionBarrier::read_dir_many(const Context& ctx,
                                                                           std::span<const PathView> paths) {
  return catch_batch_exceptions(*inner_, paths, [&] { return inner_->read_dir_many(ctx, paths); });
}

FlaggedResult<std::vector<DirectoryListing>> ExceptionBarrier::read_dirs_below(const Context& ctx, PathView path,
                                                                               size_t max_requests) {
  return guard("read_dirs_below", path, [&] { return inner_->read_dirs_below(ctx, path, max_requests); });
}

std::vector<Result<WriteResult>> ExceptionBarrier::write_many(const Context& ctx, std::span<const WriteItem> items) {
  return catch_batch_exceptions(*inner_, items, [&] { return inner_->write_many(ctx, items); });
}

std::vector<Result<WriteResult>> ExceptionBarrier::copy_many(const Context& ctx, std::span<const CopyItem> items) {
  return catch_batch_exceptions(*inner_, items, [&] { return inner_->copy_many(ctx, items); });
}

FlaggedResult<void> ExceptionBarrier::create(const Context& ctx, PathView path) {
  return guard("create", path, [&] { return inner_->create(ctx, path); });
}

FlaggedResult<void> ExceptionBarrier::mkdir(const Context& ctx, PathView path, uint32_t mode) {
  return guard("mkdir", path, [&] { return inner_->mkdir(ctx, path, mode); });
}

FlaggedResult<void> ExceptionBarrier::ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) {
  return guard("ensure_parent_dirs", path, [&] { return inner_->ensure_parent_dirs(ctx, path, mode); });
}

FlaggedResult<void> ExceptionBarrier::remove(const Context& ctx, PathView path) {
  return guard("remove", path, [&] { return inner_->remove(ctx, path); });
}

FlaggedResult<void> ExceptionBarrier::remove_all(const Context& ctx, PathView path) {
  return guard("remove_all", path, [&] { return inner_->remove_all(ctx, path); });
}

Result<Bytes> ExceptionBarrier::read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) {
  return guard("read", path, [&] { return inner_->read(ctx, path, offset, size); });
}

Result<FileContent> ExceptionBarrier::read_file(const Context& ctx, PathView path) {
  return guard("read_file", path, [&] { return inner_->read_file(ctx, path); });
}

Result<WriteResult> ExceptionBarrier::write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                                            WriteFlag flag) {
  return guard("write", path, [&] { return inner_->write(ctx, path, data, offset, flag); });
}

Result<WriteResult> ExceptionBarrier::write_from(const Context& ctx, PathView path, const DataSource& source,
                                                 WriteFlag flag) {
  return guard("write", path, [&] { return inner_->write_from(ctx, path, source, flag); });
}

FlaggedResult<bool> ExceptionBarrier::compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                                        std::string_view replacement) {
  return guard("compare_and_write", path, [&] { return inner_->compare_and_write(ctx, path, expected, replacement); });
}

FlaggedResult<bool> ExceptionBarrier::compare_and_remove(const Context& ctx, PathView path, std::string_view expected) {
  return guard("compare_and_remove", path, [&] { return inner_->compare_and_remove(ctx, path, expected); });
}

FlaggedResult<void> ExceptionBarrier::truncate(const Context& ctx, PathView path, uint64_t size) {
  return guard("truncate", path, [&] { return inner_->truncate(ctx, path, size); });
}

FlaggedResult<void> ExceptionBarrier::touch(const Context& ctx, PathView path) {
  return guard("touch", path, [&] { return inner_->touch(ctx, path); });
}

Result<void> ExceptionBarrier::sync(const Context& ctx, PathView path) {
  return guard("sync", path, [&] { return inner_->sync(ctx, path); });
}

FlaggedResult<void> ExceptionBarrier::chmod(const Context& ctx, PathView path, uint32_t mode) {
  return guard("chmod", path, [&] { return inner_->chmod(ctx, path, mode); });
}

FlaggedResult<std::vector<FileInfo>> ExceptionBarrier::read_dir(const Context& ctx, PathView path) {
  return guard("read_dir", path, [&] { return inner_->read_dir(ctx, path); });
}

Result<std::vector<FileInfo>> ExceptionBarrier::read_internal_dir(const Context& ctx, PathView path) {
  return guard("read_internal_dir", path, [&] { return inner_->read_internal_dir(ctx, path); });
}

Result<FileInfo> ExceptionBarrier::stat(const Context& ctx, PathView path) {
  return guard("stat", path, [&] { return inner_->stat(ctx, path); });
}

Result<bool> ExceptionBarrier::exists(const Context& ctx, PathView path) {
  return guard("exists", path, [&] { return inner_->exists(ctx, path); });
}

FlaggedResult<std::string> ExceptionBarrier::version(const Context& ctx, PathView path) {
  return guard("version", path, [&] { return inner_->version(ctx, path); });
}

Result<Path> ExceptionBarrier::resolve(const Context& ctx, PathView path) {
  return guard("resolve", path, [&] { return inner_->resolve(ctx, path); });
}

FlaggedResult<void> ExceptionBarrier::rename(const Context& ctx, PathView from, PathView to) {
  return guard("rename", from, [&] { return inner_->rename(ctx, from, to); });
}

FlaggedResult<void> ExceptionBarrier::replace(const Context& ctx, PathView from, PathView to) {
  return guard("replace", from, [&] { return inner_->replace(ctx, from, to); });
}

Result<WriteResult> ExceptionBarrier::copy(const Context& ctx, PathView from, PathView to) {
  return guard("copy", from, [&] { return inner_->copy(ctx, from, to); });
}

Result<std::vector<TreeEntry>> ExceptionBarrier::tree(const Context& ctx, PathView path, const TreeOptions& options) {
  return guard("tree", path, [&] { return inner_->tree(ctx, path, options); });
}

Result<GlobPage> ExceptionBarrier::glob(const Context& ctx, PathView path, std::string_view pattern,
                                        const GlobOptions& options) {
  return guard("glob", path, [&] { return inner_->glob(ctx, path, pattern, options); });
}

Result<void> ExceptionBarrier::grep(const Context& ctx, PathView path, const GrepOptions& options,
                                    const GrepSink& sink) {
  return guard("grep", path, [&] { return inner_->grep(ctx, path, options, sink); });
}

}  // namespace ragfs
