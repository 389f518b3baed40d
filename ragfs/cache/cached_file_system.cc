#include "ragfs/cache/cached_file_system.h"

#include <utility>

#include "ragfs/cache/blocks/block_reader.h"
#include "ragfs/cache/prefetch/read_ahead.h"
#include "ragfs/cache/scan/background_checker.h"
#include "ragfs/cache/scan/scanner.h"

namespace ragfs {
namespace {

// Returns nullptr if the mount does not prefetch.
std::unique_ptr<ReadAhead> make_read_ahead(MountState& mount, CoherenceDomain& domain) {
  PrefetchExecutor* const executor = domain.prefetch_executor();
  if (executor == nullptr || !mount.is_cacheable()) return nullptr;
  if (!ReadAhead::predicts(mount, executor->config()) && !domain.config().warm_on_start) return nullptr;
  return std::make_unique<ReadAhead>(mount, domain.clock(), domain.tiers(), domain.reader(), domain.fills(),
                                     domain.path_hints(), *executor);
}

}  // namespace

CachedFileSystem::CachedFileSystem(std::shared_ptr<FileSystem> backend, std::shared_ptr<CoherenceDomain> domain,
                                   const CachedMountConfig& config)
    : backend_(std::move(backend)),
      domain_(std::move(domain)),
      mount_(*backend_, config, domain_->backends(), domain_->clock(), domain_->config().hot_keys),
      directories_(mount_, domain_->clock(), config.has_markers),
      lock_files_(mount_, domain_->reader(), directories_, config.logged_locks),
      outside_changes_(mount_, config.on_outside_change),
      replies_(mount_, *domain_, directories_, outside_changes_),
      read_ahead_(make_read_ahead(mount_, *domain_)),
      writes_(mount_, *domain_, directories_, lock_files_, read_ahead_.get()),
      verifier_(mount_, domain_->reader(), writes_),
      blocks_(std::make_unique<BlockReader>(mount_, domain_->tiers(), domain_->clock(), domain_->fills())),
      reads_(mount_, domain_->reader(), domain_->fills(), domain_->path_hints(), directories_, replies_, *blocks_,
             read_ahead_.get()),
      batches_(mount_, domain_->reader(), reads_, domain_->read_executor()),
      walker_(*this, mount_, reads_, batches_, domain_->fills(), domain_->path_hints(), config,
              domain_->tiers().has_memory_tier(), read_ahead_.get()),
      warmer_(mount_, domain_->tiers(), domain_->reader(), domain_->fills(), reads_, walker_,
              domain_->read_executor()) {
  if (config.checks_access || config.exclusive) {
    checker_ = std::make_unique<BackgroundChecker>(mount_, *domain_, directories_, replies_, config);
    mount_.set_checker(checker_.get());
  }
  if (Scanner::max_requests(config) == 0) return;
  scanner_ = std::make_unique<Scanner>(mount_, domain_->clock(), domain_->fills(), config, domain_->active_scanners());
  mount_.set_scanner(scanner_.get());
}

CachedFileSystem::~CachedFileSystem() {
  if (checker_) checker_->stop();  // it and the scanner report to each other
}

FlaggedResult<void> CachedFileSystem::mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints) {
  // An object store rejects any other mode, even if the directory exists.
  const bool may_skip = directories_.uses_known_paths() && mode == kDefaultDirMode && !ctx.bypass.cache;
  if (may_skip && reads_.is_known_directory(ctx, path)) return fail_at(ErrorCode::already_exists, path);
  FlaggedResult<void> made = writes_.mkdir(ctx, path, mode, hints);
  // The error does not say whether the path is a directory. The stat finds out, for the next call.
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

void CachedFileSystem::discard(PathView file) {
  constexpr int64_t kTimeoutMs = 100;
  if (domain_->tiers().erase_file(mount_.cache_path(file), Deadline::in_ms(kTimeoutMs))) return;
  // The file's version would confirm the remaining entry after a mark, but not after a commit.
  const ObjectId object = identity().object_id(file, ObjectKind::file);
  auto intent = coordinator().begin({object}, /*covering=*/{}, Deadline::in_ms(kTimeoutMs));
  if (intent) (void)coordinator().commit(*std::move(intent), /*discovered=*/{}, /*may_land_for_ms=*/0, kTimeoutMs);
}

void CachedFileSystem::warm_in_background() {
  if (read_ahead_) read_ahead_->warm(mount_.identity()->hot.top(PathView(), CacheWarmer::kMaxKeys));
}

bool CachedFileSystem::stop_prefetch(Deadline deadline) {
  reads_.stop_listings();
  blocks_->stop();
  if (scanner_) scanner_->stop();
  if (checker_) checker_->request_stop();
  return !read_ahead_ || read_ahead_->stop(deadline);
}

std::string CachedFileSystem::scan_warning() const { return scanner_ ? scanner_->warning() : std::string(); }

}  // namespace ragfs
