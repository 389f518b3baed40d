#include "ragfs/mirror/removal_log.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/bulk_work.h"
#include "ragfs/fs/names.h"
#include "ragfs/mirror/record_file.h"

namespace ragfs {
namespace {

constexpr std::string_view kRemovalFormat = "ragfs-removal 1";
constexpr size_t kMaxOwnRemovals = ChangeSet::kMaxPaths;
constexpr size_t kMaxDestinations = 64;
constexpr int64_t kRemovalSkewNs = 60'000 * kNsPerMs;    // between the clocks of two hosts
constexpr int64_t kMaxRemovalNs = 3'600'000 * kNsPerMs;  // after this time, a removal is assumed to have ended

}  // namespace

Result<Removal> Removal::decode(std::string_view bytes) {
  RAGFS_ASSIGN_OR_RETURN(const RecordFile file, RecordFile::decode(bytes, kRemovalFormat));
  if (file.numbers.size() != 2 || file.numbers[0] > 1) return fail_damaged_record();
  if (file.texts.empty() || file.texts.size() > 2) return fail_damaged_record();
  Removal removal{.scope = static_cast<ChangeScope>(file.numbers[0]),
                  .began_at_ns = static_cast<int64_t>(file.numbers[1])};
  RAGFS_ASSIGN_OR_RETURN(removal.path, decode_path(file.texts[0]));
  if (file.texts.size() == 2) {
    RAGFS_ASSIGN_OR_RETURN(removal.moved_to, decode_path(file.texts[1]));
  }
  return removal;
}

std::string Removal::encode() const {
  RecordFile file{.numbers = {static_cast<uint64_t>(scope), static_cast<uint64_t>(began_at_ns)},
                  .texts = {path.text()}};
  if (moved_to) file.texts.push_back(moved_to->text());
  return file.encode(kRemovalFormat);
}

std::vector<const Removal*> RemovalIndex::covering(PathView path) const {
  std::vector<const Removal*> found;
  for (PathView at = path;; at = at.parent()) {
    for (auto [each, end] = by_path_.equal_range(at.text()); each != end; ++each) {
      if (at == path || each->second.scope == ChangeScope::subtree) found.push_back(&each->second);
    }
    if (at.is_root()) return found;
  }
}

// The order of the renames is ignored, because the clocks of the hosts differ. A surplus result only costs a stat().
FileTrace RemovalIndex::trace(PathView file) const {
  FileTrace trace;
  std::vector<Path> names = {Path(file)};
  for (size_t i = 0; i < names.size(); ++i) {
    for (const Removal* removal : covering(names[i])) {
      trace.latest_ns = std::max(trace.latest_ns, removal->began_at_ns);
      const bool is_followed = removal->moved_to && names.size() <= kMaxDestinations;
      if (!is_followed || removal->path == names[i]) trace.needs_arrival = false;
      if (!is_followed) continue;
      const Result<Path> moved = Path::concat(*removal->moved_to, names[i].view().relative_to(removal->path));
      if (moved && std::ranges::count(names, *moved) == 0) names.push_back(*moved);
    }
  }
  trace.destinations.assign(names.begin() + 1, names.end());
  return trace;
}

RemovalLog::RemovalLog(FileSystem& primary, std::string_view backup_name)
    : primary_(primary),
      directory_(*Path::parse(fmt::format("{}/removals-{:016x}", kMirrorStatePath, hash64(backup_name)))) {}

Result<std::string> RemovalLog::begin(const Context& ctx, Removal removal) {
  const int64_t now_ns = Clock::system().wall_ns();
  std::string name = fmt::format("{:016x}-{:016x}", now_ns, random_u64());
  {
    const MutexLock lock(mutex_);
    if (own_.size() >= kMaxOwnRemovals) {
      if (const auto overflow = own_.find(overflow_name_); overflow != own_.end()) {
        ++overflow->second.running;
        overflow->second.removal.began_at_ns = now_ns;
        return overflow_name_;
      }
      removal = {.scope = ChangeScope::subtree};
      overflow_name_ = name;
    }
    removal.began_at_ns = now_ns;
    own_.emplace(name, OwnRecord{removal});
  }
  const Result<void> stored = store(ctx, name, removal);
  if (stored || (stored.error().code != ErrorCode::network && stored.error().code != ErrorCode::timeout)) return name;
  const MutexLock lock(mutex_);
  own_.erase(name);
  return std::unexpected(stored.error());
}

Result<void> RemovalLog::store(const Context& ctx, const std::string& name, const Removal& removal) const {
  // The hints save all but one request to an object store.
  const WriteOptions options{.hints = {.is_not_directory = true, .has_parent = true}};
  const Path file = file_of(name);
  const auto write = [&] { return primary_.write(ctx, file, removal.encode(), 0, WriteFlag::create, options); };
  Result<WriteResult> written = write();
  if (!written && written.error().code == ErrorCode::not_found) {
    RAGFS_RETURN_IF_ERROR(primary_.ensure_parent_dirs(ctx, file, kDefaultDirMode));
    written = write();
  }
  RAGFS_RETURN_IF_ERROR(written);
  return {};
}

void RemovalLog::end(const std::string& name) {
  const MutexLock lock(mutex_);
  const auto found = own_.find(name);
  if (found == own_.end()) return;
  RAGFS_DCHECK(found->second.running > 0);
  --found->second.running;
}

void RemovalLog::cancel(const Context& ctx, const std::string& name) {
  end(name);
  {
    const MutexLock lock(mutex_);
    if (name == overflow_name_) return;
    own_.erase(name);
  }
  (void)primary_.remove(ctx, file_of(name));
}

Result<Removals> RemovalLog::read(const Context& ctx) const {
  Removals removals;
  {
    const MutexLock lock(mutex_);
    for (const auto& [name, record] : own_) removals.emplace(name, record.removal);
  }
  const Result<std::vector<FileInfo>> entries = primary_.read_dir(ctx, directory_);
  if (!entries && is_absence(entries.error().code)) return removals;
  RAGFS_RETURN_IF_ERROR(entries);
  std::vector<Path> files;
  for (const FileInfo& entry : *entries) {
    if (!removals.contains(entry.name)) files.push_back(file_of(entry.name));
  }
  const std::vector<PathView> paths(files.begin(), files.end());
  const std::vector<Result<Bytes>> contents = primary_.read_many(ctx, paths);
  for (size_t i = 0; i < paths.size(); ++i) {
    if (!contents[i] && is_absence(contents[i].error().code)) continue;  // retired meanwhile
    RAGFS_RETURN_IF_ERROR(contents[i]);
    // A damaged record explains nothing, and counts as old.
    removals.emplace(paths[i].name(), Removal::decode(contents[i]->view()).value_or(Removal()));
  }
  return removals;
}

Result<void> RemovalLog::read_into(const Context& ctx, RemovalIndex& index) const {
  RAGFS_ASSIGN_OR_RETURN(const Removals removals, read(ctx));
  for (const auto& [name, removal] : removals) index.add(removal);
  return {};
}

Removals RemovalLog::own_ended() const {
  Removals ended;
  const MutexLock lock(mutex_);
  for (const auto& [name, record] : own_) {
    if (record.running == 0) ended.emplace(name, record.removal);
  }
  return ended;
}

Result<Removals> RemovalLog::read_ended(const Context& ctx) const {
  RAGFS_ASSIGN_OR_RETURN(const Removals all, read(ctx));
  std::vector<PathView> paths;
  for (const auto& [name, removal] : all) paths.push_back(removal.path);
  const std::vector<Result<FileInfo>> found = primary_.stat_many(ctx, paths);
  const int64_t old_ns = Clock::system().wall_ns() - kMaxRemovalNs;
  Removals ended;
  auto info = found.begin();
  for (const auto& [name, removal] : all) {
    const bool is_gone = !*info && is_absence(info->error().code);
    if (is_gone || removal.began_at_ns < old_ns) ended.emplace(name, removal);
    ++info;
  }
  return ended;
}

void RemovalLog::retire(const Context& ctx, const Removals& applied, ChangeSet unfinished) {
  if (applied.empty()) return;
  const Result<Removals> all = read(ctx);
  if (!all) return;
  // Until a rename is applied, the later records at its destination are needed to trace its files.
  const auto protect_destination = [&](const Removal& removal) {
    if (removal.moved_to) unfinished.add(*removal.moved_to, {.scope = ChangeScope::subtree});
  };
  std::vector<Path> files;
  auto earlier = all->begin();
  for (const auto& [name, removal] : applied) {
    for (; earlier != all->end() && earlier->second.began_at_ns - kRemovalSkewNs <= removal.began_at_ns; ++earlier) {
      if (!applied.contains(earlier->first)) protect_destination(earlier->second);
    }
    if (unfinished.overlaps(removal.path)) {
      protect_destination(removal);
    } else if (try_forget(name, removal)) {
      files.push_back(file_of(name));
    }
  }
  run_in_parallel(ctx, {primary_.traits().costs.bulk_calls}, files.size(),
                  [&](size_t i) { (void)primary_.remove(ctx, files[i]); });
}

bool RemovalLog::try_forget(const std::string& name, const Removal& applied) {
  const MutexLock lock(mutex_);
  const auto found = own_.find(name);
  if (found == own_.end()) return true;
  if (found->second.running > 0 || found->second.removal.began_at_ns != applied.began_at_ns) return false;
  own_.erase(found);
  return true;
}

void RemovalLog::reset_in_child() RAGFS_NO_THREAD_SAFETY_ANALYSIS { abandon(&mutex_, &own_, &overflow_name_); }

}  // namespace ragfs
