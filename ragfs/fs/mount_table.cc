#include "ragfs/fs/mount_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <optional>
#include <unordered_map>
#include <utility>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/data_source.h"
#include "ragfs/fs/file_reader.h"
#include "ragfs/fs/file_size_limit.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/reserved_paths.h"
#include "ragfs/fs/search/line_search.h"
#include "ragfs/fs/stats_file_system.h"

namespace ragfs {
namespace {

// The trash of a promoted backup holds the removed files of all tenants, so no mount serves it.
bool is_in_mirror_directory(PathView path, PathView mount) {
  const size_t start = mount.is_root() ? 1 : mount.text().size() + 1;
  if (start >= path.text().size() || path.text()[start] != '.') return false;
  const std::string_view rest = path.text().substr(start);
  return is_mirror_directory_name(rest.substr(0, rest.find('/')));
}

std::unexpected<Error> mount_not_found(PathView path) {
  for (PathView at = path; !at.is_root(); at = at.parent()) {
    if (is_mirror_directory_name(at.name())) return fail_at(ErrorCode::not_found, path);
  }
  return fail_at(ErrorCode::mount_point_not_found, path);
}

constexpr uint64_t kMaxUnspooledCopyBytes = 16 << 20;

// Copies a file in bounded memory. It passes through a spool, because a DataSource must be as fast as a local file.
Result<WriteResult> copy_through_spool(FileSystem& fs, Context ctx, PathView from, PathView to) {
  constexpr uint64_t kChunkBytes = 8 << 20;
  ctx.bypass.cache = true;
  FileReader reader(fs, from);
  Spool spool(SpoolOptions{.fallback_bytes = UINT64_MAX});
  while (true) {
    RAGFS_ASSIGN_OR_RETURN(const Bytes chunk, reader.next(ctx, kChunkBytes));
    RAGFS_RETURN_IF_ERROR(spool.append(chunk.view()));
    if (chunk.size() < kChunkBytes) break;
  }
  const FlaggedResult<void> parents = fs.ensure_parent_dirs(ctx, to, kDefaultDirMode);
  RAGFS_RETURN_IF_ERROR(parents);
  return fs.write_from(ctx, to, source_of(spool), WriteFlag::create);
}

void drop_internal_and_sort(std::vector<FileInfo>& entries) {
  std::erase_if(entries, [](const FileInfo& info) { return is_internal_name(info.name); });
  sort_entries(entries);
}

// Whether a client must not change `path`. A change that `leaves_empty` the guard file is allowed, because a copy of
// an unencrypted tree includes that file. EncryptedFileSystem protects its own.
bool is_reserved(const MountTable& table, PathView path, bool leaves_empty = false) {
  if (!is_reserved_path(path) && !path.text().contains(kStorageGuardName)) return false;
  const Result<Mount> mount = table.mount_of(path);
  if (!mount) return false;
  const PathView within = path.relative_to(mount->path);
  return is_reserved_path(within) && !(leaves_empty && is_guard_path(within));
}

// Other reserved paths may be removed, because another program may have created them.
bool is_lock_file(MountTable& table, const Context& ctx, PathView path) {
  if (!is_lock_file_name(path.name())) return false;
  const Result<FileInfo> info = table.stat(ctx, path);
  return !info || !info->is_dir();
}

PathView& item_path(PathView& path) { return path; }
PathView& item_path(WriteItem& item) { return item.path; }

// Makes a not_found error name the caller's full path instead of the path relative to the mount.
FlaggedResult<void> with_full_path(FlaggedResult<void> result, PathView full, PathView relative) {
  const bool replace_path =
      !result && result.error().code == ErrorCode::not_found && result.error().message == relative.text();
  if (replace_path) result.error().message = full.text();
  return result;
}

// Returns the options of a walk inside `mount`. Their callbacks convert its paths to paths of the whole tree.
template <typename Options>
Options options_for_mount(const Mount& mount, const Options& options) {
  Options converted = options;
  if constexpr (requires { options.on_entry; }) {
    if (options.on_entry && !mount.path.view().is_root()) {
      converted.on_entry = [&mount, &options](auto&& entry) {
        entry.path.insert(0, mount.path.text());
        return options.on_entry(std::forward<decltype(entry)>(entry));
      };
    }
  }
  if (!options.on_unreadable) return converted;
  converted.on_unreadable = [&mount, &options](PathView path) {
    // If the whole path is too long, report its nearest ancestor that is not.
    while (!Path::concat(mount.path, path)) path = path.parent();
    options.on_unreadable(*Path::concat(mount.path, path));
  };
  return converted;
}

}  // namespace

// An immutable snapshot of the mounts. A few mounts (the usual case) are searched linearly, longest path first. With
// more, each ancestor of the path is looked up in a hash table, skipping ancestors longer than the longest mount path.
class MountTable::Table {
 public:
  // A longer path comes first, so that a linear search finds the innermost mount.
  static bool precedes(const Mount& a, const Mount& b) {
    const size_t left = a.path.text().size();
    const size_t right = b.path.text().size();
    return left != right ? left > right : a.path < b.path;
  }

