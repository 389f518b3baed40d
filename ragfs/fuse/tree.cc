#include "ragfs/fuse/tree.h"

#include <algorithm>
#include <filesystem>

#include "ragfs/fs/reserved_paths.h"
#include "ragfs/fs/utf8.h"
#include "ragfs/fuse/errors.h"
#include "ragfs/runtime/instance.h"

namespace ragfs::fuse {

Context call_context(uint64_t bytes) {
  constexpr int64_t kTimeoutMs = 60'000;
  constexpr uint64_t kMinBytesPerMs = 100;
  return {.deadline = Deadline::in_ms(kTimeoutMs + static_cast<int64_t>(bytes / kMinBytesPerMs)),
          .prefetch_abstracts = false};
}

Tree::Tree(Instance& instance, RequestLoop& loop)
    : instance_(instance), loop_(loop), mounts_(instance.table().mounts()) {}

FileSystem& Tree::fs() {
  loop_.before_blocking();
  return instance_.fs();
}

const Mount* Tree::mount_of(PathView path) const {
  const auto found =
      std::find_if(mounts_.rbegin(), mounts_.rend(), [&](const Mount& mount) { return path.is_within(mount.path); });
  return found == mounts_.rend() ? nullptr : &*found;
}

bool Tree::has_mounts_below(PathView path) const {
  return std::ranges::any_of(
      mounts_, [&](const Mount& mount) { return mount.path.view() != path && mount.path.view().is_within(path); });
}

const FileSystemTraits& Tree::traits(PathView path) const {
  const Mount* const mount = mount_of(path);
  return mount == nullptr ? instance_.table().traits() : mount->file_system->traits();
}

Result<FileInfo> Tree::stat(PathView path) {
  if (traits(path).control && !path.is_root()) return fail_at(ErrorCode::not_found, path);
  MountTable& table = instance_.table();
  if (std::optional<FileInfo> hit = table.try_stat(hit_context_, path)) return *std::move(hit);
  if (!has_mounts_below(path) && table.try_not_found(hit_context_, path, ReadCall::stat)) {
    return fail_at(ErrorCode::not_found, path);
  }
  Result<FileInfo> info = fs().stat(call_context(), path);
  // If a symlink appeared as its target, `rm -r` would remove the contents of that target.
  const bool may_be_symlink = flags_of(info).aliased || (!info && !is_missing(info));
  if (!traits(path).symlinks || !may_be_symlink || !is_symlink(path)) return info;
  return FileInfo{.name = std::string(path.name()), .mode = 0777, .kind = FileKind::other};
}

bool Tree::is_symlink(PathView path) {
  if (const Result<Path> real = fs().resolve(call_context(), path)) return real->view() != path;
  // Only the listing shows a symlink whose target is missing or outside the tree.
  const auto entries = read_dir(path.parent());
  return entries && std::ranges::any_of(*entries, [&](const FileInfo& entry) {
           return entry.kind == FileKind::other && entry.name == path.name();
         });
}

Result<std::string> Tree::read_link(PathView path) {
  const Result<Path> target = fs().resolve(call_context(), path);
  if (!target) return std::unexpected(target.error());
  if (target->view() == path) return refuse(EPERM);  // a device, socket or pipe
  return std::filesystem::path(target->text()).lexically_relative(path.parent().text()).string();
}

std::optional<std::vector<FileInfo>> Tree::try_read_dir(PathView path) {
  constexpr size_t kMaxEntries = 10'000;  // a larger listing would delay other requests
  if (has_mounts_below(path)) return std::nullopt;
  return instance_.table().try_read_dir(hit_context_, path, kMaxEntries);
}

Result<std::vector<FileInfo>> Tree::read_dir(PathView path) {
  Result<std::vector<FileInfo>> entries = fs().read_dir(call_context(), path);
  if (!entries || (!has_mounts_below(path) && !traits(path).control)) return entries;
  std::erase_if(*entries, [&](const FileInfo& entry) {
    const Result<Path> child = Path::join(path, entry.name);
    return child && traits(*child).control;
  });
  return entries;
}

std::optional<Bytes> Tree::try_read(PathView path) { return instance_.table().try_read(hit_context_, path); }

uint64_t Tree::max_file_bytes(PathView path) const {
  constexpr uint64_t kMaxStreamedBytes = uint64_t{5} << 40;  // the limit of S3
  constexpr uint64_t kMaxBufferedBytes = uint64_t{1} << 30;  // the upload holds the whole file in memory
  if (!traits(path).database) return traits(path).streams_writes ? kMaxStreamedBytes : kMaxBufferedBytes;
  for (const MountConfig& config : instance_.config().mounts) {
    const Result<Path> configured = Path::parse(config.path);
    if (configured && *configured == mount_of(path)->path) return config.sql.max_file_bytes;
  }
  return kMaxBufferedBytes;
}

Result<void> Tree::check_changeable(PathView path) const {
  const Mount* const mount = mount_of(path);
  if (mount == nullptr || traits(path).control) return refuse(EACCES);
  const PathView within = path.relative_to(mount->path);
  if (within.is_root() || has_mounts_below(path)) return refuse(EBUSY);
  if (is_reserved_path(within)) return refuse(EPERM);
  const auto& is_unlistable = traits(path).is_unlistable;
  if (is_unlistable && is_unlistable(within)) return refuse(is_valid_utf8(path.text()) ? EINVAL : EILSEQ);
  return {};
}

}  // namespace ragfs::fuse
