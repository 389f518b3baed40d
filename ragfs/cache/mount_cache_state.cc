#include "ragfs/cache/mount_cache_state.h"

#include <fmt/format.h>

#include <algorithm>

#include "ragfs/base/range_check.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/cache/scan/background_checker.h"
#include "ragfs/cache/scan/scanner.h"

namespace ragfs {
namespace {

std::string_view identity_of(const MountCacheConfig& config, const FileSystem& backend) {
  return config.identity.empty() ? std::string_view(backend.traits().identity) : config.identity;
}

int64_t limit_ns(int64_t ms) { return ms > 0 ? ms * kNsPerMs : INT64_MAX; }

// Returns the age at which an entry needs a revalidation. An outside change should be noticed within `revalidate_ms`,
// including the time that the revalidation itself takes. On a mount with scans, the age is therefore 2 % lower. That
// normally costs no requests, because the scans revalidate the entries before they reach this age.
int64_t due_age_ns(const MountCacheConfig& config) {
  const int64_t age_ns = config.revalidate_ms * kNsPerMs;
  return Scanner::max_requests(config) > 0 ? age_ns - age_ns / 50 : age_ns;
}

// Returns the size limit of the hash table of versions that the backend has confirmed. It allows four slots for each S3
// key that scans can list in its lifetime: besides its own slot, a key may need slots for its directory, and the table
// needs free slots.
size_t max_confirmation_slots(const MountCacheConfig& config) {
  return std::max(Scanner::max_requests(config) * kKeysPerPage * 4, size_t{1} << 18);
}

}  // namespace

Result<void> MountCacheConfig::validate() const {
  if (!PathView::is_normal(mount_path)) {
    return fail(ErrorCode::config, fmt::format("mount path: '{}' is not a normalised absolute path", mount_path));
  }
  RAGFS_RETURN_IF_ERROR(require_at_least("revalidate_ms", revalidate_ms, 0));
  return policy.validate();
}

MountCacheState::MountCacheState(FileSystem& backend, const MountCacheConfig& config, BackendRegistry& backends,
                                 const CacheClock& clock, bool tracks_hot_keys)
    : backend_(backend),
      mount_path_(PathView::from_normal(config.mount_path)),
      object_store_(config.object_locks),
      clock_(clock),
      identity_(backends.attach(identity_of(config, backend), config.use)),
      cacheable_(config.cacheable && !identity_of(config, backend).empty()),
      may_be_mapped_(config.may_be_mapped),
      tracks_hot_keys_(tracks_hot_keys && cacheable_),
      is_long_running_(config.is_long_running),
      is_openviking_storage_(config.is_openviking_storage),
      omits_directory_check_(config.exclusive || config.is_openviking_storage),
      hard_links_(config.version_probes.file ? std::make_unique<HardLinkCheck>(clock, config.version_probes) : nullptr),
      max_age_ns_(std::min(limit_ns(config.revalidate_ms), limit_ns(clock.ttl_ms()))),
      content_age_ns_(config.content_revalidate_ms.transform([](int64_t ms) { return ms * kNsPerMs; })),
      is_in_lock_set_(config.is_in_lock_set),
      ages_(clock, *identity_, due_age_ns(config), config.exclusive),
      policy_(config.policy, PathView::from_normal(config.mount_path)),
      blocks_(config.blocks),
      enabled_(config.enabled),
      confirmations_(backend, ages_, max_confirmation_slots(config), config.checks_access) {
  if (config.enabled && cacheable_) identity_->cached.store(true);
  if (config.enabled && config.exclusive) identity_->coordinator->set_idle_timeout_ms(Scanner::kInUseMs);
}

void MountCacheState::on_listed(PathView directory) const {
  ClientRequest* const caller = request();
  if (caller == nullptr) return;
  if (const Result<Path> absolute = Path::concat(mount_path_, directory)) caller->on_listing(*absolute);
}

bool MountCacheState::is_exempt(PathView abstract) const {
  const ClientRequest* const caller = request();
  if (caller == nullptr) return false;
  const Result<Path> directory = Path::concat(mount_path_, abstract.parent());
  return directory && caller->exempts_abstract_of(*directory);
}

// The request knows which locks it has taken, but only the lock manager knows whether they are still held.
bool MountCacheState::is_locked_by_caller(PathView path) const {
  const ClientRequest* const caller = request();
  if (caller == nullptr || !is_in_lock_set_) return false;
  const Result<Path> absolute = Path::concat(mount_path_, path);
  return absolute && caller->holds_lock_of(*absolute) && is_in_lock_set_(path);
}

void MountCacheState::report_cached(PathView path, ObjectKind kind) const {
  if (scanner_ != nullptr) scanner_->report(path, kind, Scanner::Event::stored);
}

[[gnu::noinline]] void MountCacheState::check_later(PathView path, ObjectKind kind) const {
  if (checker_ != nullptr) checker_->add(path, kind);
}

}  // namespace ragfs
