#include "openviking/snapshots/git_snapshots.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>

#include "openviking/snapshots/snapshot_filter.h"
#include "ragfs/clock.h"

namespace ragfs::openviking {
namespace {

constexpr size_t kShortOidDigits = 12;

bool is_at_or_below(std::string_view path, std::string_view top) {
  return path.starts_with(top) && (path.size() == top.size() || path[top.size()] == '/');
}

std::string tree_path(const std::string& account, std::string_view path) {
  return fmt::format("/local/{}{}{}", account, path.empty() ? "" : "/", path);
}

std::unexpected<ClientError> vfs_error(const ClientError& error) {
  return fail_with("RuntimeError", "vfs: " + error.message);
}

std::vector<std::pair<std::string, std::string>> differences(const GitFiles& before, const GitFiles& after) {
  std::vector<std::pair<std::string, std::string>> out;
  for (const auto& [path, oid] : after) {
    const auto old = before.find(path);
    if (old == before.end()) out.emplace_back(path, "added");
    if (old != before.end() && old->second != oid) out.emplace_back(path, "modified");
  }
  for (const auto& [path, oid] : before) {
    if (!after.contains(path)) out.emplace_back(path, "deleted");
  }
  std::ranges::sort(out);
  return out;
}

GitAuthor with_current_time(GitAuthor author) {
  author.time_seconds = Clock::system().wall_ns() / kNsPerSec;
  return author;
}

ClientResult<void> check_git_paths(const std::vector<std::string>& paths) {
  for (const std::string& path : paths) {
    if (auto valid = check_git_path(path, "invalid path", "path"); !valid) return valid;
  }
  return {};
}

// Returns the files below `directory` in `commit`. The result is empty if either does not exist.
ClientResult<GitFiles> files_of(const GitStore& store, const std::optional<GitCommit>& commit,
                                const std::string& directory) {
  if (!commit) return GitFiles();
  auto files = store.files(commit->tree, directory);
  if (!files) return std::unexpected(std::move(files.error()));
  return std::move(*files).value_or(GitFiles());
}

}  // namespace

ClientResult<std::set<std::string>> GitSnapshots::list_files(const Context& ctx,
                                                             const std::vector<std::string>& paths) {
  std::set<std::string> files;
  for (const std::string& path : paths) {
    const std::string top = tree_path(ctx.account, path);
    const auto info = client_.reader().stat(ctx, top);
    if (!info && (path.empty() || info.error().type != "AGFSNotFoundError")) return vfs_error(info.error());
    if (!info || !info->is_dir()) {
      files.insert(path);
      continue;
    }
    TreeQuery query;
    query.options.show_hidden = true;
    const auto entries = client_.reader().tree(ctx, top, query);
    if (!entries) return vfs_error(entries.error());
    for (const TreeEntry& entry : *entries) {
      if (!entry.info.is_dir()) files.insert(path.empty() ? entry.rel_path : path + "/" + entry.rel_path);
    }
  }
  return files;
}

ClientResult<uint64_t> GitSnapshots::collect(GitStore& store, const CommitRequest& request, const GitFiles& known,
                                             GitFiles& out) {
  Context ctx;
  ctx.account = request.account;
  const auto rules = client_.reader().read(ctx, tree_path(request.account, SnapshotFilter::kIgnoreFile), 0, 0);
  if (!rules && rules.error().type != "AGFSNotFoundError") return vfs_error(rules.error());
  const auto filter = SnapshotFilter::parse(rules ? rules->view() : "");
  if (!filter) return std::unexpected(filter.error());
  const auto files = list_files(ctx, request.paths.value_or(std::vector<std::string>{""}));
  if (!files) return std::unexpected(files.error());

  uint64_t ignored = 0;
  for (const std::string& file : *files) {
    if (SnapshotFilter::is_built_in_exclusion(file)) continue;
    if (filter->is_ignored(file)) {
      ++ignored;
      continue;
    }
    const auto bytes = client_.reader().read(ctx, tree_path(request.account, file), 0, 0);
    if (!bytes && bytes.error().type == "AGFSNotFoundError") continue;
    if (!bytes) return vfs_error(bytes.error());
    auto oid = GitStore::hash(bytes->view());
    const auto old = known.find(file);
    if (oid && (old == known.end() || old->second != *oid)) oid = store.write_file(bytes->view());
    if (!oid) return std::unexpected(std::move(oid.error()));
    out[file] = std::move(*oid);
  }
  return ignored;
}

ClientResult<CommitResult> GitSnapshots::commit(CommitRequest request) {
  const std::vector<std::string> paths = request.paths.value_or(std::vector<std::string>());
  if (auto valid = check_git_paths(paths); !valid) return std::unexpected(valid.error());
  const auto opened = store(request.account);
  if (!opened) return std::unexpected(opened.error());
  GitStore& store = **opened;
  const auto head = store.branch(request.branch);
  if (!head) return std::unexpected(head.error());
  std::optional<GitCommit> parent;
  if (*head) {
    auto commit = store.commit(**head);
    if (!commit) return std::unexpected(std::move(commit.error()));
    parent = std::move(*commit);
  }
  const auto before = files_of(store, parent, "");
  if (!before) return std::unexpected(before.error());
  GitFiles after;
  if (request.paths) {
    after = *before;
    for (const std::string& path : paths) {
      std::erase_if(after, [&](const auto& file) { return is_at_or_below(file.first, path); });
    }
  }
  const auto ignored = collect(store, request, *before, after);
  if (!ignored) return std::unexpected(ignored.error());
  CommitResult result;
  result.ignored = *ignored;
  result.changed = differences(*before, after).size();
  result.oid = head->value_or(Oid(40, '0'));
  if (result.changed == 0) return result;
  auto created =
      store.advance(request.branch, *head, after, with_current_time(std::move(request.author)), request.message);
  if (!created) return std::unexpected(std::move(created.error()));
  result.created = true;
  result.oid = std::move(*created);
  return result;
}

void GitSnapshots::write_back(const Context& ctx, const std::string& account, GitStore& store, RestoreResult& result) {
  using Files = std::vector<std::pair<std::string, Oid>>;
  // Returns the files that could not be written.
  const auto write = [&](Files files) {
    Files failed;
    result.failed_writes.clear();
    for (auto& file : files) {
      const auto content = store.read_file(file.second, std::nullopt);
      const std::string path = tree_path(account, file.first);
      auto status = content ? client_.writer().write(ctx, path, *content)
                            : ClientResult<uint64_t>(std::unexpected(content.error()));
      if (!status) result.failed_writes.emplace_back(file.first, "vfs: " + status.error().message);
      (status ? result.written : failed).push_back(std::move(file));
    }
    return failed;
  };
  Files failed = write(std::exchange(result.written, {}));
  const auto is_dir = [&](const std::string& path) {
    const auto info = client_.reader().stat(ctx, path);
    return info && info->is_dir();
  };
  std::vector<std::string> deleted;
  for (std::string& file : result.deleted) {
    const auto status = client_.writer().remove(ctx, tree_path(account, file), false);
    if (!status && status.error().type != "AGFSNotFoundError" && status.error().type != "AGFSNotADirectoryError") {
      result.failed_deletes.emplace_back(file, "vfs: " + status.error().message);
      continue;
    }
    // Also remove ancestors that are now empty, unless a restored file has replaced one.
    for (size_t slash = file.rfind('/'); slash != std::string::npos; slash = file.rfind('/', slash - 1)) {
      const std::string parent = tree_path(account, file.substr(0, slash));
      if (!is_dir(parent) || !client_.writer().remove(ctx, parent, /*recursive=*/false) || slash == 0) break;
    }
    deleted.push_back(std::move(file));
  }
  result.deleted = std::move(deleted);
  // Retry the failed writes. A file or directory that blocked them may have been deleted above.
  (void)write(std::move(failed));
  std::ranges::sort(result.written);
}

ClientResult<void> GitSnapshots::check_unlocked(const Context& ctx, const std::string& account,
                                                const RestoreResult& result) {
  if (!ctx.lease_ref.empty() || ctx.disable_auto_pathlock) return {};
  std::vector<std::string> files = result.deleted;
  for (const auto& [file, oid] : result.written) files.push_back(file);
  for (const std::string& file : files) {
    const std::string path = tree_path(account, file);
    // If the check fails, the write reports the error.
    if (!client_.locks().leases().is_locked(path).value_or(false)) continue;
    return fail_with("LockAcquisitionError", fmt::format("{} is locked; nothing was restored. Try again later", path));
  }
  return {};
}

ClientResult<RestoreResult> GitSnapshots::plan(const GitStore& store, const GitCommit& parent, const GitCommit& source,
                                               const std::string& directory) {
  const auto source_files = store.files(source.tree, directory);
  if (!source_files) return std::unexpected(source_files.error());
  if (!*source_files) {
    return fail_with("AGFSNotFoundError",
                     fmt::format("project_dir \"{}\" not found as a subtree in commit {}", directory, source.oid));
  }
  const auto head_files = files_of(store, parent, directory);
  if (!head_files) return std::unexpected(head_files.error());
  RestoreResult result{.head = parent.oid, .source = source.oid};
  for (const auto& [path, oid] : **source_files) {
    const auto old = head_files->find(path);
    if (old != head_files->end() && old->second == oid) {
      result.unchanged.push_back(path);
    } else {
      result.written.emplace_back(path, oid);
    }
  }
  for (const auto& [path, oid] : *head_files) {
    if (!(*source_files)->contains(path)) result.deleted.push_back(path);
  }
  return result;
}

ClientResult<RestoreResult> GitSnapshots::restore(const Context& ctx, const RestoreRequest& request) {
  const std::string directory = request.directory.value_or("");
  if (request.directory) {
    if (auto valid = check_git_path(directory, "invalid project_dir", "project_dir"); !valid) {
      return std::unexpected(valid.error());
    }
  }
  const auto opened = store(request.account);
  if (!opened) return std::unexpected(opened.error());
  GitStore& store = **opened;
  const auto source = store.resolve(request.source);
  if (!source) return std::unexpected(source.error());
  const auto parent = store.head(request.branch);
  if (!parent) return std::unexpected(parent.error());
  auto planned = plan(store, *parent, *source, directory);
  if (!planned || request.dry_run || (planned->written.empty() && planned->deleted.empty())) return planned;
  RestoreResult result = std::move(*planned);

  auto files = files_of(store, *parent, "");
  if (!files) return std::unexpected(std::move(files.error()));
  const std::string prefix = directory.empty() ? "" : directory + "/";
  for (auto& [path, oid] : result.written) {
    path.insert(0, prefix);
    (*files)[path] = oid;
  }
  for (std::string& path : result.deleted) {
    path.insert(0, prefix);
    files->erase(path);
  }
  if (auto unlocked = check_unlocked(ctx, request.account, result); !unlocked)
    return std::unexpected(std::move(unlocked.error()));
  const std::string message = request.message.value_or(fmt::format(
      "restore {} from {}", directory.empty() ? "full tree" : directory, source->oid.substr(0, kShortOidDigits)));
  auto created = store.advance(request.branch, parent->oid, *files, with_current_time(request.author), message);
  if (!created) return std::unexpected(std::move(created.error()));
  result.created = std::move(*created);
  Context write_ctx = ctx;
  write_ctx.account = request.account;
  write_back(write_ctx, request.account, store, result);
  return result;
}

ClientResult<std::vector<GitCommit>> GitSnapshots::log(const std::string& account, const std::string& branch,
                                                       uint64_t limit, const std::vector<std::string>& paths) const {
  if (auto valid = check_git_paths(paths); !valid) return std::unexpected(valid.error());
  const auto opened = store(account);
  if (!opened) return std::unexpected(opened.error());
  const GitStore& store = **opened;
  const auto head = store.head(branch);
  if (!head) return std::unexpected(head.error());
  // Returns the object ID that a commit has at each of the paths.
  const auto entries = [&](const std::optional<GitCommit>& commit) -> ClientResult<std::vector<Oid>> {
    std::vector<Oid> oids;
    for (const std::string& path : paths) {
      const auto entry = commit ? store.find(commit->tree, path) : std::optional<GitStore::Entry>();
      if (!entry) return std::unexpected(entry.error());
      oids.push_back(*entry ? (*entry)->oid : Oid());
    }
    return oids;
  };
  std::vector<GitCommit> out;
  for (std::optional<Oid> next = head->oid; next && out.size() < limit;) {
    auto commit = store.commit(*next);
    if (!commit) return std::unexpected(std::move(commit.error()));
    std::optional<GitCommit> parent;
    next.reset();
    if (!commit->parents.empty()) next = commit->parents.front();
    bool is_relevant = paths.empty();
    if (!is_relevant) {
      if (next) {
        auto before = store.commit(*next);
        if (!before) return std::unexpected(std::move(before.error()));
        parent = std::move(*before);
      }
      const auto current = entries(*commit);
      const auto old = entries(parent);
      if (!current || !old) return std::unexpected(current ? old.error() : current.error());
      is_relevant = *current != *old;
    }
    if (is_relevant) out.push_back(std::move(*commit));
  }
  return out;
}

ClientResult<std::vector<std::pair<std::string, std::string>>> GitSnapshots::diff(
    const std::string& account, const std::optional<std::string>& base, const std::string& head,
    const std::vector<std::string>& directories) const {
  if (auto valid = check_git_paths(directories); !valid) return std::unexpected(valid.error());
  const auto opened = store(account);
  if (!opened) return std::unexpected(opened.error());
  const GitStore& store = **opened;
  std::optional<GitCommit> before;
  if (base) {
    auto commit = store.resolve(*base);
    if (!commit) return std::unexpected(std::move(commit.error()));
    before = std::move(*commit);
  }
  const auto after = store.resolve(head);
  if (!after) return std::unexpected(after.error());
  std::vector<std::pair<std::string, std::string>> out;
  std::set<std::string> seen;  // the directories may be nested
  for (const std::string& directory : directories) {
    const auto old = files_of(store, before, directory);
    const auto current = files_of(store, *after, directory);
    if (!old || !current) return std::unexpected(old ? current.error() : old.error());
    for (auto& [path, change] : differences(*old, *current)) {
      path.insert(0, directory + "/");
      if (seen.insert(path).second) out.emplace_back(std::move(path), std::move(change));
    }
  }
  return out;
}

}  // namespace ragfs::openviking
