#include "ragfs/locks/manager/lock_search.h"

#include <algorithm>
#include <map>
#include <set>

#include "ragfs/base/result_macros.h"
#include "ragfs/clock.h"
#include "ragfs/fs/names.h"
#include "ragfs/locks/manager/lock_names.h"
#include "ragfs/locks/manager/lock_steps.h"

namespace ragfs {
namespace {

// OpenViking's own module leaves a lock file empty for a moment before it writes the token. A file that stays empty for
// longer than this was left by a crash, and is stale.
constexpr int64_t kEmptyFileExpiryMs = 2'000;
// If a lock file has no valid token, or the token's time is in the future, the file's modification time gives its age.
// If the modification time is more than this far in the future, no running holder can have written the file. Such a
// file counts as stale, because it would otherwise never expire.
constexpr int64_t kMaxClockSkewMs = 3'600'000;
// The maximum number of pages in one recursive listing. The directories that it does not reach are listed one by one.
constexpr size_t kMaxListingPages = 1'000;
// The maximum number of lock files that one call reads from a backend with high latency. It equals the default of
// S3Config::max_parallel, because a larger batch would take several round trips.
constexpr size_t kLockFilesPerBatch = 16;

// Returns when the lock file with the content `text` was last renewed: 0 if it is stale at any age, and nullopt if it
// no longer exists. `token` is the result of parsing `text`.
Result<std::optional<int64_t>> last_renewal_ns(FileSystem& backend, PathView file, std::string_view text,
                                               const Result<LockToken>& token, int64_t now_ns) {
  if (token && token->time_ns <= now_ns) return token->time_ns;
  if (!token && text.starts_with("OVE1")) return 0;  // an encrypted lock file is left over from an old OpenViking
  // Without a plausible time in the token, use the file's modification time, which each renewal also updates.
  const auto info = backend.stat(Context(), file);
  if (!info && is_absence(info.error().code)) return std::nullopt;
  if (!info) return lock_io_error(info.error());
  if (info->mtime_ns > now_ns + kMaxClockSkewMs * kNsPerMs) return 0;
  return info->mtime_ns;
}

// Lists the directories of one subtree for a search for lock files.
class LockSearchLister {
 public:
  LockSearchLister(FileSystem& backend, PathView top) : backend_(backend) {
    if (!backend.traits().costs.lists_subtrees) return;
    auto all = backend.read_dirs_below(ctx_, top, {.max_requests = kMaxListingPages});
    if (!all) return;  // ignore the error, because list() can still read each directory separately
    for (DirectoryListing& listing : *all) prefetched_.emplace(std::move(listing.path), std::move(listing.entries));
  }

  // A missing directory has no entries.
  Result<std::vector<FileInfo>> list(const Path& dir) {
    if (auto prefetched = prefetched_.extract(dir)) return std::move(prefetched.mapped());
    const ReadDirOptions options{.names_only = true};  // on a local disk, saves one system call per entry
    Result<std::vector<FileInfo>> entries = backend_.read_internal_dir(ctx_, dir, options);
    if (entries) return entries;
    const ErrorCode code = entries.error().code;
    if (is_absence(code)) return std::vector<FileInfo>();
    // An unreadable directory fails the search, because it may contain another user's lock. The exception is
    // lost+found, which belongs to fsck.
    if (code == ErrorCode::permission_denied && dir.view().name() == "lost+found") return std::vector<FileInfo>();
    return lock_io_error(entries.error());
  }

