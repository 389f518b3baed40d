#include "openviking/snapshots/git_snapshots.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <set>
#include <utility>

#include "openviking/snapshots/git_names.h"
#include "openviking/snapshots/snapshot_filter.h"
#include "openviking/snapshots/snapshot_index.h"
#include "ragfs/base/features.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/parallel_loop.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clock.h"
#include "ragfs/fs/utf8.h"

namespace ragfs::openviking {
namespace {

constexpr size_t kShortOidDigits = 12;
constexpr size_t kMaxReadBatchFiles = 64;
constexpr uint64_t kMaxReadBatchBytes = 16 << 20;
constexpr size_t kParallelReads = 32;
constexpr size_t kMinIndexedFiles = 8;  // fewer files are read as fast as the index
// Upstream's limits for a log with paths.
constexpr size_t kMaxLogPaths = 32;
constexpr size_t kMaxLogPathDepth = 64;
constexpr size_t kMaxLogScannedCommits = 1'000;

bool is_absent(const ClientError& error) {
  return error.type == "AGFSNotFoundError" || error.type == "AGFSNotADirectoryError";
}

std::unexpected<ClientError> vfs_error(const ClientError& error) {
  return std::unexpected(ClientError{"RuntimeError", "vfs: " + error.message, error.cause});
}

// The metadata is set only `with_versions`, because read_many() returns none.
std::vector<ClientResult<FileContent>> read_contents(ClientReader& reader, const Context& ctx,
                                                     const std::vector<std::string>& paths, bool with_versions) {
  std::vector<ClientResult<FileContent>> contents(paths.size());
  if (with_versions) {
    parallel_for("ragfs-read", paths.size(), kParallelReads,
                 [&](size_t i) { contents[i] = reader.read_file(ctx, paths[i]); });
    return contents;
  }
  std::ranges::transform(reader.read_many(ctx, paths), contents.begin(), [](const ClientResult<Bytes>& data) {
    return data ? ClientResult<FileContent>(FileContent{*data, {}}) : std::unexpected(data.error());
  });
  return contents;
}

GitChanges changes_between(const GitFiles& before, const GitFiles& after) {
  GitChanges changes;
  for (const auto& [path, oid] : after) {
    const auto old = before.find(path);
    if (old == before.end() || old->second != oid) changes[path] = oid;
  }
  for (const auto& [path, oid] : before) {
    if (!after.contains(path)) changes[path] = std::nullopt;
  }
  return changes;
}

GitAuthor with_current_time(GitAuthor author) {
  author.time_seconds = Clock::system().wall_ns() / kNsPerSec;
  return author;
}

ClientResult<void> check_git_paths(const std::vector<std::string>& paths) {
  for (const std::string& path : paths) {
    RAGFS_RETURN_IF_ERROR(check_git_path(path));
  }
  return {};
}

ClientResult<void> check_log_limits(const std::set<std::string>& paths) {
  if (paths.size() > kMaxLogPaths) {
    return fail_with("AGFSInvalidOperationError",
                     fmt::format("too many log filter paths: {} exceeds limit {}", paths.size(), kMaxLogPaths));
  }
  for (const std::string& path : paths) {
    const size_t depth = static_cast<size_t>(std::ranges::count(path, '/')) + 1;
    if (depth <= kMaxLogPathDepth) continue;
    return fail_with("AGFSInvalidOperationError", fmt::format("log filter path {:?} has depth {}, exceeds limit {}",
                                                              lossy_utf8(path), depth, kMaxLogPathDepth));
  }
  return {};
}

ClientResult<std::optional<GitEntry>> entry_in(GitStore& store, const std::optional<GitCommit>& commit,
                                               const std::string& path) {
  if (!commit) return std::nullopt;
  return store.find(commit->tree, path);
}

// Returns the files below `directory`, relative to it. The result is empty if there is no such commit or directory.
ClientResult<GitFiles> files_below(GitStore& store, const std::optional<GitCommit>& commit,
                                   const std::string& directory) {
  RAGFS_ASSIGN_OR_RETURN(const auto entry, entry_in(store, commit, directory));
  if (!entry || !entry->is_dir()) return GitFiles();
  return store.files(entry->oid);
}

// Returns the files at and below `paths`, relative to the account.
ClientResult<GitFiles> files_at(GitStore& store, const std::optional<GitCommit>& commit,
                                const std::vector<std::string>& paths) {
  GitFiles files;
  for (const std::string& path : paths) {
    RAGFS_ASSIGN_OR_RETURN(const auto entry, entry_in(store, commit, path));
    if (!entry) continue;
    if (!entry->is_dir()) {
      files[path] = entry->oid;
      continue;
    }
    RAGFS_ASSIGN_OR_RETURN(auto below, store.files(entry->oid, path.empty() ? "" : path + "/"));
    files.merge(below);
  }
  return files;
}

ClientResult<bool> changes_any(GitStore& store, const GitCommit& commit, const std::optional<GitCommit>& parent,
                               const std::set<std::string>& paths) {
  for (const std::string& path : paths) {
    RAGFS_ASSIGN_OR_RETURN(const auto current, store.find(commit.tree, path));
    RAGFS_ASSIGN_OR_RETURN(const auto old, entry_in(store, parent, path));
    if (current.value_or(GitEntry()).oid != old.value_or(GitEntry()).oid) return true;
  }
  return false;
}

}  // namespace

ClientResult<GitSnapshots> GitSnapshots::open(Client& client, const Context& ctx) {
  RAGFS_RETURN_IF_ERROR(check_git_account(ctx.account));
  Context uncached = ctx;  // the cache may not show a recent change by another program
  uncached.bypass.cache = true;
  const GitOptions& options = client.options().git;
  if constexpr (feature::kS3.built) {
    if (options.s3) {
      const std::string& prefix = options.s3->prefix;
      const std::string key_prefix = fmt::format("{}{}{}/", prefix, prefix.empty() ? "" : "/", ctx.account);
      RAGFS_ASSIGN_OR_RETURN(const std::shared_ptr<Backend> backend, client.git_s3fs());
      GitObjectCache* const cache = client.options().cache_enabled ? &client.git_objects() : nullptr;
      return GitSnapshots(client, uncached, GitStore(s3_git_storage(ctx, *backend, key_prefix), cache, ctx.account));
    }
  }
  const Durability durability = parse_durability(client.options().config.python.durability).value_or(Durability::sync);
  auto storage =
      local_git_storage(fmt::format("{}/{}", options.base_dir, ctx.account), PosixFiles::system(), durability);
  return GitSnapshots(client, uncached, GitStore(std::move(storage)));
}

std::string GitSnapshots::client_path(std::string_view path) const {
  std::string full = fmt::format("/local/{}{}{}", ctx_.account, path.empty() ? "" : "/", path);
  // The client trims white space from a path, so it would access "a" instead of the file "a ". A final '/' protects
  // the white space, because the client removes the '/' only after trimming.
  if (trim_path(full).size() != full.size()) full += '/';
  return full;
}

ClientResult<std::map<std::string, FileInfo>> GitSnapshots::list_files(const std::vector<std::string>& paths) {
  std::map<std::string, FileInfo> files;
  for (const std::string& path : paths) {
    const auto info = client_.reader().stat(ctx_, client_path(path));
    // A named path may be missing, which commits its deletion. The account's directory must exist.
    const bool was_deleted = !info && !path.empty() && is_absent(info.error());
    if (!info && !was_deleted) return vfs_error(info.error());
    if (info && info->is_dir()) {
      RAGFS_RETURN_IF_ERROR(list_directory(path, files));
    } else {
      files[path] = info.value_or(FileInfo());
    }
  }
  return files;
}

ClientResult<void> GitSnapshots::list_directory(const std::string& path, std::map<std::string, FileInfo>& files) {
  TreeQuery query;  // without on_unreadable: the files of a skipped directory would be recorded as deleted
  query.options.show_hidden = true;
  const auto entries = client_.reader().tree(ctx_, client_path(path), query);
  if (!entries) return vfs_error(entries.error());
  for (const TreeEntry& entry : *entries) {
    if (entry.info.is_dir()) continue;
    const std::string file = path.empty() ? entry.rel_path : path + "/" + entry.rel_path;
    // A link to a directory is not followed. If stat() fails, the read reports the error.
    if (entry.info.kind == FileKind::other && is_directory(file)) continue;
    files[file] = entry.info;
  }
  return {};
}

bool GitSnapshots::is_directory(std::string_view path) {
  const auto info = client_.reader().stat(ctx_, client_path(path));
  return info && info->is_dir();
}

// The state of one collect().
struct GitSnapshots::Collection {
  const SnapshotFilter& filter;
  const std::map<std::string, FileInfo>& files;
  const GitFiles& known;
  GitFiles& out;
  std::map<std::string, FileInfo>::const_iterator next = files.begin();
  std::optional<SnapshotIndex> index = std::nullopt;
  uint64_t ignored = 0;

