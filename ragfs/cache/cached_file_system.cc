#include "ragfs/cache/cached_file_system.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "ragfs/cache/blocks/block_reader.h"
#include "ragfs/cache/prefetch/prefetcher.h"
#include "ragfs/cache/scan/background_checker.h"
#include "ragfs/cache/scan/scanner.h"

namespace ragfs {
namespace {

// The intent of a removal names each path three times (as a file, a listing and an exclusive lock), and its ancestors.
constexpr size_t kMaxRemovalsPerMutation = 128;
static_assert(3 * kMaxRemovalsPerMutation < kMaxLogObjects);

// Returns nullptr if the mount does not prefetch.
std::unique_ptr<Prefetcher> make_prefetcher(MountCacheState& mount, CacheCore& core, ReplyChecker& replies) {
  PrefetchExecutor* const executor = core.prefetch_executor();
  if (executor == nullptr || !mount.is_cacheable()) return nullptr;
  if (!Prefetcher::predicts(mount, executor->config()) && !core.config().warm_on_start) return nullptr;
  return std::make_unique<Prefetcher>(mount, core.clock(), core.tiers(), core.reader(), core.fills(), replies,
                                      core.path_hints(), *executor);
}

}  // namespace

CachedFileSystem::CachedFileSystem(std::shared_ptr<FileSystem> backend, std::shared_ptr<CacheCore> core,
                                   const MountCacheConfig& config)
    : backend_(std::move(backend)),
      core_(std::move(core)),
      mount_(*backend_, config, core_->backends(), core_->clock(), core_->config().hot_keys),
      directories_(mount_, core_->clock(), config.has_markers),
      lock_files_(mount_, core_->reader(), directories_, config.object_locks),
      outside_changes_(mount_, config.on_outside_change),
      replies_(mount_, *core_, directories_, outside_changes_),
      prefetcher_(make_prefetcher(mount_, *core_, replies_)),
      writes_(mount_, *core_, directories_, lock_files_, prefetcher_.get()),
      verifier_(mount_, core_->reader(), writes_),
      blocks_(std::make_unique<BlockReader>(mount_, core_->tiers(), core_->clock(), core_->fills())),
      reads_(mount_, core_->reader(), core_->fills(), core_->path_hints(), directories_, replies_, *blocks_,
             prefetcher_.get()),
      batches_(mount_, core_->reader(), reads_, core_->read_executor()),
      walker_(*this, mount_, reads_, batches_, core_->fills(), core_->path_hints(), config,
              core_->tiers().has_memory_tier(), prefetcher_.get()),
      warmer_(mount_, core_->tiers(), core_->reader(), core_->fills(), reads_, walker_, core_->read_executor()) {
  if (config.checks_access || config.exclusive) {
    checker_ = std::make_unique<BackgroundChecker>(mount_, *core_, directories_, replies_, config);
    mount_.set_checker(checker_.get());
  }
  if (Scanner::max_requests(config) == 0) return;
  scanner_ = std::make_unique<Scanner>(mount_, core_->clock(), core_->fills(), config, core_->active_scanners());
  mount_.set_scanner(scanner_.get());
}

CachedFileSystem::~CachedFileSystem() {
  // Stop the checker before any member is destroyed, because the checker and the scanner call each other.
  if (checker_) checker_->stop();
}

FlaggedResult<void> CachedFileSystem::mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints) {
  // For a directory that the cache knows, return already_exists without a backend call. Do that only for the default
  // permission bits, because an object store rejects any other `mode` with a different error, even if the directory
  // exists.
  const bool may_skip = directories_.uses_known_paths() && mode == kDefaultDirMode && !ctx.bypass.cache;
  if (may_skip && reads_.is_known_directory(ctx, path)) return fail_at(ErrorCode::already_exists, path);
  FlaggedResult<void> made = writes_.mkdir(ctx, path, mode, hints);
  // The error already_exists does not say whether the path is a directory or a file. Call stat() to get that fact into
  // the cache, so that the next mkdir() of this path can skip the backend.
  const bool exists = !made && made.error().code == ErrorCode::already_exists;
  if (may_skip && exists && mount_.serves(path, ObjectKind::listing)) (void)reads_.stat(ctx, path);
  return made;
}

