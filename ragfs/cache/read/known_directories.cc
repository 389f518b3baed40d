#include "ragfs/cache/read/known_directories.h"

#include "ragfs/base/hash.h"
#include "ragfs/fs/names.h"

namespace ragfs {

KnownDirectories::KnownDirectories(const MountCacheState& mount, const CacheClock& clock, bool has_markers)
    : mount_(mount),
      clock_(clock),
      needs_known_paths_(mount.backend().traits().has_prefix_directories()),
      has_stable_directories_(mount.backend().traits().directories == DirectoryModel::records),
      has_markers_(has_markers) {}

KnownDirectories::Shard& KnownDirectories::shard_of(PathView path) { return shards_[hash64(path.text(), 0) % kShards]; }

bool KnownDirectories::is_valid(PathView path, const Entry& entry) const {
  const CachePath directory = mount_.cache_path(path);
  if (clock_.ttl_ms() != 0 && clock_.has_age(entry.time_ns, clock_.ttl_ms() * kNsPerMs)) return false;
  return directory.is_current() && directory.check_entry(ObjectKind::file, entry.stamp) == Validity::valid &&
         (has_stable_directories_ ||
          mount_.cache_path(entry.known_path).check_path(entry.known_path_stamp) == Validity::valid) &&
         mount_.ages().classify(path, entry.time_ns) != Validity::revalidate_before_serving;
}

std::optional<KnownDirectories::Entry> KnownDirectories::from_scan(PathView path, const Entry* old) const {
  const CachePath directory = mount_.cache_path(path);
  const std::optional<ReadStart> scan =
      directory.confirmations->find(directory, ObjectKind::subtree, Confirmations::kIsDirectory);
  if (!scan) return std::nullopt;
  Entry entry{kDefaultDirMode, 0, 0, scan->stamp, scan->time_ns, Path(path), scan->stamp};
  // Each entry names an existing path at or below its directory (`known_path`), as proof that the directory exists.
  // Take that path from the old entry only if it was recorded after the scan began. Otherwise another program may have
  // removed the path before the scan.
  if (old != nullptr && old->known_path_stamp.epoch == scan->stamp.epoch &&
      old->known_path_stamp.position > scan->stamp.position) {
    entry.known_path = old->known_path;
    entry.known_path_stamp = old->known_path_stamp;
  }
  return is_valid(path, entry) ? std::optional(std::move(entry)) : std::nullopt;
}

std::optional<KnownDirectories::Found> KnownDirectories::look_up(PathView path) {
  if (!is_enabled()) return std::nullopt;
  Shard& shard = shard_of(path);
  const MutexLock lock(shard.mutex);
  const auto found = shard.entries.find(path.text());
  const Entry* const stored = found == shard.entries.end() || found->second.is_hint ? nullptr : &found->second;
  std::optional<Entry> scanned;
  if (stored == nullptr || !is_valid(path, *stored)) {
    scanned = from_scan(path, stored);
    if (!scanned) return std::nullopt;
  }
  const Entry& entry = scanned ? *scanned : *stored;
  FileInfo info{.name = std::string(path.is_root() ? "/" : path.name()),
                .size = entry.size,
                .mode = entry.mode,
                .mtime_ns = entry.mtime_ns,
                .kind = FileKind::directory};
  return Found{std::move(info),
               mount_.ages().is_recent(entry.time_ns) ? Validity::valid : Validity::revalidate_after_serving};
}

std::optional<FileInfo> KnownDirectories::find(PathView path) {
  std::optional<Found> found = look_up(path);
  if (!found) return std::nullopt;
  if (found->validity == Validity::revalidate_after_serving) mount_.check_later(path, ObjectKind::subtree);
  return std::move(found->info);
}

Validity KnownDirectories::validity_of(PathView path) {
  const std::optional<Found> found = look_up(path);
  return found ? found->validity : Validity::revalidate_before_serving;
}

Validity KnownDirectories::expectation_of(PathView path) {
  Shard& shard = shard_of(path);
  const MutexLock lock(shard.mutex);
  const auto found = shard.entries.find(path.text());
  if (found == shard.entries.end() || !is_valid(path, found->second)) return Validity::revalidate_before_serving;
  return mount_.ages().is_recent(found->second.time_ns) ? Validity::valid : Validity::revalidate_after_serving;
}

void KnownDirectories::add(PathView path, const FileInfo& info, Stamp stamp, int64_t time_ns) {
  if (!is_enabled() || stamp.epoch == 0 || (path.is_root() && !includes_root()) ||
      !mount_.serves(path, ObjectKind::listing))
    return;
  mount_.report_cached(path, ObjectKind::subtree);
  Shard& shard = shard_of(path);
  const MutexLock lock(shard.mutex);
  if (shard.entries.size() >= kMaxEntriesPerShard) shard.entries.clear();
  shard.entries.insert_or_assign(std::string(path.text()),
                                 Entry{info.mode, info.mtime_ns, info.size, stamp, time_ns, Path(path), stamp});
}

void KnownDirectories::on_written(PathView path, Stamp commit, int64_t began_ns) {
  if (mount_.serves(path, ObjectKind::file)) add_known_path(path, commit, began_ns);
}

void KnownDirectories::add_known_path(PathView path, Stamp commit, int64_t began_ns) {
  if (!needs_known_paths_ || path.is_root()) return;
  for (PathView dir = path.parent(); !dir.is_root(); dir = dir.parent()) {
    Shard& shard = shard_of(dir);
    const MutexLock lock(shard.mutex);
    const auto found = shard.entries.find(dir.text());
    if (found == shard.entries.end()) continue;
    found->second.known_path = Path(path);
    found->second.known_path_stamp = commit;
    // The entry of the parent directory may be `unconfirmed`, for example because a caller has just acquired a lock
    // set, which forces a revalidation of the locked paths. The successful write shows that the parent is still a
    // directory, so it serves as that revalidation: give the entry the write's stamp.
    if (dir == path.parent() && found->second.stamp.epoch == commit.epoch &&
        mount_.cache_path(dir).check_entry(ObjectKind::file, found->second.stamp) == Validity::unconfirmed) {
      found->second.stamp = commit;
    }
  }
  const PathView parent = path.parent();
  if (parent.is_root() || !mount_.serves(parent, ObjectKind::listing) || !mount_.cache_path(parent).is_current())
    return;
  // Before most writes, the backend checks that no ancestor is a file. It skips that check for a lock file, so such a
  // write does not prove that the parent is a directory.
  if (is_lock_file_name(path.name())) return;
  // The write normally proves that the parent is a directory, because the backend checks that first. But if the table
  // already has a usable entry for the parent, that entry may have let the backend skip the check. The write is then no
  // new evidence, so keep the entry and do not reset its age.
  if (is_servable(expectation_of(parent))) return;
  Shard& shard = shard_of(parent);
  const MutexLock lock(shard.mutex);
  if (shard.entries.size() >= kMaxEntriesPerShard) shard.entries.clear();
  shard.entries.insert_or_assign(std::string(parent.text()),
                                 Entry{kDefaultDirMode, 0, 0, commit, began_ns, Path(path), commit, /*is_hint=*/true});
}

void KnownDirectories::on_mkdir(PathView path, Stamp commit, int64_t began_ns) {
  if (!has_markers_ || !mount_.serves(path, ObjectKind::listing)) return;
  add(path, FileInfo{.name = {}, .mode = kDefaultDirMode}, commit, began_ns);
  add_known_path(path, commit, began_ns);
}

}  // namespace ragfs
