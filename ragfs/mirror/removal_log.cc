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
constexpr size_t kMaxRoutes = 4 * kMaxDestinations;
constexpr int64_t kRemovalSkewNs = 60'000 * kNsPerMs;    // the assumed maximum difference between two hosts' clocks
constexpr int64_t kMaxRemovalNs = 3'600'000 * kNsPerMs;  // after this time, a removal is assumed to have ended

using NamedRemoval = Removals::value_type;

// Whether the mutation of `a` is known to have ended before that of `b` began. Their paths must overlap. The order is
// known only within a series, a sequence of records from one process, because the clocks of hosts differ.
bool is_known_earlier(const NamedRemoval& a, const NamedRemoval& b) {
  const auto series = [](std::string_view name) { return name.substr(name.find('-') + 1); };
  return series(a.first) == series(b.first) && a.first < b.first;
}

// A name that a file may have had, and the sequence of renames that would have moved the file to that name.
struct Route {
  const NamedRemoval* last() const { return renames.empty() ? nullptr : renames.back(); }

  Path name;
  std::vector<const NamedRemoval*> renames = {};
};

// Returns the records that may have moved or removed the traced file while it had the name `route.name`. The argument
// `records` holds all recorded removals and renames that cover this name.
std::vector<const NamedRemoval*> select_next(const Route& route, std::vector<const NamedRemoval*> records) {
  const NamedRemoval* const arrival = route.last();
  // Drop the renames that have already moved the file on its way to this name, because each happened only once. Also
  // drop the mutations that ended before the file arrived at this name, because they cannot have affected it.
  std::erase_if(records, [&](const NamedRemoval* record) {
    return arrival != nullptr && (std::ranges::count(route.renames, record) > 0 || is_known_earlier(*record, *arrival));
  });

  // Also drop the mutations that began after the file had left this name. In `mv dir/* elsewhere; rm -r dir`, for
  // example, the removal does not affect the moved files. `departure` is the earliest record that certainly took the
  // file away: it either renames exactly this name, or is known to have begun after the file arrived here.
  const NamedRemoval* departure = nullptr;
  for (const NamedRemoval* record : records) {
    const bool renames_file = record->second.moved_to && record->second.path == route.name;
    const bool follows_arrival = arrival != nullptr && is_known_earlier(*arrival, *record);
    if (!renames_file && !follows_arrival) continue;
    if (departure == nullptr || record->first < departure->first) departure = record;
  }
  if (departure == nullptr) return records;
  std::erase_if(records, [&](const NamedRemoval* record) {
    // If this is the name at which the trace began, do not drop the later renames. After `mv a b; touch a; mv a c`, the
    // backup's copy of `a` may belong to either file, so both `b` and `c` must be copied before that copy is removed.
    const bool may_rename_later_file = arrival == nullptr && record->second.moved_to;
    return !may_rename_later_file && is_known_earlier(*departure, *record);
  });
  return records;
}

bool have_overlapping_paths(const Removal& a, const Removal& b) {
  for (const PathView first : {a.path.view(), a.moved_to ? a.moved_to->view() : a.path.view()}) {
    for (const PathView second : {b.path.view(), b.moved_to ? b.moved_to->view() : b.path.view()}) {
      if (first.is_within(second) || second.is_within(first)) return true;
    }
  }
  return false;
}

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

std::vector<const NamedRemoval*> RemovalIndex::covering(PathView path) const {
  std::vector<const NamedRemoval*> found;
  for (PathView at = path;; at = at.parent()) {
    if (const auto records = by_path_.find(at.text()); records != by_path_.end()) {
      for (const NamedRemoval& record : records->second) {
        if (at == path || record.second.scope == ChangeScope::subtree) found.push_back(&record);
      }
    }
    if (at.is_root()) return found;
  }
}