  // `mounts` must be in the order of precedes().
  explicit Table(std::vector<Mount> mounts) : mounts_(std::move(mounts)) {
    if (mounts_.size() <= kMaxLinearSearch) return;
    for (const Mount& mount : mounts_) by_path_.emplace(mount.path.text(), &mount);
  }

  const Mount* find(PathView path) const {
    const Mount* const mount = mounts_.size() > kMaxLinearSearch ? find_by_hash(path) : find_linearly(path);
    return mount == nullptr || is_in_mirror_directory(path, mount->path) ? nullptr : mount;
  }

  const std::vector<Mount>& all() const { return mounts_; }

 private:
  static constexpr size_t kMaxLinearSearch = 8;

  const Mount* find_linearly(PathView path) const {
    for (const Mount& mount : mounts_) {
      if (path.is_within(mount.path)) return &mount;
    }
    return nullptr;
  }

  const Mount* find_by_hash(PathView path) const {
    const size_t longest = mounts_.front().path.text().size();
    PathView ancestor = path;
    if (path.text().size() > longest) {
      const size_t slash = path.text().rfind('/', longest);
      ancestor = slash == 0 ? PathView() : PathView::from_normal(path.text().substr(0, slash));
    }
    while (true) {
      const auto found = by_path_.find(ancestor.text());
      if (found != by_path_.end()) return found->second;
      if (ancestor.is_root()) return nullptr;
      ancestor = ancestor.parent();
    }
  }

