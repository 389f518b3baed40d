#include "ragfs/mirror/mirrored_file_system.h"

#include <algorithm>
#include <string>
#include <utility>

#include "ragfs/fs/file_system_wrapper.h"
#include "ragfs/fs/preparation.h"

namespace ragfs {
namespace {

class MirroredFileSystem final : public FileSystemWrapper {
 public:
  MirroredFileSystem(std::shared_ptr<FileSystem> inner, std::vector<std::shared_ptr<Mirror>> mirrors)
      : FileSystemWrapper(std::move(inner)), mirrors_(std::move(mirrors)) {}

  FlaggedResult<void> create(const Context& ctx, PathView path) override {
    return report(inner_->create(ctx, path), path);
  }
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints = {}) override {
    return report(inner_->mkdir(ctx, path, mode, hints), path);
  }
  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) override {
    return run_removal(ctx, {Path(path)}, [&] { return inner_->remove(ctx, path, condition); });
  }
  // Each path needs its own removal record.
  std::vector<FlaggedResult<void>> remove_many(const Context& ctx, std::span<const PathView> paths) override {
    return FileSystem::remove_many(ctx, paths);
  }
  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) override {
    return run_removal(ctx, {Path(path), ChangeScope::subtree},
                       [&] { return inner_->remove_all(ctx, path, condition); });
  }
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options = {}) override {
    const ChangeCause cause = flag == WriteFlag::append ? ChangeCause::appended : ChangeCause::written;
    return report(inner_->write(ctx, path, data, offset, flag, options), path, cause);
  }
  Result<WriteResult> write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag,
                                 const WriteOptions& options = {}) override {
    return report(inner_->write_from(ctx, path, source, flag, options), path, ChangeCause::written);
  }
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement, const VersionCondition& condition = {}) override {
    FlaggedResult<bool> written = inner_->compare_and_write(ctx, path, expected, replacement, condition);
    if (!written.value_or(true)) return written;
    return report(std::move(written), path, ChangeCause::written);
  }
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected,
                                         const VersionCondition& condition = {}) override {
    return run_removal(ctx, {Path(path)}, [&] { return inner_->compare_and_remove(ctx, path, expected, condition); });
  }
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size,
                               const VersionCondition& condition = {}) override {
    return report(inner_->truncate(ctx, path, size, condition), path, ChangeCause::written);
  }
  FlaggedResult<void> touch(const Context& ctx, PathView path) override {
    return report(inner_->touch(ctx, path), path);
  }
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override {
    return report(inner_->chmod(ctx, path, mode), path);
  }
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override {
    const bool creates_nothing = traits().has_implicit_directories() || inner_->try_stat(ctx, path.parent());
    FlaggedResult<void> ensured = inner_->ensure_parent_dirs(ctx, path, mode);
    return creates_nothing ? ensured : report(std::move(ensured), path.parent());
  }
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to,
                             const VersionCondition& condition = {}) override {
    const Removal move{Path(from), ChangeScope::subtree, Path(to)};
    return run_removal(ctx, move, [&] { return inner_->rename(ctx, from, to, condition); });
  }
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override {
    const Removal move{Path(from), ChangeScope::path, Path(to)};
    return run_removal(ctx, move, [&] { return inner_->replace(ctx, from, to); });
  }
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override {
    return report(inner_->copy(ctx, from, to), to, ChangeCause::written);
  }
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override {
    std::vector<Result<WriteResult>> results = inner_->write_many(ctx, items);
    for (size_t i = 0; i < results.size(); ++i) {
      results[i] = report(std::move(results[i]), items[i].path, ChangeCause::written);
    }
    return results;
  }
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override {
    std::vector<Result<WriteResult>> results = inner_->copy_many(ctx, items);
    for (size_t i = 0; i < results.size(); ++i) {
      results[i] = report(std::move(results[i]), items[i].to, ChangeCause::written);
    }
    return results;
  }

 private:
  void enqueue(PathView path, Change change) const {
    for (const auto& mirror : mirrors_) mirror->add_change(path, change);
  }

  template <typename R>
  R report(R result, PathView path, ChangeCause cause = ChangeCause::unknown) const {
    if (result.has_value()) {
      enqueue(path, {.cause = cause});
    } else if (result.error().effect != Effect::none) {
      // Queue the path although the call has failed, because it may still have changed the path. This is skipped if the
      // call certainly had no effect, because the path may then be unreadable, and copying it would keep failing.
      enqueue(path, {});
    }
    return result;
  }

  // Resolves the symlinks in the parent of `path`, because the backup stores a file only under its path without
  // symlinks.
  Path real_path(const Context& ctx, const Path& path) const {
    if (!traits().may_have_aliases()) return path;
    const Result<Path> parent = inner_->resolve(ctx, path.view().parent());
    return parent ? Path::join(*parent, path.view().name()).value_or(path) : path;
  }

  template <typename Mutation>
  std::invoke_result_t<Mutation> run_removal(const Context& ctx, Removal removal, const Mutation& mutate) const {
    removal.path = real_path(ctx, removal.path);
    if (removal.moved_to) removal.moved_to = real_path(ctx, *removal.moved_to);
    // The removal records are separate files, which the caller's path locks do not cover. Write them with a context
    // that has only the caller's deadline and cancellation.
    const Context log_ctx{.deadline = ctx.deadline, .cancellation = ctx.cancellation};
    std::vector<std::pair<RemovalLog*, std::string>> records;
    const auto cancel_records = [&] {
      for (const auto& [log, name] : records) log->cancel(log_ctx, name);
    };
    for (const auto& mirror : mirrors_) {
      if (!mirror->records_removal_of(removal.path)) continue;
      const Result<std::string> name = as_preparation(mirror->removals().begin(log_ctx, removal));
      if (!name) cancel_records();
      RAGFS_RETURN_IF_ERROR(name);
      records.emplace_back(&mirror->removals(), *name);
    }

    auto result = mutate();
    if (!result.has_value() && result.error().effect == Effect::none) {
      cancel_records();
      return result;
    }
    const ChangeCause cause = result.has_value() ? ChangeCause::written : ChangeCause::unknown;
    if (removal.moved_to) enqueue(*removal.moved_to, {removal.scope, cause});
    enqueue(removal.path, {removal.scope, ChangeCause::removed});
    for (const auto& [log, name] : records) {
      if (!result.has_value()) log->end_series();
      log->end(name);
    }
    return result;
  }

  const std::vector<std::shared_ptr<Mirror>> mirrors_;
};

}  // namespace

std::shared_ptr<FileSystem> with_mirrors(std::shared_ptr<FileSystem> files,
                                         std::vector<std::shared_ptr<Mirror>> mirrors) {
  if (mirrors.empty()) return files;
  return std::make_shared<MirroredFileSystem>(std::move(files), std::move(mirrors));
}

}  // namespace ragfs
