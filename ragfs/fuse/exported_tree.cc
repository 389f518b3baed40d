#include "ragfs/fuse/exported_tree.h"

#include <unistd.h>

#include <algorithm>
#include <climits>

#include "ragfs/backend.h"
#include "ragfs/backends/local/local_root.h"
#include "ragfs/backends/local/path_resolver.h"
#include "ragfs/fs/reserved_paths.h"
#include "ragfs/fs/utf8.h"
#include "ragfs/fuse/errors.h"
#include "ragfs/runtime/caching/mount_cache_config.h"
#include "ragfs/runtime/instance.h"

namespace ragfs::fuse {

Context call_context(uint64_t bytes) {
  constexpr int64_t kTimeoutMs = 60'000;
  constexpr uint64_t kMinBytesPerMs = 100;
  return {.deadline = Deadline::in_ms(kTimeoutMs + static_cast<int64_t>(bytes / kMinBytesPerMs))};
}

ExportedTree::ExportedTree(Instance& instance, RequestLoop& loop, int64_t retry_ms, IndexRisk accepted_risk)
    : instance_(instance),
      loop_(loop),
      retry_ms_(retry_ms),
      accepted_risk_(accepted_risk),
      mounts_(instance.table().mounts()) {
  for (const MountConfig& mount : instance.mount_configs()) {
    const Result<Path> path = Path::parse(mount.path);
    if (path && mount.has_local_dir()) page_lifetimes_ms_[*path] = local_page_lifetime_ms(mount.revalidate_ms);
  }
}

IndexGuard ExportedTree::index_guard() {
  loop_.before_blocking();
  return {instance_, accepted_risk_};
}

Deadline ExportedTree::pages_expiry(PathView path) const {
  const Mount* const mount = mount_of(path);
  const auto found = mount != nullptr ? page_lifetimes_ms_.find(mount->path) : page_lifetimes_ms_.end();
  return found != page_lifetimes_ms_.end() ? Deadline::in_ms(found->second) : Deadline::never();
}

FileSystem& ExportedTree::fs() {
  loop_.before_blocking();
  return instance_.fs();
}

const Mount* ExportedTree::mount_of(PathView path) const {
  const auto found =
      std::find_if(mounts_.rbegin(), mounts_.rend(), [&](const Mount& mount) { return path.is_within(mount.path); });
  return found == mounts_.rend() ? nullptr : &*found;
}

bool ExportedTree::has_mounts_below(PathView path) const {
  return std::ranges::any_of(
      mounts_, [&](const Mount& mount) { return mount.path.view() != path && mount.path.view().is_within(path); });
}

const FileSystemTraits& ExportedTree::traits(PathView path) const {
  const Mount* const mount = mount_of(path);
  return mount == nullptr ? instance_.table().traits() : mount->file_system->traits();
}

Result<FileInfo> ExportedTree::stat(PathView path) {
  if (traits(path).is_control() && !path.is_root()) return fail_at(ErrorCode::not_found, path);
  MountTable& table = instance_.table();
  if (std::optional<FileInfo> hit = table.try_stat(hit_context_, path)) return *std::move(hit);
  if (!has_mounts_below(path) && table.try_not_found(hit_context_, path, ReadCall::stat)) {
    return fail_at(ErrorCode::not_found, path);
  }
  Result<FileInfo> info = fs().stat(call_context(), path);
  // The library's stat() follows symlinks, so find out whether the path is one, and report it as a symlink. If a
  // symlink to a directory were shown as a directory, `rm -r` would remove the contents of its target.
  const bool may_be_symlink = flags_of(info).aliased || (!info && !is_missing(info));
  if (!traits(path).may_have_aliases() || !may_be_symlink) return info;
  const Result<std::string> target = read_link(path);
  if (failed_with(target, ErrorCode::io)) return std::unexpected(target.error());
  if (!target) return info;
  return FileInfo{.name = std::string(path.name()), .size = target->size(), .mode = 0777, .kind = FileKind::other};
}

Result<FileInfo> ExportedTree::stat_uncached(PathView path) {
  Context ctx = call_context();
  ctx.bypass.cache = true;
  return fs().stat(ctx, path);
}

bool ExportedTree::checks_content(PathView path) const { return instance_.checks_content(path); }

const LocalRoot* ExportedTree::local_root_of(PathView path) const {
  const Mount* const mount = mount_of(path);
  for (const MountedBackend& mounted : instance_.backends()) {
    if (mount != nullptr && mounted.path == mount->path.text()) return mounted.backend->services().local_root;
  }
  return nullptr;
}

// The symlink's target is returned unchecked, and may be outside the mounted tree. That is safe, because the kernel,
// and not this process, follows the link, with the permissions of the calling program.
Result<std::string> ExportedTree::read_link(PathView path) {
  const LocalRoot* const root = local_root_of(path);
  if (root == nullptr) return refuse(EPERM);
  const PathView within = path.relative_to(mount_of(path)->path);
  if (within.is_root() || is_reserved_path(within)) return refuse(EPERM);
  loop_.before_blocking();
  PosixFiles& files = PosixFiles::system();
  const std::string_view parent = within.parent().is_root() ? "." : within.parent().text().substr(1);
  const int fd =
      resolve_without_openat2(files, root->fd(), parent, O_PATH | O_DIRECTORY | O_CLOEXEC, Symlinks::beneath);
  if (fd < 0) return std::unexpected(error_from_errno(-fd, path.text()));
  const OwnedFd directory(files, fd);
  const std::string name(path.name());
  std::string target(PATH_MAX, '\0');
  const ssize_t size = ::readlinkat(directory.get(), name.c_str(), target.data(), target.size());
  if (size < 0 && errno == EINVAL) return refuse(EPERM);
  if (size < 0) return std::unexpected(error_from_errno(errno, path.text()));
  target.resize(static_cast<size_t>(size));
  return target;
}

std::optional<std::vector<FileInfo>> ExportedTree::try_read_dir(PathView path) {
  // This call runs on the thread that receives the kernel's requests. It therefore returns only listings of up to this
  // many entries, because copying a larger listing would delay other requests.
  constexpr size_t kMaxEntries = 10'000;
  if (has_mounts_below(path)) return std::nullopt;
  return instance_.table().try_read_dir(hit_context_, path, {.max_entries = kMaxEntries, .prefetch_abstracts = false});
}

Result<std::vector<FileInfo>> ExportedTree::read_dir(PathView path) {
  Result<std::vector<FileInfo>> entries = fs().read_dir(call_context(), path, {.prefetch_abstracts = false});
  if (!entries || (!has_mounts_below(path) && !traits(path).is_control())) return entries;
  std::erase_if(*entries, [&](const FileInfo& entry) {
    const Result<Path> child = Path::join(path, entry.name);
    return child && traits(*child).is_control();
  });
  return entries;
}

WriteOptions ExportedTree::if_unchanged(PathView path, std::string_view version) const {
  if (!traits(path).guarantees.checks_file_conditions()) return {};
  return {.condition = VersionCondition::equals(std::string(version))};
}

std::optional<Bytes> ExportedTree::try_read(PathView path) { return instance_.table().try_read(hit_context_, path); }

uint64_t ExportedTree::max_file_bytes(PathView path) const {
  constexpr uint64_t kMaxStreamedBytes = uint64_t{5} << 40;  // the limit of S3
  // The size limit for a file whose upload must hold the whole file in memory.
  constexpr uint64_t kMaxBufferedBytes = uint64_t{1} << 30;
  const FileSystemTraits& storage = traits(path);
  return storage.max_file_bytes.value_or(storage.costs.streams_writes ? kMaxStreamedBytes : kMaxBufferedBytes);
}

Result<void> ExportedTree::check_changeable(PathView path) const {
  const Mount* const mount = mount_of(path);
  if (mount == nullptr || traits(path).is_control()) return refuse(EACCES);
  const PathView within = path.relative_to(mount->path);
  if (within.is_root() || has_mounts_below(path)) return refuse(EBUSY);
  if (is_reserved_path(within)) return refuse(EPERM);
  if (traits(path).is_unlistable(within)) return refuse(is_valid_utf8(path.text()) ? EINVAL : EILSEQ);
  return {};
}

}  // namespace ragfs::fuse