  std::vector<Mount> mounts_;  // longest path first
  std::unordered_map<std::string_view, const Mount*> by_path_;
};

MountTable::MountTable() : table_(std::make_shared<const Table>(std::vector<Mount>())) {}
MountTable::~MountTable() = default;

Result<void> MountTable::mount(PathView path, std::shared_ptr<FileSystem> file_system) {
  return add({.path = Path(path), .file_system = std::move(file_system)});
}

Result<void> MountTable::mount(PathView path, std::shared_ptr<StatsFileSystem> file_system) {
  return add({.path = Path(path), .file_system = file_system, .counted = file_system.get()});
}

Result<void> MountTable::add(Mount added) {
  const PathView path = added.path;
  const ForkSafeLock lock(mutex_);
  std::vector<Mount> mounts = table_.pin()->all();
  if (std::ranges::find(mounts, Path(path), &Mount::path) != mounts.end()) {
    return fail_at(ErrorCode::mount_point_exists, path);
  }
  if (mounts.size() >= kMaxMounts) {
    return fail(ErrorCode::full,
                fmt::format("cannot mount {}: too many mounts (the limit is {})", path.text(), kMaxMounts));
  }
  added.mounted_at_ns = Clock::system().wall_ns();
  const auto position = std::ranges::upper_bound(mounts, added, Table::precedes);
  mounts.insert(position, std::move(added));
  table_.replace(std::make_shared<const Table>(std::move(mounts)));
  return {};
}

Result<std::shared_ptr<FileSystem>> MountTable::unmount(PathView path) {
  const ForkSafeLock lock(mutex_);
  std::vector<Mount> mounts = table_.pin()->all();
  const auto found = std::ranges::find(mounts, Path(path), &Mount::path);
  if (found == mounts.end()) return mount_not_found(path);
  std::shared_ptr<FileSystem> removed = found->file_system;
  mounts.erase(found);
  table_.replace(std::make_shared<const Table>(std::move(mounts)));
  return removed;
}

std::vector<Mount> MountTable::mounts() const {
  std::vector<Mount> mounts = table_.pin()->all();
  std::ranges::sort(mounts, {}, &Mount::path);
  return mounts;
}

std::vector<Mount> MountTable::mounts_below(PathView path) const {
  std::vector<Mount> below = mounts();
  std::erase_if(below,
                [&](const Mount& mount) { return mount.path.view() == path || !mount.path.view().is_within(path); });
  return below;
}

Result<Mount> MountTable::mount_of(PathView path) const {
  const auto table = table_.pin();
  const Mount* const found = table->find(path);
  if (found == nullptr) return mount_not_found(path);
  return *found;
}

template <typename Operation>
auto MountTable::dispatch(PathView path, const Operation& operation) const {
  using CallResult = decltype(operation(std::declval<const Mount&>(), path));
  // The pin keeps the mount alive until the operation ends, even if it is unmounted concurrently.
  const auto table = table_.pin();
  const Mount* const found = table->find(path);
  if (found == nullptr) return CallResult(mount_not_found(path));
  return operation(*found, path.relative_to(found->path));
}

template <typename R, typename Item>
std::vector<R> MountTable::dispatch_batch(const Context& ctx, std::span<const Item> items,
                                          std::vector<R> (FileSystem::*batch_call)(const Context&,
                                                                                   std::span<const Item>)) const {
  std::vector<R> results(items.size());
  const auto table = table_.pin();
  std::map<const Mount*, std::vector<size_t>> indexes_by_mount;
  for (size_t i = 0; i < items.size(); ++i) {
    Item item = items[i];
    const Mount* const mount = table->find(item_path(item));
    if (mount == nullptr) {
      results[i] = mount_not_found(item_path(item));
    } else {
      indexes_by_mount[mount].push_back(i);
    }
  }
  for (const auto& [mount, indexes] : indexes_by_mount) {
    std::vector<Item> relative;
    relative.reserve(indexes.size());
    for (const size_t i : indexes) {
      relative.push_back(items[i]);
      item_path(relative.back()) = item_path(relative.back()).relative_to(mount->path);
    }
    std::vector<R> batch_results = (mount->file_system.get()->*batch_call)(ctx, relative);
    for (size_t i = 0; i < indexes.size(); ++i) results[indexes[i]] = std::move(batch_results[i]);
  }
  return results;
}

template <typename Operation>
FlaggedResult<void> MountTable::dispatch_same_mount(PathView from, PathView to, std::string_view verb,
                                                    const Operation& operation) const {
  const auto table = table_.pin();
  const Mount* const source = table->find(from);
  if (source == nullptr) return mount_not_found(from);
  const Mount* const target = table->find(to);
  if (target == nullptr) return mount_not_found(to);
  if (source != target) {
    return fail(ErrorCode::invalid_operation, fmt::format("Cannot {} across different mount points", verb));
  }
  for (const PathView path : {from, to}) {
    if (is_reserved(*this, path)) return fail_reserved(path);
  }
  return operation(*source->file_system, from.relative_to(source->path), to.relative_to(source->path));
}

const FileSystemTraits& MountTable::traits() const {
  static const FileSystemTraits traits{.type = "mounts", .guarantees = {.no_aliases = true}};
  return traits;
}

FlaggedResult<void> MountTable::create(const Context& ctx, PathView path) {
  if (is_reserved(*this, path, /*leaves_empty=*/true)) return fail_reserved(path);
  return dispatch(path, [&](const Mount& m, PathView p) { return m.file_system->create(ctx, p); });
}

FlaggedResult<void> MountTable::mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints) {
  if (is_reserved(*this, path)) return fail_reserved(path);
  return dispatch(path, [&](const Mount& m, PathView p) { return m.file_system->mkdir(ctx, p, mode, hints); });
}

FlaggedResult<void> MountTable::ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) {
  if (is_reserved(*this, path.parent())) return fail_reserved(path);
  return dispatch(path, [&](const Mount& m, PathView p) { return m.file_system->ensure_parent_dirs(ctx, p, mode); });
}

FlaggedResult<void> MountTable::remove(const Context& ctx, PathView path, const VersionCondition& condition) {
  if (is_lock_file(*this, ctx, path)) return fail_reserved(path);
  return dispatch(path, [&](const Mount& m, PathView p) {
    return with_full_path(m.file_system->remove(ctx, p, condition), path, p);
  });
}

FlaggedResult<void> MountTable::remove_all(const Context& ctx, PathView path, const VersionCondition& condition) {
  if (is_lock_file(*this, ctx, path)) return fail_reserved(path);
  return dispatch(path, [&](const Mount& m, PathView p) {
    return with_full_path(m.file_system->remove_all(ctx, p, condition), path, p);
  });
}

