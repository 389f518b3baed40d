#include "ragfs/mirror/promotion.h"

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/fs/file_system_wrapper.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/preparation.h"
#include "ragfs/fs/reserved_paths.h"
#include "ragfs/fs/tracked_call.h"
#include "ragfs/mirror/backup_lease.h"
#include "ragfs/mirror/record_file.h"

namespace ragfs {
namespace {

// Before a backup is written as a primary, the process waits for two lease periods. In the first, the leases of the
// backup's old mirrors expire. In the second, the requests that those mirrors have already sent can finish.
constexpr int64_t kPromotionWaitMs = 2 * BackupLease::kLeaseMs;

Result<bool> needs_promotion(const Context& ctx, FileSystem& raw) {
  const Result<OwnershipRecord> record = read_ownership_record(ctx, raw);
  if (record) return record->header.primary_id != 0 || record->header.role == BackupRole::promoting;
  const Error& error = record.error();
  // If the ownership record is damaged, assume that this storage is a backup. Overwriting the record loses nothing,
  // because an operator would be told to delete it anyway.
  if (error.code == ErrorCode::invalid_data) return true;
  if (error.code == ErrorCode::is_a_directory) return false;
  // If access to the record is denied, assume that this is not a backup. The credentials may be limited to a part of
  // the bucket, and S3 then denies access even if the record does not exist.
  if (raw.traits().access_policies && error.sys_errno == EACCES) return false;
  return std::unexpected(error);
}

Result<void> store_role(const Context& ctx, FileSystem& raw, BackupRole role) {
  OwnershipRecord record;
  record.header.role = role;
  return update_file(ctx, raw, PathView::from_normal(kMirrorRecordPath),
                     [&](const std::optional<Bytes>&) { return record.encode(); });
}

class PromotingFileSystem final : public ForwardingFileSystem<PromotingFileSystem> {
 public:
  PromotingFileSystem(std::shared_ptr<FileSystem> inner, std::shared_ptr<FileSystem> raw)
      : ForwardingFileSystem(std::move(inner)), raw_(std::move(raw)) {}

  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) override {
    if (is_mirror_file_name(path.text().substr(1))) return fail_reserved(path);
    return ForwardingFileSystem::remove(ctx, path, condition);
  }
  std::vector<FlaggedResult<void>> remove_many(const Context& ctx, std::span<const PathView> paths) override {
    const auto is_reserved = [](PathView path) { return is_mirror_file_name(path.text().substr(1)); };
    if (std::ranges::any_of(paths, is_reserved)) return FileSystem::remove_many(ctx, paths);
    return ForwardingFileSystem::remove_many(ctx, paths);
  }
  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) override {
    if (is_mirror_file_name(path.text().substr(1))) return fail_reserved(path);
    RAGFS_RETURN_IF_ERROR(promote_once(ctx));
    if (!path.is_root()) return inner_->remove_all(ctx, path, condition);
    RAGFS_ASSIGN_OR_RETURN(const std::vector<FileInfo> entries, inner_->read_internal_dir(ctx, path));
    if (std::ranges::none_of(entries, is_mirror_file_name, &FileInfo::name)) {
      return inner_->remove_all(ctx, path, condition);
    }
    TrackedCall call{ctx};
    for (const FileInfo& entry : entries) {
      RAGFS_ASSIGN_OR_RETURN(const Path child, Path::join(path, entry.name));
      if (is_reserved_path(child)) continue;
      FlaggedResult<void> removed = inner_->remove_all(ctx, child);
      if (removed || removed.error().effect == Effect::complete) call.effect = Effect::partial;
      if (!removed && removed.error().code != ErrorCode::not_found) return call.finish(std::move(removed));
    }
    return {};
  }

 private:
  friend ForwardingFileSystem;

  auto forward(Operation operation, const Context& ctx, const auto& call) -> decltype(call(*inner_)) {
    if (is_mutation(operation)) RAGFS_RETURN_IF_ERROR(promote_once(ctx));
    return call(*inner_);
  }
  auto forward_batch(Operation operation, const Context& ctx, size_t count, const auto& call) {
    using Results = decltype(call(*inner_));
    const Result<void> ready = is_mutation(operation) ? promote_once(ctx) : Result<void>();
    if (!ready) return Results(count, typename Results::value_type(std::unexpected(ready.error())));
    return call(*inner_);
  }

  Result<void> promote_once(const Context& ctx) {
    if (is_primary_) return {};
    RAGFS_RETURN_IF_ERROR(as_preparation(promote({.deadline = ctx.deadline, .cancellation = ctx.cancellation}, *raw_)));
    is_primary_ = true;
    return {};
  }

  const std::shared_ptr<FileSystem> raw_;
  std::atomic<bool> is_primary_{false};
};

}  // namespace

Result<void> promote(const Context& ctx, FileSystem& raw) {
  RAGFS_ASSIGN_OR_RETURN(const bool is_backup, needs_promotion(ctx, raw));
  if (!is_backup) return {};
  RAGFS_RETURN_IF_ERROR(store_role(ctx, raw, BackupRole::promoting));
  // This wait ignores the caller's deadline, because a caller with a short deadline could never complete the promotion.
  const Deadline end = Deadline::in_ms(kPromotionWaitMs);
  sleep_until(end);
  if (!end.expired()) return fail(ErrorCode::cancelled, "interrupted while a backup was promoted; try again");
  return store_role({.cancellation = ctx.cancellation}, raw, BackupRole::promoted);
}

std::shared_ptr<FileSystem> with_promotion(std::shared_ptr<FileSystem> files, std::shared_ptr<FileSystem> raw) {
  return std::make_shared<PromotingFileSystem>(std::move(files), std::move(raw));
}

}  // namespace ragfs