std::vector<Result<WriteResult>> CachedFileSystem::write_many(const Context& ctx, std::span<const WriteItem> items) {
  if (const auto distinct = check_distinct(items); !distinct) {
    return {items.size(), Result<WriteResult>(std::unexpected(distinct.error()))};
  }
  return items.size() > 1 ? writes_.write_many(ctx, items) : FileSystem::write_many(ctx, items);
}

std::vector<Result<WriteResult>> CachedFileSystem::copy_many(const Context& ctx, std::span<const CopyItem> items) {
  // The result must equal that of copying the items in order, so items that depend on each other are copied one by one.
  const bool together = items.size() > 1 && are_independent(items);
  return together ? writes_.copy_many(ctx, items) : FileSystem::copy_many(ctx, items);
}

std::vector<FlaggedResult<void>> CachedFileSystem::remove_many(const Context& ctx, std::span<const PathView> paths) {
  const bool together = paths.size() > 1 && traits().costs.batched_removals && check_distinct(paths);
  if (!together) return FileSystem::remove_many(ctx, paths);
  std::vector<FlaggedResult<void>> results;
  for (size_t first = 0; first < paths.size(); first += kMaxRemovalsPerMutation) {
    const auto part = paths.subspan(first, std::min(kMaxRemovalsPerMutation, paths.size() - first));
    std::ranges::move(writes_.remove_many(ctx, part), std::back_inserter(results));
  }
  std::vector<PathView> left;
  std::vector<size_t> indexes;
  for (size_t i = 0; i < paths.size(); ++i) {
    if (results[i] || results[i].error().code != ErrorCode::not_supported) continue;
    left.push_back(paths[i]);
    indexes.push_back(i);
  }
  std::vector<FlaggedResult<void>> removed = FileSystem::remove_many(ctx, left);
  for (size_t n = 0; n < indexes.size(); ++n) results[indexes[n]] = std::move(removed[n]);
  return results;
}

void CachedFileSystem::discard(PathView file) {
  constexpr int64_t kTimeoutMs = 100;
  if (core_->tiers().erase_file(mount_.cache_path(file), Deadline::in_ms(kTimeoutMs))) return;
  // The delete has failed, so invalidate the entry through the log, with a commit. A mark would not be enough: it only
  // forces a revalidation, and the file's unchanged version would then confirm the stale entry.
  const ObjectId object = identity().object_id(file, ObjectKind::file);
  auto intent = coordinator().begin({object}, /*covering=*/{}, Deadline::in_ms(kTimeoutMs));
  if (intent) (void)coordinator().commit(*std::move(intent), /*discovered=*/{}, /*may_land_for_ms=*/0, kTimeoutMs);
}

LockMark CachedFileSystem::require_revalidation_of_contents(PathView subtree) {
  MutationPlan plan(identity(), traits());
  plan.affect_subtree(subtree);
  plan.declare_no_removal();
  std::optional<LockMark> mark;
  directories_.keep_ancestors(subtree, [&] { mark.emplace(identity().coordinator, plan.log_objects()); });
  return *std::move(mark);
}

void CachedFileSystem::warm_in_background() {
  if (prefetcher_) prefetcher_->warm(mount_.identity()->hot.top(PathView(), CacheWarmer::kMaxKeys));
}

bool CachedFileSystem::stop_prefetch(Deadline deadline) {
  reads_.stop_listings();
  reads_.early_checker().stop();
  blocks_->stop();
  if (scanner_) scanner_->stop();
  if (checker_) checker_->request_stop();
  return !prefetcher_ || prefetcher_->stop(deadline);
}

std::string CachedFileSystem::scan_warning() const { return scanner_ ? scanner_->warning() : std::string(); }

}  // namespace ragfs
