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

bool KnownDirectories::has_known_path(const Entry& entry) const {
  const CachePath known = mount_.cache_path(entry.known_path);
  const Stamp stamp = entry.known_path_stamp;
  return (entry.is_key ? known.check_entry(ObjectKind::file, stamp) : known.check_path(stamp)) == Validity::valid;
}

void KnownDirectories::confirm(PathView dir, Entry& entry, Stamp stamp) const {
  const Validity validity = mount_.cache_path(dir).check_entry(ObjectKind::file, entry.stamp);
  if (entry.stamp.epoch == stamp.epoch && validity == Validity::unconfirmed) entry.stamp = stamp;
}

bool KnownDirectories::is_valid(PathView path, const Entry& entry) const {
  const CachePath directory = mount_.cache_path(path);
  if (clock_.ttl_ms() != 0 && clock_.has_age(entry.time_ns, clock_.ttl_ms() * kNsPerMs)) return false;
  return directory.is_current() && directory.check_entry(ObjectKind::file, entry.stamp) == Validity::valid &&
         (has_stable_directories_ || has_known_path(entry)) &&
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
    entry.is_key = old->is_key;
  }
  if (!is_valid(path, entry)) return std::nullopt;
  directory.confirmations->note_use(directory, ObjectKind::subtree);
  return entry;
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
    Entry& entry = found->second;
    // The directory's own marker lasts longer than any other key.
    const bool is_better = !is_lock_file_name(path.name()) && entry.known_path.view() != dir;
    if (is_better || !entry.is_key || !has_known_path(entry)) {
      entry.known_path = Path(path);
      entry.known_path_stamp = commit;
      entry.is_key = true;
    }
    // The entry of the parent directory may be `unconfirmed`, for example because a caller has just acquired a lock
    // set, which forces a revalidation of the locked paths. The successful write shows that the parent is still a
    // directory, so it serves as that revalidation: give the entry the write's stamp.
    if (dir == path.parent()) confirm(dir, entry, commit);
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
  shard.entries.insert_or_assign(std::string(parent.text()), Entry{kDefaultDirMode, 0, 0, commit, began_ns, Path(path),
                                                                   commit, /*is_hint=*/true, /*is_key=*/true});
}

void KnownDirectories::on_mkdir(PathView path, Stamp commit, int64_t began_ns) {
  if (!has_markers_ || !mount_.serves(path, ObjectKind::listing)) return;
  add(path, FileInfo{.name = {}, .mode = kDefaultDirMode}, commit, began_ns);
  add_known_path(path, commit, began_ns);
  Shard& shard = shard_of(path);
  const MutexLock lock(shard.mutex);
  const auto found = shard.entries.find(path.text());
  if (found != shard.entries.end() && found->second.known_path_stamp == commit) found->second.is_key = true;
}

void KnownDirectories::on_listed(PathView dir, Stamp stamp) {
  if (!uses_known_paths()) return;
  Shard& shard = shard_of(dir);
  const MutexLock lock(shard.mutex);
  const auto found = shard.entries.find(dir.text());
  if (found == shard.entries.end()) return;
  Entry& entry = found->second;
  confirm(dir, entry, stamp);
  if (has_known_path(entry)) return;
  entry.known_path = Path(dir);
  entry.known_path_stamp = stamp;
  entry.is_key = false;
}

void KnownDirectories::keep_ancestors(PathView path, const std::function<void()>& mark) {
  if (!uses_known_paths()) return mark();
  const auto for_each_ancestor = [&](const auto& visit) {
    for (PathView dir = path.parent(); !dir.is_root(); dir = dir.parent()) {
      Shard& shard = shard_of(dir);
      const MutexLock lock(shard.mutex);
      const auto found = shard.entries.find(dir.text());
      if (found != shard.entries.end()) visit(found->second);
    }
  };
  // Valid known paths get the stamp `before`, by which the second pass recognizes them.
  const LogView& log = mount_.cache_path(path).view();
  const Stamp before = log.now();
  for_each_ancestor([&](Entry& entry) {
    if (has_known_path(entry) && entry.known_path_stamp.position < before.position) entry.known_path_stamp = before;
  });
  mark();
  const Stamp after = log.now();
  if (after != Stamp{before.epoch, before.position + 1}) return;  // the log has more news than the mark
  for_each_ancestor([&](Entry& entry) {
    if (entry.known_path_stamp == before) entry.known_path_stamp = after;
  });
}

}  // namespace ragfs