  // Advances `next`, and returns the files on the way that have to be read.
  std::vector<std::string> take_batch() {
    std::vector<std::string> batch;
    uint64_t batch_bytes = 0;
    for (; next != files.end() && batch.size() < kMaxReadBatchFiles && batch_bytes < kMaxReadBatchBytes; ++next) {
      const auto& [file, info] = *next;
      if (SnapshotFilter::is_built_in_exclusion(file)) continue;
      if (filter.is_ignored(file)) {
        ++ignored;
        continue;
      }
      if (add_if_unchanged(file, info)) continue;
      batch.push_back(file);
      batch_bytes += info.size;
    }
    return batch;
  }

  // Saves the read if the index shows that the listed version has the committed content.
  bool add_if_unchanged(const std::string& file, const FileInfo& info) {
    const auto old = known.find(file);
    if (!index || old == known.end()) return false;
    if (!index->has_blob(file, info.version_hash, old->second)) return false;
    out.insert(*old);
    return true;
  }
};

ClientResult<uint64_t> GitSnapshots::collect(const std::vector<std::string>& paths, const GitFiles& known,
                                             GitFiles& out) {
  const auto rules = client_.reader().read(ctx_, client_path(SnapshotFilter::kIgnoreFile), 0, 0);
  if (!rules && !is_absent(rules.error())) return vfs_error(rules.error());
  RAGFS_ASSIGN_OR_RETURN(const auto filter, SnapshotFilter::parse(rules ? rules->view() : ""));
  RAGFS_ASSIGN_OR_RETURN(const auto files, list_files(paths));

  Collection collection{.filter = filter, .files = files, .known = known, .out = out};
  // Only an ETag identifies the content. A local file can change without a new timestamp.
  if (files.size() >= kMinIndexedFiles && client_.reader().has_content_versions(client_path(""))) {
    collection.index.emplace(store_.storage());
  }
  while (collection.next != files.end()) {
    if (is_interrupted()) return fail_with("RuntimeError", "the commit was interrupted");
    RAGFS_RETURN_IF_ERROR(collect_batch(collection));
  }
  if (collection.index) collection.index->save(/*saw_all_files=*/paths.front().empty());
  return collection.ignored;
}

ClientResult<void> GitSnapshots::collect_batch(Collection& collection) {
  std::optional<SnapshotIndex>& index = collection.index;
  const std::vector<std::string> files = collection.take_batch();
  std::vector<std::string> paths;
  for (const std::string& file : files) paths.push_back(client_path(file));
  const auto contents = read_contents(client_.reader(), ctx_, paths, /*with_versions=*/index.has_value());
  for (size_t i = 0; i < files.size(); ++i) {
    if (!contents[i] && is_absent(contents[i].error())) continue;
    if (!contents[i]) return vfs_error(contents[i].error());
    RAGFS_ASSIGN_OR_RETURN(const auto oid, hash_object("blob", contents[i]->data.view()));
    collection.out[files[i]] = oid;
    if (index && client_.reader().has_content_versions(paths[i])) {  // another backend may be mounted inside
      index->add(files[i], contents[i]->meta.version, oid);
    }
    const auto old = collection.known.find(files[i]);
    if (old != collection.known.end() && old->second == oid) continue;  // already stored
    RAGFS_RETURN_IF_ERROR(store_.add_file(oid, contents[i]->data.view()));
  }
  return {};
}

ClientResult<CommitResult> GitSnapshots::commit(CommitRequest request) {
  if (request.paths) {
    RAGFS_RETURN_IF_ERROR(check_git_paths(*request.paths));
  }
  const std::vector<std::string> paths = request.paths.value_or(std::vector<std::string>{""});
  RAGFS_ASSIGN_OR_RETURN(const auto parent, store_.branch(request.branch));
  RAGFS_ASSIGN_OR_RETURN(const auto before, files_at(store_, parent, paths));
  GitFiles after;
  RAGFS_ASSIGN_OR_RETURN(const auto ignored, collect(paths, before, after));
  const GitChanges changes = changes_between(before, after);
  CommitResult result{
      .oid = parent ? parent->oid : Oid(kOidDigits, '0'), .changed = changes.size(), .ignored = ignored};
  if (changes.empty()) return result;
  RAGFS_ASSIGN_OR_RETURN(auto created, store_.advance(request.branch, parent, changes,
                                                      with_current_time(std::move(request.author)), request.message));
  result.created = true;
  result.oid = std::move(created);
  return result;
}

// Runs the writes and deletions of a restore. If a step fails after kStallMs, the remaining steps fail without being
// tried. Otherwise an unresponsive server would cost one timeout per file.
class GitSnapshots::StallDetector {
 public:
  // Returns the error message, or nothing if `step` succeeded.
  template <typename Step>
  std::optional<std::string> run(const Step& step) {
    constexpr int64_t kStallMs = 10'000;
    if (std::optional<std::string> earlier = stall()) return "not attempted after an earlier failure: " + *earlier;
    const Deadline slow = Deadline::in_ms(kStallMs);
    const ClientResult<void> status = step();
    if (status) return std::nullopt;
    const MutexLock lock(mutex_);
    if (slow.expired()) stall_ = status.error().message;
    return status.error().message;
  }