std::optional<std::vector<FileInfo>> MountTable::try_read_dir(const Context& ctx, PathView path,
                                                              const ReadDirOptions& options) {
  const auto table = table_.pin();
  const Mount* const found = table->find(path);
  if (found == nullptr) return std::nullopt;
  auto entries = found->file_system->try_read_dir(ctx, path.relative_to(found->path), options);
  if (entries) drop_internal_and_sort(*entries);
  return entries;
}

std::optional<FileInfo> MountTable::try_stat(const Context& ctx, PathView path) {
  const auto table = table_.pin();
  const Mount* const found = table->find(path);
  return found == nullptr ? std::nullopt : found->file_system->try_stat(ctx, path.relative_to(found->path));
}

bool MountTable::try_not_found(const Context& ctx, PathView path, ReadCall call) {
  const auto table = table_.pin();
  const Mount* const found = table->find(path);
  return found != nullptr && found->file_system->try_not_found(ctx, path.relative_to(found->path), call);
}

std::optional<Bytes> MountTable::try_read(const Context& ctx, PathView path) {
  const auto table = table_.pin();
  const Mount* const found = table->find(path);
  return found == nullptr ? std::nullopt : found->file_system->try_read(ctx, path.relative_to(found->path));
}

Result<Bytes> MountTable::read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) {
  return dispatch(path, [&](const Mount& m, PathView p) { return m.file_system->read(ctx, p, offset, size); });
}

Result<FileContent> MountTable::read_range(const Context& ctx, PathView path, const ReadRange& range) {
  return dispatch(path, [&](const Mount& m, PathView p) { return m.file_system->read_range(ctx, p, range); });
}

Result<WriteResult> MountTable::write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                                      WriteFlag flag, const WriteOptions& options) {
  if (is_reserved(*this, path, /*leaves_empty=*/data.empty() && offset == 0)) return fail_reserved(path);
  return dispatch(
      path, [&](const Mount& m, PathView p) { return m.file_system->write(ctx, p, data, offset, flag, options); });
}

Result<WriteResult> MountTable::write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag,
                                           const WriteOptions& options) {
  if (is_reserved(*this, path, /*leaves_empty=*/source.size == 0)) return fail_reserved(path);
  return dispatch(path,
                  [&](const Mount& m, PathView p) { return m.file_system->write_from(ctx, p, source, flag, options); });
}

FlaggedResult<bool> MountTable::compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                                  std::string_view replacement, const VersionCondition& condition) {
  if (is_reserved(*this, path)) return fail_reserved(path);
  return dispatch(path, [&](const Mount& m, PathView p) {
    return m.file_system->compare_and_write(ctx, p, expected, replacement, condition);
  });
}

FlaggedResult<bool> MountTable::compare_and_remove(const Context& ctx, PathView path, std::string_view expected,
                                                   const VersionCondition& condition) {
  if (is_lock_file(*this, ctx, path)) return fail_reserved(path);
  return dispatch(
      path, [&](const Mount& m, PathView p) { return m.file_system->compare_and_remove(ctx, p, expected, condition); });
}

FlaggedResult<void> MountTable::truncate(const Context& ctx, PathView path, uint64_t size,
                                         const VersionCondition& condition) {
  if (is_reserved(*this, path)) return fail_reserved(path);
  return dispatch(path, [&](const Mount& m, PathView p) { return m.file_system->truncate(ctx, p, size, condition); });
}

FlaggedResult<void> MountTable::touch(const Context& ctx, PathView path) {
  if (is_reserved(*this, path, /*leaves_empty=*/true)) return fail_reserved(path);
  return dispatch(path, [&](const Mount& m, PathView p) { return m.file_system->touch(ctx, p); });
}

Result<void> MountTable::sync(const Context& ctx, PathView path) {
  return dispatch(path, [&](const Mount& m, PathView p) { return m.file_system->sync(ctx, p); });
}

FlaggedResult<void> MountTable::set_mtime(const Context& ctx, PathView path, int64_t mtime_ns) {
  if (is_reserved(*this, path)) return fail_reserved(path);
  return dispatch(path, [&](const Mount& m, PathView p) { return m.file_system->set_mtime(ctx, p, mtime_ns); });
}

FlaggedResult<void> MountTable::chmod(const Context& ctx, PathView path, uint32_t mode) {
  if (is_reserved(*this, path)) return fail_reserved(path);
  return dispatch(path, [&](const Mount& m, PathView p) { return m.file_system->chmod(ctx, p, mode); });
}

FlaggedResult<std::vector<FileInfo>> MountTable::read_dir(const Context& ctx, PathView path,
                                                          const ReadDirOptions& options) {
  return dispatch(path, [&](const Mount& m, PathView p) {
    FlaggedResult<std::vector<FileInfo>> entries = m.file_system->read_dir(ctx, p, options);
    if (entries) drop_internal_and_sort(*entries);
    return entries;
  });
}