// The record of a renamed directory does not say which files the directory contained. This function therefore follows
// every sequence of renames (a Route) that could have moved the file. A name that the file never had only costs the
// caller a stat(). If several routes reach the same name through the same last rename, only the earliest route is
// continued, because it has not used up any of the later renames.
FileTrace RemovalIndex::trace(PathView file) const {
  FileTrace trace;
  std::multimap<int64_t, Route> routes;  // by the time of their latest rename
  routes.emplace(0, Route{Path(file)});
  std::set<std::pair<Path, const NamedRemoval*>> visited;
  while (!routes.empty()) {
    const auto earliest = routes.extract(routes.begin());
    const Route& route = earliest.mapped();
    if (!visited.emplace(route.name, route.last()).second) continue;
    if (trace.destinations.size() == kMaxDestinations || visited.size() > kMaxRoutes) {
      // The file has too many possible names, so stop searching. Do not count the file as lost, because it may be at
      // one of the names that the search has not reached.
      trace.needs_arrival = false;
      break;
    }
    const bool is_new_name = route.name.view() != file && std::ranges::count(trace.destinations, route.name) == 0;
    if (is_new_name) trace.destinations.push_back(route.name);

    for (const NamedRemoval* record : select_next(route, covering(route.name))) {
      const Removal& removal = record->second;
      trace.latest_ns = std::max(trace.latest_ns, removal.began_at_ns);
      if (!removal.moved_to) {
        trace.needs_arrival = false;
        continue;
      }
      const Result<Path> moved = Path::concat(*removal.moved_to, route.name.view().relative_to(removal.path));
      if (!moved) continue;
      const auto next = routes.emplace(std::max(earliest.key(), removal.began_at_ns), Route{*moved, route.renames});
      next->second.renames.push_back(record);
    }
  }
  return trace;
}

RemovalLog::RemovalLog(FileSystem& primary, std::string_view backup_name)
    : primary_(primary),
      directory_(*Path::parse(fmt::format("{}/removals-{:016x}", kMirrorStatePath, hash64(backup_name)))) {}

Result<std::string> RemovalLog::begin(const Context& ctx, Removal removal) {
  std::string name;
  {
    const MutexLock lock(mutex_);
    // Keep the times increasing, even if the clock was set back.
    latest_ns_ = std::max(latest_ns_ + 1, Clock::system().wall_ns());
    const int64_t now_ns = latest_ns_;
    if (series_ == 0) series_ = random_u64();
    // Records with the same series number are assumed to have happened one after the other. A record therefore gets a
    // series number of its own if its order is unknown. That is so if its paths overlap those of a mutation that is
    // still running. It is also so if `own_` is full, because a single record then stands for all further mutations.
    const bool is_ordered = own_.size() < kMaxOwnRemovals && !overlaps_running(removal);
    name = fmt::format("{:016x}-{:016x}", now_ns, is_ordered ? series_ : random_u64());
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
    running_.insert(name);
  }
  const Result<void> stored = store(ctx, name, removal);
  if (stored || (stored.error().code != ErrorCode::network && stored.error().code != ErrorCode::timeout)) return name;
  const MutexLock lock(mutex_);
  own_.erase(name);
  running_.erase(name);
  return std::unexpected(stored.error());
}

bool RemovalLog::overlaps_running(const Removal& removal) const {
  for (const std::string& name : running_) {
    if (have_overlapping_paths(own_.at(name).removal, removal)) return true;
  }
  return false;
}

Result<void> RemovalLog::store(const Context& ctx, const std::string& name, const Removal& removal) const {
  // With these hints, an object store skips its checks of the path and needs only one request.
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
  running_.erase(name);
  const auto found = own_.find(name);
  if (found == own_.end()) return;
  RAGFS_DCHECK(found->second.running > 0);
  --found->second.running;
}

void RemovalLog::end_series() {
  const MutexLock lock(mutex_);
  series_ = 0;
}

void RemovalLog::cancel(const Context& ctx, const std::string& name) {
  end(name);
  {
    const MutexLock lock(mutex_);
    if (name == overflow_name_) return;
    own_.erase(name);
  }
  if (!primary_.remove(ctx, file_of(name))) end_series();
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
    if (!contents[i] && is_absence(contents[i].error().code)) continue;  // the record was deleted since the listing
    RAGFS_RETURN_IF_ERROR(contents[i]);
    // Replace a damaged record by an empty one. An empty record justifies the removal of no copy, and its time of 0
    // makes it look so old that the next full comparison deletes it.
    removals.emplace(paths[i].name(), Removal::decode(contents[i]->view()).value_or(Removal()));
  }
  return removals;
}

Result<void> RemovalLog::read_into(const Context& ctx, RemovalIndex& index) const {
  RAGFS_ASSIGN_OR_RETURN(const Removals removals, read(ctx));
  for (const auto& [name, removal] : removals) index.add(name, removal);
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
  // While the backup still lacks a rename, keep the later records of removals and renames at its destination.
  // RemovalIndex::trace() needs them to find out where the renamed files have gone.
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

void RemovalLog::reset_in_child() RAGFS_NO_THREAD_SAFETY_ANALYSIS {
  abandon(&mutex_, &own_, &running_, &overflow_name_);
  series_ = 0;
}

}  // namespace ragfs
