#include "ragfs/runtime/tree/openviking_finder.h"

#include <sys/stat.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <set>
#include <string>
#include <utility>

#include "ragfs/backends/s3/s3_backend.h"
#include "ragfs/base/features.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/encryption/sealed_file.h"
#include "ragfs/fs/reserved_paths.h"
#include "ragfs/runtime/setup/factories.h"

namespace ragfs {
namespace {

constexpr size_t kMaxKnownDirectories = 4096;
// Every account has the same sign, so a sample of a storage's directories is enough.
constexpr size_t kMaxListedAccounts = 1'000;
constexpr size_t kMaxProbedAccounts = 16;
constexpr int64_t kKindOnDiskMs = 1'000;  // how long the result for an existing guard file is used

// Credentials are often limited to the tree's prefix. They could not reach the lock files outside it either.
bool means_no_guard(const Error& error) {
  return is_absence(error.code) || error.code == ErrorCode::invalid_path || error.code == ErrorCode::permission_denied;
}

// The caller's root directory is a path of our tree, and means nothing for a location.
Context context_for_locations(const Context& ctx) {
  return {.deadline = ctx.deadline, .cancellation = ctx.cancellation};
}

bool is_file_on_disk(const std::string& location) {
  struct stat status = {};
  return ::stat(location.c_str(), &status) == 0 && S_ISREG(status.st_mode);
}

// The result is empty if this user may not read the file.
std::optional<Bytes> head_on_disk(const std::string& location) {
  if (!is_file_on_disk(location)) return std::nullopt;
  std::array<char, kSealedOverheadBytes> head{};
  std::ifstream file(location, std::ios::binary);
  file.read(head.data(), head.size());
  return Bytes::copy({head.data(), static_cast<size_t>(file.gcount())});
}

// Whether `location` is at or below a directory ACCOUNT/SCOPE of `storage`.
bool is_in_account(PathView storage, PathView location) {
  PathView inner = location.relative_to(storage);
  while (inner.depth() > 2) inner = inner.parent();
  return inner.depth() == 2 && std::ranges::count(kVikingScopes, inner.name()) > 0;
}

// Returns `dir` and its ancestors, the outermost first.
std::vector<Path> with_ancestors(const Path& dir) {
  std::vector<Path> dirs = {dir};
  while (!dirs.back().view().is_root()) dirs.push_back(Path(dirs.back().view().parent()));
  std::ranges::reverse(dirs);
  return dirs;
}

// Reads at most `max_entries`, and omits symbolic links. A directory that is missing or unreadable counts as empty.
Result<std::vector<std::string>> subdirectories_on_disk(const Path& dir, size_t max_entries) {
  std::vector<std::string> listed;
  std::error_code error;
  for (std::filesystem::directory_iterator at(dir.text(), error), end; !error && at != end && max_entries-- > 0;
       at.increment(error)) {
    std::error_code ignored;  // the entry has been removed
    if (!at->is_symlink(ignored) && at->is_directory(ignored)) listed.push_back(at->path().filename());
  }
  if (!error) return listed;
  Error failure = error_from_errno(error.value(), "the search for OpenViking's storage");
  if (means_no_guard(failure)) return listed;
  return std::unexpected(std::move(failure));
}

}  // namespace

std::unique_ptr<OpenVikingFinder> OpenVikingFinder::of(MountConfig mount, const Config& config) {
  const bool is_bucket = mount.type == "s3fs" && mount.custom_backend == nullptr && !mount.s3.bucket.empty();
  if (!mount.has_local_dir() && !is_bucket) return nullptr;
  std::error_code error;
  const std::string text =
      mount.has_local_dir() ? std::filesystem::canonical(mount.local_dir, error).string() : "/" + mount.s3.prefix;
  Result<Path> location = Path::parse(text);
  Result<Path> mount_path = Path::parse(mount.path);
  if (error || !location || !mount_path) return nullptr;
  mount.encrypted = mount.encrypted && config.encryption.given();
  return std::make_unique<OpenVikingFinder>(std::move(mount), config.cache, *std::move(mount_path),
                                            *std::move(location));
}

OpenVikingFinder::OpenVikingFinder(MountConfig mount, CacheConfig cache, Path mount_path, Path location)
    : mount_(std::move(mount)),
      cache_(std::move(cache)),
      mount_path_(std::move(mount_path)),
      location_(std::move(location)) {}

Result<std::vector<std::vector<OpenVikingStorage>>> OpenVikingFinder::find(const Context& ctx,
                                                                           std::span<const PathLockRequest> requests) {
  const Context unconfined = context_for_locations(ctx);
  RAGFS_ASSIGN_OR_RETURN(const Kinds kinds, mount_.has_local_dir() ? Kinds() : kinds_in_bucket(unconfined, requests));
  std::vector<std::vector<OpenVikingStorage>> storages;
  for (const PathLockRequest& request : requests) {
    RAGFS_ASSIGN_OR_RETURN(storages.emplace_back(), mount_.has_local_dir()
                                                        ? find_on_disk(unconfined, request)
                                                        : storages_among(locations_above(request), kinds));
  }
  return storages;
}

Result<std::vector<size_t>> OpenVikingFinder::count_outer_names(const Context& ctx, std::span<const PathView> paths) {
  std::vector<PathLockRequest> requests;
  for (const PathView path : paths) requests.push_back({path, PathLockKind::exact});
  RAGFS_ASSIGN_OR_RETURN(const auto storages, find(ctx, requests));
  std::vector<size_t> counts;
  for (size_t i = 0; i < paths.size(); ++i) {
    counts.push_back(storages[i].empty() ? paths[i].depth() : storages[i].back().root.view().depth());
  }
  return counts;
}

Result<OpenVikingStorage> OpenVikingFinder::storage_at(const Path& location) const {
  OpenVikingStorage storage{location, mount_path_, Path(PathView::from_normal(kOpenVikingMountPath))};
  if (location_.view().is_within(location)) {
    RAGFS_ASSIGN_OR_RETURN(storage.foreign_root,
                           Path::concat(storage.foreign_root, location_.view().relative_to(location)));
  } else {
    RAGFS_ASSIGN_OR_RETURN(storage.root, Path::concat(mount_path_, location.view().relative_to(location_)));
  }
  return storage;
}

MountConfig OpenVikingFinder::mount_of(const OpenVikingStorage& storage) const {
  MountConfig mount = mount_;
  mount.path = kOpenVikingMountPath;
  mount.cache = false;
  mount.backups.clear();
  if (mount.has_local_dir()) {
    mount.local_dir = storage.location.text();
  } else {
    mount.s3.prefix = storage.location.text().substr(1);
    mount.s3.writes_plain_keys = false;
  }
  return mount;
}

std::vector<Path> OpenVikingFinder::locations_above(const PathLockRequest& request) const {
  PathView inner = request.path.relative_to(mount_path_);
  if (request.kind != PathLockKind::subtree && !inner.is_root()) inner = inner.parent();
  return with_ancestors(Path::concat(location_, inner).value_or(location_));
}

Result<std::vector<OpenVikingStorage>> OpenVikingFinder::storages_among(const std::vector<Path>& dirs,
                                                                        const Kinds& kinds) const {
  std::vector<OpenVikingStorage> storages;
  for (const Path& dir : dirs) {
    if (!storages.empty() && is_in_account(storages.back().location, dir)) break;
    const auto kind = kinds.find(dir);
    if (kind == kinds.end() || kind->second == Kind::no_storage) continue;
    RAGFS_ASSIGN_OR_RETURN(storages.emplace_back(), storage_at(dir));
  }
  if (storages.empty()) return storages;
  // A mount below an encrypted storage may be a tree of its own, unless it is in an account.
  OpenVikingStorage& inner = storages.back();
  const bool is_its_file = inner.location.view().is_within(location_) || is_in_account(inner.location, dirs.back());
  inner.needs_own_mount = kinds.at(inner.location) == Kind::encrypted && inner.location != location_ && is_its_file;
  return storages;
}

Result<std::vector<OpenVikingStorage>> OpenVikingFinder::find_on_disk(const Context& ctx,
                                                                      const PathLockRequest& request) {
  const auto find_among = [&](const std::vector<Path>& dirs) -> Result<std::vector<OpenVikingStorage>> {
    RAGFS_ASSIGN_OR_RETURN(const Kinds kinds, kinds_on_disk(ctx, dirs));
    return storages_among(dirs, kinds);
  };
  Result<std::vector<OpenVikingStorage>> storages = find_among(locations_above(request));
  if (!storages || !storages->empty() || request.path == mount_path_.view()) return storages;

  // A symbolic link among the ancestors may lead into a storage, which knows the file by its real path.
  const PathView parent = request.path.parent();
  const Path named = Path::concat(location_, parent.relative_to(mount_path_)).value_or(location_);
  std::error_code error;
  const Result<Path> real = Path::parse(std::filesystem::canonical(named.text(), error).string());
  if (error || !real || *real == named || !real->view().is_within(location_)) return storages;
  RAGFS_ASSIGN_OR_RETURN(std::vector<OpenVikingStorage> linked, find_among(with_ancestors(*real)));
  for (OpenVikingStorage& storage : linked) {
    storage.root = Path(parent);
    RAGFS_ASSIGN_OR_RETURN(storage.foreign_root, Path::concat(PathView::from_normal(kOpenVikingMountPath),
                                                              real->view().relative_to(storage.location)));
  }
  return linked;
}

Result<OpenVikingFinder::Kinds> OpenVikingFinder::kinds_on_disk(const Context& ctx, const std::vector<Path>& dirs) {
  Kinds kinds;
  for (const Path& dir : dirs) {
    const std::string guard = std::filesystem::path(dir.text()) / kStorageGuardName;
    if (!is_file_on_disk(guard)) continue;
    std::optional<Kind> kind = recall(dir);
    if (!kind) {
      RAGFS_ASSIGN_OR_RETURN(kind, kind_of(ctx, dir, head_on_disk(guard)));
      remember(dir, *kind, kKindOnDiskMs);
    }
    kinds.emplace(dir, *kind);
  }
  return kinds;
}

Result<OpenVikingFinder::Kinds> OpenVikingFinder::kinds_in_bucket(const Context& ctx,
                                                                  std::span<const PathLockRequest> requests) {
  Kinds kinds;
  std::set<Path> unknown;
  for (const PathLockRequest& request : requests) {
    std::optional<Path> storage;
    for (const Path& dir : locations_above(request)) {
      if (storage && is_in_account(*storage, dir)) break;
      const std::optional<Kind> kind = recall(dir);
      if (!kind) unknown.insert(dir);
      if (kind.value_or(Kind::no_storage) == Kind::no_storage) continue;
      kinds.emplace(dir, *kind);
      storage = dir;
    }
  }
  std::vector<Path> guards;
  for (const Path& dir : unknown) {
    if (Result<Path> guard = Path::join(dir, kStorageGuardName)) guards.push_back(*std::move(guard));
  }
  if (guards.empty()) return kinds;
  RAGFS_ASSIGN_OR_RETURN(const std::vector<std::optional<Bytes>> contents, read_files(ctx, guards));
  for (size_t i = 0; i < guards.size(); ++i) {
    const Path dir(guards[i].view().parent());
    RAGFS_ASSIGN_OR_RETURN(kinds[dir], kind_of(ctx, dir, contents[i]));
    remember(dir, kinds[dir], mount_.revalidate_ms);
  }
  return kinds;
}

Result<OpenVikingFinder::Kind> OpenVikingFinder::kind_of(const Context& ctx, const Path& dir,
                                                         const std::optional<Bytes>& guard) {
  RAGFS_ASSIGN_OR_RETURN(const bool is_storage, guard ? is_openvikings_guard(ctx, dir) : Result<bool>(false));
  if (!is_storage) return Kind::no_storage;
  return is_sealed(guard->view()) ? Kind::encrypted : Kind::plain;
}

Result<bool> OpenVikingFinder::is_openvikings_guard(const Context& ctx, const Path& dir) {
  if (!mount_.encrypted) return true;
  RAGFS_ASSIGN_OR_RETURN(const std::vector<Path> signs, signs_of_accounts(ctx, dir));
  RAGFS_ASSIGN_OR_RETURN(const std::vector<std::optional<Bytes>> contents, read_files(ctx, signs));
  return std::ranges::any_of(contents, [](const std::optional<Bytes>& content) { return content.has_value(); });
}

// OpenViking writes the abstract of `resources` when it creates an account, and for its default account at each start.
// With API keys it also keeps a list of the accounts. The name `default` is tried even if the listing fails.
Result<std::vector<Path>> OpenVikingFinder::signs_of_accounts(const Context& ctx, const Path& dir) {
  std::vector<std::string> names;
  if (mount_.has_local_dir()) {
    RAGFS_ASSIGN_OR_RETURN(names, subdirectories_on_disk(dir, kMaxListedAccounts));
  } else {
    RAGFS_ASSIGN_OR_RETURN(const std::shared_ptr<Backend> bucket, open_bucket());
    const auto entries = bucket->read_dir(ctx, dir, {.max_entries = kMaxListedAccounts, .names_only = true});
    if (!entries && !means_no_guard(entries.error()) && entries.error().code != ErrorCode::too_large) {
      return std::unexpected(entries.error());
    }
    for (const FileInfo& entry : entries.value_or(std::vector<FileInfo>())) {
      if (entry.is_dir()) names.push_back(entry.name);
    }
  }
  std::erase(names, "default");
  names.resize(std::min(names.size(), kMaxProbedAccounts));
  names.emplace_back("default");
  for (std::string& name : names) name += "/resources/.abstract.md";
  names.emplace_back("_system/accounts.json");
  std::vector<Path> signs;
  for (const std::string& name : names) {
    if (Result<Path> sign = Path::parse(dir.text() + "/" + name)) signs.push_back(*std::move(sign));
  }
  return signs;
}

Result<std::vector<std::optional<Bytes>>> OpenVikingFinder::read_files([[maybe_unused]] const Context& ctx,
                                                                       const std::vector<Path>& files) {
  std::vector<std::optional<Bytes>> contents;
  if (mount_.has_local_dir()) {
    for (const Path& file : files) contents.push_back(head_on_disk(file.text()));
  } else if constexpr (feature::kS3.built) {
    RAGFS_ASSIGN_OR_RETURN(const std::shared_ptr<Backend> bucket, open_bucket());
    for (const auto& found : static_cast<const s3::S3Backend&>(*bucket).read_objects(ctx, files)) {
      if (!found && !means_no_guard(found.error())) return std::unexpected(found.error());
      contents.push_back(found.value_or(std::nullopt));
    }
  }
  contents.resize(files.size());  // in a build without S3
  return contents;
}

std::optional<OpenVikingFinder::Kind> OpenVikingFinder::recall(const Path& dir) {
  const MutexLock lock(mutex_);
  const auto known = known_.find(dir);
  if (known == known_.end() || known->second.expiry.expired()) return std::nullopt;
  return known->second.kind;
}

void OpenVikingFinder::remember(const Path& dir, Kind kind, int64_t duration_ms) {
  const MutexLock lock(mutex_);
  if (known_.size() > kMaxKnownDirectories) known_.clear();
  known_[dir] = {kind, Deadline::in_ms(duration_ms)};
}

Result<std::shared_ptr<Backend>> OpenVikingFinder::open_bucket() {
  {
    const MutexLock lock(mutex_);
    if (bucket_ != nullptr) return bucket_;
  }
  MountConfig mount = mount_;
  mount.s3.prefix.clear();
  mount.s3.normalize_encoding_chars.clear();  // a prefix is never encoded
  mount.s3.writes_plain_keys = false;
  RAGFS_ASSIGN_OR_RETURN(const std::shared_ptr<Backend> bucket, open_backend(mount, cache_));
  const MutexLock lock(mutex_);
  if (bucket_ == nullptr) bucket_ = bucket;
  return bucket_;
}

}  // namespace ragfs