 private:
  FileSystem& backend_;
  const Context ctx_{};
  std::map<Path, std::vector<FileInfo>> prefetched_;
};

}  // namespace

bool LockSearch::is_link(std::string_view path) const {
  const auto location = io_.locate(path);
  return location && location->backend->traits().may_have_aliases() &&
         io_.kind_of(path, /*follow_link=*/false).value_or(std::nullopt) == FileKind::other;
}

LockConflict LockSearch::conflict_with(const std::string& file, const LockToken& token) const {
  return {.lock_path = file,
          .owner = std::string(token.owner_id()),
          .tree = token.tree,
          .renewed_ns = token.time_ns,
          .is_running = io_.holder_of(file, token) == HolderState::running,
          .has_kernel_locks = io_.kernel_locks(file) != nullptr};
}

bool LockSearch::dismiss_stale(const Location& file, std::string_view text, bool tree, StaleTokens stale) const {
  if (stale == StaleTokens::remove) return io_.remove_stale(file, text, tree);
  return stale == StaleTokens::ignore;
}

LockOutcome LockSearch::check(const Location& file, const Result<Bytes>& content, bool trees_only,
                              const Query& query) const {
  if (!content) {
    if (is_absence(content.error().code) || content.error().code == ErrorCode::is_a_directory) return std::nullopt;
    return lock_io_error(content.error());
  }
  const std::string_view text = content->view();
  const Result<LockTokens> tokens = parse_lock_tokens(text);
  if (!tokens) return conflict_unless_expired(file, text, std::unexpected(tokens.error()), query.stale);
  // A token is stale before it expires if this process has given it up, or if it names the process that acquired the
  // lock and that process has exited. Handle such a token before comparing the owners, because the leftover file
  // would also keep its own owner from creating the lock file again.
  LockTokens in_use = *tokens;
  if (query.stale != StaleTokens::count) {
    std::erase_if(in_use, [&](const LockToken& token) { return io_.is_abandoned(file.path.text(), token); });
  }
  const LockToken token =
      combined_token(in_use.empty() ? *tokens : in_use, query.stale == StaleTokens::count ? 0 : io_.oldest_valid_ns());
  if (in_use.empty() && dismiss_stale(file, text, token.tree, query.stale)) return std::nullopt;
  if (token.owner_id() == query.owner || (trees_only && !token.tree)) return std::nullopt;
  return conflict_unless_expired(file, text, token, query.stale);
}

LockOutcome LockSearch::conflict_unless_expired(const Location& file, std::string_view text,
                                                const Result<LockToken>& token, StaleTokens stale) const {
  // Without a token, the kind of the lock is unknown, so assume a tree lock.
  LockConflict conflict = token ? conflict_with(file.path.text(), *token) : LockConflict{file.path.text(), "", true};
  if (stale == StaleTokens::count) return conflict;

  const int64_t now_ns = Clock::system().wall_ns();
  RAGFS_ASSIGN_OR_RETURN(const auto renewed_ns, last_renewal_ns(*file.backend, file.within(), text, token, now_ns));
  if (!renewed_ns) return std::nullopt;
  const int64_t lifetime_ms = text.empty() ? kEmptyFileExpiryMs : io_.expire_ms();
  if (*renewed_ns < now_ns - lifetime_ms * kNsPerMs) {
    if (dismiss_stale(file, text, conflict.tree, stale)) return std::nullopt;
    return conflict;
  }
  // An empty file is a lock whose token is about to be written. Any other content without a token is damaged.
  if (!token && !text.empty()) return std::unexpected(token.error());
  return conflict;
}

LockOutcome LockSearch::check_all(std::span<const Candidate> candidates, const Query& query) const {
  if (candidates.size() <= kLockFilesPerBatch || !io_.has_high_latency(candidates.front().file)) {
    return check_batch(candidates, query);
  }
  const size_t batches = (candidates.size() + kLockFilesPerBatch - 1) / kLockFilesPerBatch;
  return run_until_conflict(batches, kMaxLockThreads, [&](size_t i) {
    const std::span<const Candidate> rest = candidates.subspan(i * kLockFilesPerBatch);
    return check_batch(rest.first(std::min(rest.size(), kLockFilesPerBatch)), query);
  });
}

LockOutcome LockSearch::check_batch(std::span<const Candidate> candidates, const Query& query) const {
  std::vector<std::pair<Location, const Candidate*>> files;
  files.reserve(candidates.size());
  for (const Candidate& candidate : candidates) {
    if (auto location = io_.locate(candidate.file)) files.emplace_back(*std::move(location), &candidate);
  }
  for (size_t next = 0; next < files.size();) {
    const std::shared_ptr<FileSystem> backend = files[next].first.backend;
    std::vector<PathView> paths;
    for (size_t i = next; i < files.size() && files[i].first.backend == backend; ++i) {
      paths.push_back(files[i].first.within());
    }
    for (const Result<Bytes>& content : files[next].first.read_many(paths, query.source)) {
      const auto& [file, candidate] = files[next++];
      LockOutcome found = check(file, content, candidate->trees_only, query);
      // Ignore an error from reading the lock file inside the locked path if that path is a symbolic link. A link that
      // loops or leaves the mount has no lock file inside it, and users must still be able to lock and remove it.
      const std::string_view dir = parent_of_locked(candidate->file);
      if (!found && !candidate->trees_only && candidate->file == directory_lock_path(dir) && is_link(dir)) continue;
      if (!is_free(found)) return found;
      const bool has_our_token = content && content->view().contains(candidate->holder_id);
      if (candidate->must_exist && !has_our_token) return LockConflict{candidate->file, "", false};
    }
  }
  return std::nullopt;
}

Result<std::vector<LockSearch::Candidate>> LockSearch::lock_files_below(const std::string& dir) const {
  std::vector<Candidate> found;
  const auto top = io_.locate(dir);
  if (!top) return found;
  const LatencyTimer timer(&io_.scans());
  LockSearchLister lister(*top->backend, top->within());
  for (std::vector<Path> pending{Path(top->within())}; !pending.empty();) {
    const Path current = std::move(pending.back());
    pending.pop_back();
    RAGFS_ASSIGN_OR_RETURN(const std::vector<FileInfo> entries, lister.list(current));
    for (const FileInfo& entry : entries) {
      if (!entry.is_dir() && !is_lock_file_name(entry.name)) continue;
      auto child = Path::join(current, entry.name);
      if (!child) continue;  // too long to be locked
      if (entry.is_dir()) {
        pending.push_back(*std::move(child));
      } else {
        found.push_back({top->mount.path.text() + child->text(), false});
      }
    }
  }
  return found;
}

LockOutcome LockSearch::find_at_or_above(std::span<const LockTarget> targets, const Query& query) const {
  std::vector<Candidate> candidates;
  // For each path, the index in `candidates` of its first possible lock file.
  std::map<std::string_view, size_t> first_candidates;
  std::set<std::string_view> skipped;
  for (const LockTarget& target : targets) {
    for (std::string_view at = target.path;
         at != query.outer_path && first_candidates.emplace(at, candidates.size()).second; at = parent_of_locked(at)) {
      // A directory can have a lock file inside it, and another beside it (the sidecar). The holder of the directory's
      // lock creates the sidecar before removing the directory. So read the inner file first: if that is already gone,
      // the sidecar exists, and the lock is not missed.
      candidates.push_back({directory_lock_path(at), /*trees_only=*/true});
      if (at != "/") candidates.push_back({sidecar_lock_path(at), /*trees_only=*/true});
    }
    for (Candidate& own : std::span(candidates).subspan(first_candidates[target.path], target.path == "/" ? 1 : 2)) {
      own.trees_only = false;
    }
    if (target.is_created || target.is_presumed_absent) skipped.insert(target.file);
  }
  std::erase_if(candidates, [&](const Candidate& candidate) { return skipped.contains(candidate.file); });
  // Drop the possible lock files in mounts that no other process can reach. They are never read, but would take up
  // places in the batches.
  if (candidates.size() > kLockFilesPerBatch) {
    std::erase_if(candidates, [&](const Candidate& candidate) { return !io_.is_shared(candidate.file); });
  }
  if (LockOutcome found = check_all(candidates, query); !is_free(found)) return found;
  // On a full disk, kernel locks replace lock files (kernel_locks.h). Look for them last, because the holder of a
  // directory's lock may take one just before it removes the directory with the lock file inside. In this order, we see
  // at least one of the two.
  for (const LockTarget& target : targets) {
    const auto location = io_.locate(target.path);
    const auto locks = location ? location->kernel_locks() : nullptr;
    if (locks != nullptr && locks->has_substitute_at_or_above(location->within(), io_.expire_ms())) {
      return LockConflict{.lock_path = target.path, .is_running = true};
    }
  }
  return std::nullopt;
}

LockOutcome LockSearch::check_created(std::span<const LockTarget> targets, std::string_view owner,
                                      LockSource source) const {
  std::vector<Candidate> created;
  for (const LockTarget& target : targets) {
    if (target.is_created) created.push_back({.file = target.file, .must_exist = true, .holder_id = target.holder_id});
  }
  return check_all(created, {.owner = owner, .stale = StaleTokens::count, .source = source});
}

LockOutcome LockSearch::find_below(const std::string& dir, const Query& query) const {
  const auto location = io_.locate(dir);
  const auto locks = location ? location->kernel_locks() : nullptr;
  if (locks != nullptr && locks->has_substitute_below(location->within(), io_.expire_ms())) {
    return LockConflict{.lock_path = dir, .is_running = true};
  }
  auto below = lock_files_below(dir);
  // Ignore a failed listing of a symbolic link. A link that loops or leaves the mount has no lock files below it.
  if (!below && is_link(dir)) return std::nullopt;
  RAGFS_RETURN_IF_ERROR(below);
  std::erase_if(*below, [own = directory_lock_path(dir)](const Candidate& candidate) { return candidate.file == own; });
  return check_all(*below, query);
}

bool LockSearch::remove_if_stale(const std::string& file) const {
  const Candidate candidate{file};
  return is_free(check_batch({&candidate, 1}, Query()));
}

}  // namespace ragfs