Result<std::vector<FileInfo>> MountTable::read_internal_dir(const Context& ctx, PathView path,
                                                            const ReadDirOptions& options) {
  return dispatch(path, [&](const Mount& m, PathView p) {
    Result<std::vector<FileInfo>> entries = m.file_system->read_internal_dir(ctx, p, options);
    if (entries) sort_entries(*entries);
    return entries;
  });
}

Result<FileInfo> MountTable::stat(const Context& ctx, PathView path) {
  return dispatch(path, [&](const Mount& m, PathView p) { return m.file_system->stat(ctx, p); });
}

Result<bool> MountTable::exists(const Context& ctx, PathView path) {
  return dispatch(path, [&](const Mount& m, PathView p) { return m.file_system->exists(ctx, p); });
}

FlaggedResult<std::string> MountTable::version(const Context& ctx, PathView path) {
  return dispatch(path, [&](const Mount& m, PathView p) { return m.file_system->version(ctx, p); });
}

Result<Path> MountTable::resolve(const Context& ctx, PathView path) {
  return dispatch(path, [&](const Mount& m, PathView p) -> Result<Path> {
    RAGFS_ASSIGN_OR_RETURN(Path relative, m.file_system->resolve(ctx, p));
    return Path::concat(m.path, relative);
  });
}

FlaggedResult<void> MountTable::rename(const Context& ctx, PathView from, PathView to,
                                       const VersionCondition& condition) {
  return dispatch_same_mount(from, to, "rename",
                             [&](FileSystem& fs, PathView f, PathView t) { return fs.rename(ctx, f, t, condition); });
}

FlaggedResult<void> MountTable::replace(const Context& ctx, PathView from, PathView to) {
  return dispatch_same_mount(from, to, "replace",
                             [&](FileSystem& fs, PathView f, PathView t) { return fs.replace(ctx, f, t); });
}

Result<WriteResult> MountTable::copy(const Context& ctx, PathView from, PathView to) {
  const auto table = table_.pin();
  const Mount* const source = table->find(from);
  if (source == nullptr) return mount_not_found(from);
  const Mount* const target = table->find(to);
  if (target == nullptr) return mount_not_found(to);
  if (is_reserved(*this, to)) {
    const Result<FileInfo> info = stat(ctx, from);
    if (!info || info->is_dir() || info->size != 0) return fail_reserved(to);
    return write(ctx, to, "", 0, WriteFlag::create);  // accepts only the guard file
  }
  if (source == target) {
    return source->file_system->copy(ctx, from.relative_to(source->path), to.relative_to(source->path));
  }
  const FileSystemTraits& traits = source->file_system->traits();
  if (target->file_system->traits().costs.streams_writes && !traits.is_control() && !traits.costs.reads_whole &&
      !traits.process_local) {
    const Result<FileInfo> info = stat(ctx, from);
    if (info && !info->is_dir() && info->size > kMaxUnspooledCopyBytes) return copy_through_spool(*this, ctx, from, to);
  }
  Context uncached = ctx;
  uncached.bypass.cache = true;  // a copy of an outdated entry would last
  if (const FileSystemTraits& limits = target->file_system->traits(); limits.max_file_bytes && !traits.is_control()) {
    const Result<FileInfo> info = stat(uncached, from);
    if (info && !info->is_dir()) RAGFS_RETURN_IF_ERROR(check_file_size(limits, info->size));
  }
  return FileSystem::copy(uncached, from, to);
}

std::vector<Result<WriteResult>> MountTable::copy_many(const Context& ctx, std::span<const CopyItem> items) {
  const auto table = table_.pin();
  const Mount* const mount = items.empty() ? nullptr : table->find(items.front().to);
  std::vector<CopyItem> relative;
  for (const CopyItem& item : items) {
    if (mount == nullptr || table->find(item.from) != mount || table->find(item.to) != mount) break;
    if (is_reserved(*this, item.to)) break;
    relative.push_back({item.from.relative_to(mount->path), item.to.relative_to(mount->path)});
  }
  const bool single_batch =
      mount != nullptr && relative.size() == items.size() && !mount->file_system->traits().is_control();
  if (single_batch) return mount->file_system->copy_many(ctx, relative);
  // Across mounts, each file passes through this process anyway, so copy them one at a time. Reject control files:
  // reading one has side effects, and copying a tree must not dequeue a message from every queue in it.
  const auto is_control_file = [&](const CopyItem& item) {
    const Mount* const source = table->find(item.from);
    return source != nullptr && source->file_system->traits().is_control();
  };
  if (std::ranges::none_of(items, is_control_file)) return FileSystem::copy_many(ctx, items);
  std::vector<Result<WriteResult>> copied;
  for (const CopyItem& item : items) {
    copied.push_back(!is_control_file(item)
                         ? copy(ctx, item.from, item.to)
                         : fail(ErrorCode::invalid_operation,
                                fmt::format("{} is a control file and cannot be copied in a batch; copy it separately",
                                            item.from.text())));
  }
  return copied;
}