  std::optional<std::string> stall() {
    const MutexLock lock(mutex_);
    return stall_;
  }

 private:
  Mutex mutex_;
  std::optional<std::string> stall_ RAGFS_GUARDED_BY(mutex_);
};

void GitSnapshots::run_steps(size_t count, const std::function<void(size_t)>& step) {
  const Result<Mount> mount = client_.instance().table().mount_of(Path::parse(client_path("")).value_or(Path()));
  const bool waits = mount && mount->file_system->traits().costs.at_least(CallCost::high_latency);
  parallel_for("ragfs-git-io", count, waits ? mount->file_system->traits().costs.bulk_calls : 1, step);
}

std::vector<std::optional<std::string>> GitSnapshots::restore_batch(std::span<const FileList::value_type> files,
                                                                    StallDetector& steps, uint64_t& bytes) {
  std::vector<Oid> oids;
  for (const auto& [file, oid] : files) oids.push_back(oid);
  std::vector<GitObject> blobs;
  std::vector<std::optional<std::string>> errors(files.size());
  if (files.size() == 1) {
    errors.front() = steps.run([&]() -> ClientResult<void> {
      RAGFS_ASSIGN_OR_RETURN(blobs, store_.storage().read_objects(oids, UINT64_MAX));
      return {};
    });
    if (errors.front()) return errors;
  } else if (!steps.stall()) {
    blobs = store_.storage().read_objects(oids, kMaxReadBatchBytes / kParallelReads).value_or(std::vector<GitObject>());
  }
  if (blobs.empty()) {  // one of them is large, or missing
    for (size_t i = 0; i < files.size(); ++i) errors[i] = restore_batch(files.subspan(i, 1), steps, bytes).front();
    return errors;
  }
  for (const GitObject& blob : blobs) bytes += blob.data.size();
  run_steps(files.size(), [&](size_t i) {
    errors[i] = steps.run([&]() -> ClientResult<void> {
      const auto written = client_.writer().write(ctx_, client_path(files[i].first), blobs[i].data);
      if (!written) return vfs_error(written.error());
      return {};
    });
  });
  return errors;
}

ClientResult<void> GitSnapshots::delete_file(const std::string& file) {
  const auto removed = client_.writer().remove(ctx_, client_path(file), /*recursive=*/false);
  if (!removed && !is_absent(removed.error())) return vfs_error(removed.error());
  return {};
}

void GitSnapshots::remove_empty_ancestors(const std::vector<std::string>& deleted) {
  std::map<ptrdiff_t, std::set<std::string>, std::greater<>> by_depth;
  const auto add_parent = [&](const std::string& path) {
    if (path.contains('/')) by_depth[std::ranges::count(path, '/')].insert(path.substr(0, path.rfind('/')));
  };
  std::ranges::for_each(deleted, add_parent);
  while (!by_depth.empty()) {
    const std::set<std::string> level = std::move(by_depth.extract(by_depth.begin()).mapped());
    std::vector<std::string> removed(level.begin(), level.end());
    run_steps(removed.size(), [&](size_t i) {
      // A restored file may have replaced it.
      if (!is_directory(removed[i]) || !client_.writer().remove(ctx_, client_path(removed[i]), /*recursive=*/false)) {
        removed[i].clear();
      }
    });
    std::ranges::for_each(removed, add_parent);
  }
}

// The size of a blob is known only after it was read, so the batches grow while their blobs are small.
GitSnapshots::FileList GitSnapshots::restore_files(FileList files, StallDetector& steps, RestoreResult& result) {
  FileList failed;
  result.failed_writes.clear();
  for (size_t first = 0, count = 1; first < files.size();) {
    const std::span batch = std::span(files).subspan(first, std::min(count, files.size() - first));
    uint64_t bytes = 0;
    const std::vector<std::optional<std::string>> errors = restore_batch(batch, steps, bytes);
    for (size_t i = 0; i < batch.size(); ++i) {
      if (errors[i]) result.failed_writes.emplace_back(batch[i].first, *errors[i]);
      (errors[i] ? failed : result.written).push_back(std::move(batch[i]));
    }
    first += batch.size();
    count = bytes > kMaxReadBatchBytes ? 1 : std::min(2 * count, kParallelReads);
  }
  return failed;
}

void GitSnapshots::delete_files(std::vector<std::string> files, StallDetector& steps, RestoreResult& result) {
  std::vector<std::optional<std::string>> errors(files.size());
  run_steps(files.size(), [&](size_t i) { errors[i] = steps.run([&] { return delete_file(files[i]); }); });
  for (size_t i = 0; i < files.size(); ++i) {
    if (errors[i]) {
      result.failed_deletes.emplace_back(files[i], *errors[i]);
    } else {
      result.deleted.push_back(std::move(files[i]));
    }
  }
  remove_empty_ancestors(result.deleted);
}

void GitSnapshots::write_back(RestoreResult& result) {
  // The branch has moved, so repeating the restore would not finish it. An interrupt has to wait.
  const UninterruptibleScope uninterruptible;
  StallDetector steps;
  FileList failed = restore_files(std::exchange(result.written, {}), steps, result);
  delete_files(std::exchange(result.deleted, {}), steps, result);
  // Retry the failed writes. A file or directory that blocked them may have been deleted above.
  (void)restore_files(std::move(failed), steps, result);
  std::ranges::sort(result.written);
}

ClientResult<void> GitSnapshots::check_unlocked(const GitChanges& changes) {
  if (!ctx_.lease_ref.empty() || ctx_.bypass.auto_pathlock) return {};
  std::vector<Path> paths;
  for (const auto& [file, oid] : changes) {
    if (Result<Path> path = Path::parse(client_path(file))) paths.push_back(*std::move(path));
  }
  std::atomic<const Path*> locked = nullptr;
  run_steps(paths.size(), [&](size_t i) {
    // If the check fails, the write reports the error.
    if (locked == nullptr && client_.locks().manager().is_locked(paths[i].text()).value_or(false)) locked = &paths[i];
  });
  if (locked == nullptr) return {};
  return fail_with("LockAcquisitionError",
                   fmt::format("{} is locked; nothing was restored. Try again later", locked.load()->text()));
}

ClientResult<RestoreResult> GitSnapshots::plan(const GitCommit& parent, const GitCommit& source,
                                               const std::string& directory) {
  RAGFS_ASSIGN_OR_RETURN(const auto entry, store_.find(source.tree, directory));
  if (!entry || !entry->is_dir()) {
    return fail_with("AGFSNotFoundError",
                     fmt::format("project_dir \"{}\" not found as a subtree in commit {}", directory, source.oid));
  }
  RAGFS_ASSIGN_OR_RETURN(const auto source_files, store_.files(entry->oid));
  RAGFS_ASSIGN_OR_RETURN(const auto head_files, files_below(store_, parent, directory));
  RestoreResult result{.head = parent.oid, .source = source.oid};
  const GitChanges changes = changes_between(head_files, source_files);
  for (const auto& [path, oid] : changes) {
    if (oid) {
      result.written.emplace_back(path, *oid);
    } else {
      result.deleted.push_back(path);
    }
  }
  for (const auto& [path, oid] : source_files) {
    if (!changes.contains(path)) result.unchanged.push_back(path);
  }
  return result;
}

ClientResult<RestoreResult> GitSnapshots::restore(const RestoreRequest& request) {
  const std::string directory = request.directory.value_or("");
  if (request.directory) {
    RAGFS_RETURN_IF_ERROR(check_git_path(directory, "project_dir"));
  }
  RAGFS_ASSIGN_OR_RETURN(const auto source, store_.resolve(request.source));
  RAGFS_ASSIGN_OR_RETURN(const auto parent, store_.head(request.branch));
  auto planned = plan(parent, source, directory);
  if (!planned || request.dry_run || (planned->written.empty() && planned->deleted.empty())) return planned;
  RestoreResult result = std::move(*planned);

  const std::string prefix = directory.empty() ? "" : directory + "/";
  GitChanges changes;
  for (auto& [path, oid] : result.written) {
    path.insert(0, prefix);
    changes[path] = oid;
  }
  for (std::string& path : result.deleted) {
    path.insert(0, prefix);
    changes[path] = std::nullopt;
  }
  const Path root = Path::parse(client_path(directory)).value_or(Path());
  if (Result<void> may_write = client_.instance().acquire_writer_locks(root, ctx_.deadline); !may_write) {
    return std::unexpected(to_lock_error(may_write.error()));
  }
  RAGFS_RETURN_IF_ERROR(check_unlocked(changes));
  const std::string message = request.message.value_or(fmt::format(
      "restore {} from {}", directory.empty() ? "full tree" : directory, source.oid.substr(0, kShortOidDigits)));
  RAGFS_ASSIGN_OR_RETURN(auto created,
                         store_.advance(request.branch, parent, changes, with_current_time(request.author), message));
  result.created = std::move(created);
  write_back(result);
  return result;
}

ClientResult<SnapshotFile> GitSnapshots::show_file(const std::string& reference, const std::string& path,
                                                   uint64_t max_bytes) {
  RAGFS_RETURN_IF_ERROR(check_git_path(path));
  RAGFS_ASSIGN_OR_RETURN(const auto commit, store_.resolve(reference));
  RAGFS_ASSIGN_OR_RETURN(const auto entry, store_.find(commit.tree, path));
  if (!entry) return fail_with("AGFSPathNotFoundError", "path not found in tree: " + path);
  if (entry->is_dir()) return fail_with("AGFSInvalidOperationError", "path is a directory, not a file: " + path);
  RAGFS_ASSIGN_OR_RETURN(auto blob, store_.read_file(entry->oid, max_bytes));
  return SnapshotFile{entry->oid, std::move(blob)};
}

ClientResult<std::vector<GitCommit>> GitSnapshots::log(const std::string& reference, uint64_t limit,
                                                       const std::vector<std::string>& paths) {
  RAGFS_RETURN_IF_ERROR(check_git_paths(paths));
  const std::set<std::string> filter(paths.begin(), paths.end());
  RAGFS_RETURN_IF_ERROR(check_log_limits(filter));
  std::vector<GitCommit> out;
  if (limit == 0) return out;
  auto commit = store_.resolve(reference);
  RAGFS_RETURN_IF_ERROR(commit);
  for (size_t scanned = 1;; ++scanned) {
    std::optional<GitCommit> parent;
    const bool needs_parent = !filter.empty() || out.size() + 1 < limit;
    if (needs_parent && !commit->parents.empty()) {
      RAGFS_ASSIGN_OR_RETURN(auto found, store_.commit(commit->parents.front()));
      parent = std::move(found);
    }
    RAGFS_ASSIGN_OR_RETURN(const auto matches,
                           filter.empty() ? ClientResult<bool>(true) : changes_any(store_, *commit, parent, filter));
    if (matches) out.push_back(*std::move(commit));
    if (!parent || out.size() == limit) return out;
    if (!filter.empty() && scanned == kMaxLogScannedCommits) {
      return fail_with("AGFSInvalidOperationError",
                       fmt::format("snapshot log scan limit exceeded: scanned {0}/{0} commits, matched {1}/{2}",
                                   scanned, out.size(), limit));
    }
    commit = *std::move(parent);
  }
}

ClientResult<std::pair<GitCommit, GitCommit>> GitSnapshots::resolve_both(const std::string& first,
                                                                         const std::string& second) {
  RAGFS_ASSIGN_OR_RETURN(auto other, open(client_, ctx_));  // a GitStore serves only one thread
  std::array<ClientResult<GitCommit>, 2> commits;
  parallel_for("ragfs-git-io", 2, client_.options().git.s3 ? 2 : 1,
               [&](size_t i) { commits[i] = i == 0 ? store_.resolve(first) : other.store_.resolve(second); });
  RAGFS_RETURN_IF_ERROR(commits[0]);
  RAGFS_RETURN_IF_ERROR(commits[1]);
  return std::pair(*std::move(commits[0]), *std::move(commits[1]));
}

ClientResult<std::vector<std::pair<std::string, std::string>>> GitSnapshots::diff(
    const std::optional<std::string>& base, const std::string& head, const std::vector<std::string>& directories) {
  RAGFS_RETURN_IF_ERROR(check_git_paths(directories));
  std::optional<GitCommit> before;
  std::optional<GitCommit> after;
  if (base) {
    RAGFS_ASSIGN_OR_RETURN(auto both, resolve_both(*base, head));
    before = std::move(both.first);
    after = std::move(both.second);
  } else {
    RAGFS_ASSIGN_OR_RETURN(auto commit, store_.resolve(head));
    after = std::move(commit);
  }
  std::vector<std::pair<std::string, std::string>> out;
  std::set<std::string> seen;  // the directories may be nested
  for (const std::string& directory : directories) {
    RAGFS_ASSIGN_OR_RETURN(const auto old, files_below(store_, before, directory));
    RAGFS_ASSIGN_OR_RETURN(const auto current, files_below(store_, after, directory));
    for (const auto& [file, oid] : changes_between(old, current)) {
      const std::string path = directory + "/" + file;
      if (!seen.insert(path).second) continue;
      const char* change = "deleted";
      if (oid) change = old.contains(file) ? "modified" : "added";
      out.emplace_back(path, change);
    }
  }
  return out;
}

}  // namespace ragfs::openviking