std::vector<Result<Bytes>> MountTable::read_many(const Context& ctx, std::span<const PathView> paths) {
  return dispatch_batch(ctx, paths, &FileSystem::read_many);
}

std::vector<Result<FileInfo>> MountTable::stat_many(const Context& ctx, std::span<const PathView> paths) {
  return dispatch_batch(ctx, paths, &FileSystem::stat_many);
}

std::vector<Result<std::vector<FileInfo>>> MountTable::read_dir_many(const Context& ctx,
                                                                     std::span<const PathView> paths) {
  auto listings = dispatch_batch(ctx, paths, &FileSystem::read_dir_many);
  for (Result<std::vector<FileInfo>>& entries : listings) {
    if (entries) drop_internal_and_sort(*entries);
  }
  return listings;
}

std::vector<Result<WriteResult>> MountTable::write_many(const Context& ctx, std::span<const WriteItem> items) {
  // Writing the files one by one rejects only the reserved paths.
  if (std::ranges::any_of(items, [&](const WriteItem& item) { return is_reserved(*this, item.path); })) {
    return FileSystem::write_many(ctx, items);
  }
  return dispatch_batch(ctx, items, &FileSystem::write_many);
}

std::vector<FlaggedResult<void>> MountTable::remove_many(const Context& ctx, std::span<const PathView> paths) {
  // Removing the files one by one rejects only the lock files.
  if (std::ranges::any_of(paths, is_lock_file_name, &PathView::name)) return FileSystem::remove_many(ctx, paths);
  std::vector<FlaggedResult<void>> results = dispatch_batch(ctx, paths, &FileSystem::remove_many);
  for (size_t i = 0; i < paths.size(); ++i) {
    if (results[i]) continue;
    const Result<Mount> mount = mount_of(paths[i]);
    if (mount) results[i] = with_full_path(std::move(results[i]), paths[i], paths[i].relative_to(mount->path));
  }
  return results;
}

Result<std::vector<TreeEntry>> MountTable::tree(const Context& ctx, PathView path, const TreeOptions& options) {
  return dispatch(path, [&](const Mount& m, PathView p) {
    Result<std::vector<TreeEntry>> entries = m.file_system->tree(ctx, p, options_for_mount(m, options));
    if (!entries || m.path.view().is_root()) return entries;
    for (TreeEntry& entry : *entries) entry.path.insert(0, m.path.text());
    return entries;
  });
}

Result<GlobPage> MountTable::glob(const Context& ctx, PathView path, std::string_view pattern,
                                  const GlobOptions& options) {
  return dispatch(path, [&](const Mount& m, PathView p) {
    Result<GlobPage> page = m.file_system->glob(ctx, p, pattern, options_for_mount(m, options));
    if (!page || m.path.view().is_root()) return page;
    for (GlobEntry& entry : page->entries) entry.path.insert(0, m.path.text());
    return page;
  });
}

Result<void> MountTable::grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) {
  return dispatch(path, [&](const Mount& m, PathView p) -> Result<void> {
    GrepOptions relative = options_for_mount(m, options);
    if (options.exclude_path.empty()) return m.file_system->grep(ctx, p, relative, sink);
    RAGFS_ASSIGN_OR_RETURN(const Path exclude, Path::parse(options.exclude_path));
    if (path.is_within(exclude)) {  // nothing to search, but an invalid pattern is still an error
      const Result<LinePattern> pattern = LinePattern::compile(options.pattern, options.case_insensitive);
      return pattern ? Result<void>() : std::unexpected(pattern.error());
    }
    const bool applies = exclude.view().is_within(m.path);
    relative.exclude_path = applies ? exclude.view().relative_to(m.path).text() : std::string_view{};
    return m.file_system->grep(ctx, p, relative, sink);
  });
}

}  // namespace ragfs
