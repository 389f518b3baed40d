// Listings and searches go through MountTable, which hides internal names such as lock files and makes result paths
// absolute. read() and stat() need neither, so they call the resolved mount directly.
// apply_upstream_mode() replaces the permission bits of a local file with the fixed ones that upstream reports.
#include "openviking/client/client_reader.h"

#include <algorithm>
#include <deque>
#include <map>
#include <utility>

#include "ragfs/backends/local/local_root.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/search/glob_pattern.h"
#include "ragfs/fs/search/line_search.h"

namespace ragfs::openviking {
namespace {

std::strong_ordering compare(const FileInfo& a, const FileInfo& b, SortBy sort_by) {
  if (sort_by == SortBy::mtime && a.mtime_ns != b.mtime_ns) return a.mtime_ns <=> b.mtime_ns;
  return compare_listing_names(a.name, b.name);
}

// Directories sort first in both directions.
bool comes_before(const FileInfo& a, const FileInfo& b, SortBy sort_by, bool descending) {
  if (a.is_dir() != b.is_dir()) return a.is_dir();
  const auto order = compare(a, b, sort_by);
  return descending ? order > 0 : order < 0;
}

// Whether an entry of a listing may have to be changed or omitted.
template <typename Info>
bool is_special_entry(const Info& info) {
  return info.kind == FileKind::other || info.name == kCleanupMarkerName;
}

// Whether the nearest ancestor that `stat` finds is not a directory. `stat` returns an optional FileInfo.
bool is_below_file(PathView path, const auto& stat) {
  for (PathView ancestor = path.parent(); !ancestor.is_root(); ancestor = ancestor.parent()) {
    if (const auto info = stat(ancestor)) return !info->is_dir();
  }
  return false;
}

// Returns the options of a walk that appends the result of `query` to `entries`, and ends when that is complete.
// `adjust` receives each special entry, and returns whether to keep it.
TreeOptions collecting_options(const TreeQuery& query, std::vector<TreeEntry>& entries,
                               std::function<bool(TreeEntry&)> adjust) {
  TreeOptions options = query.options;
  // The limit applies after the filter and the offset. The walk only needs to know that it may end early.
  if (options.node_limit.value_or(0) > 0) options.node_limit = UINT64_MAX;
  if (query.sort_by != SortBy::none) {
    options.sibling_order = [&query](const FileInfo& a, const FileInfo& b) {
      return comes_before(a, b, query.sort_by, query.descending);
    };
  }
  options.on_entry = [&query, &entries, adjust = std::move(adjust), seen = uint64_t{0}](TreeEntry&& entry) mutable {
    if (is_special_entry(entry.info) && !adjust(entry)) return true;
    if (query.directories_only && !entry.info.is_dir()) return true;
    if (++seen > query.offset) entries.push_back(std::move(entry));
    return entries.size() != query.options.node_limit;
  };
  return options;
}

template <typename T>
void apply_offset_and_limit(std::vector<T>& entries, uint64_t offset, std::optional<uint64_t> limit) {
  entries.erase(entries.begin(),
                entries.begin() + static_cast<std::ptrdiff_t>(std::min<uint64_t>(offset, entries.size())));
  if (limit && *limit < entries.size()) entries.resize(*limit);
}

void apply_list_options(std::vector<FileInfo>& entries, const ListOptions& options, const ResolvedPath& location) {
  // MountTable::read_dir() has already sorted the entries by ascending name, with directories first.
  if (options.sort_by == SortBy::mtime || (options.sort_by == SortBy::name && options.descending)) {
    std::ranges::stable_sort(entries, [&](const FileInfo& a, const FileInfo& b) {
      return comes_before(a, b, options.sort_by, options.descending);
    });
  }
  apply_offset_and_limit(entries, options.offset, options.limit);
  for (FileInfo& info : entries) location.apply_upstream_mode(info);
}

std::unexpected<ClientError> list_error(const Error& error, const ResolvedPath& location) {
  return std::unexpected(to_client_error(error, location.plugin(), ClientOp::list));
}

// Collects the matches of a grep, up to a limit on their memory.
class MatchCollector {
 public:
  bool add(GrepMatch&& match) {
    bytes_ += match_bytes(match);
    matches_.push_back(std::move(match));
    return bytes_ <= kMaxCollectedMatchBytes;
  }
  Result<void> check_size() const {
    if (bytes_ <= kMaxCollectedMatchBytes) return {};
    return fail(ErrorCode::invalid_operation,
                "the matches exceed 256 MiB; set node_limit or request fewer context lines");
  }
  std::vector<GrepMatch>& matches() { return matches_; }

 private:
  std::vector<GrepMatch> matches_;
  uint64_t bytes_ = 0;
};

// Consecutive paths of grep_files() that are distinct and in one mount, so that one search can cover them.
struct NamedFiles {
  Mount mount;
  std::vector<PathView> in_mount;
  std::map<std::string_view, size_t> indexes;  // in the caller's list, by GrepMatch::file
};

}  // namespace

std::optional<Bytes> ClientReader::try_read(const Context& ctx, std::string_view path, uint64_t offset, uint64_t size) {
  if (!instance_.is_caching()) return std::nullopt;
  std::optional<Bytes> content =
      PathResolver::is_plain(path) ? table_.try_read(ctx, PathView::from_normal(path)) : try_read_resolved(ctx, path);
  if (content && (offset != 0 || size != 0)) content = std::move(*content).slice(offset, size == 0 ? SIZE_MAX : size);
  return content;
}

std::optional<Bytes> ClientReader::try_read_resolved(const Context& ctx, std::string_view path) {
  ResolvedPath location;
  if (!resolve_cached(path, ClientOp::read, location)) return std::nullopt;
  return location.mount.file_system->try_read(ctx, location.in_mount());
}

std::optional<FileInfo> ClientReader::try_stat(const Context& ctx, std::string_view path) {
  ResolvedPath location;
  if (!resolve_cached(path, ClientOp::stat, location)) return std::nullopt;
  std::optional<FileInfo> info = location.mount.file_system->try_stat(ctx, location.in_mount());
  if (info) location.apply_upstream_mode(*info);
  return info;
}

std::optional<std::vector<FileInfo>> ClientReader::try_list(const Context& ctx, std::string_view path,
                                                            const ListOptions& options, size_t max_entries) {
  ResolvedPath location;
  if (!resolve_cached(path, ClientOp::list, location)) return std::nullopt;
  auto entries = table_.try_read_dir(ctx, location.path, {.max_entries = max_entries});
  if (!entries || std::ranges::any_of(*entries, is_special_entry<FileInfo>)) {
    const bool is_empty = !entries && lists_missing_as_empty(location) &&
                          location.mount.file_system->try_not_found(ctx, location.in_mount(), ReadCall::read_dir);
    return is_empty ? std::optional(std::vector<FileInfo>()) : std::nullopt;
  }
  apply_list_options(*entries, options, location);
  return entries;
}

bool ClientReader::try_tree(const Context& ctx, std::string_view path, const TreeQuery& query, const TreeSink& sink) {
  const bool is_streamable = query.offset == 0 && query.sort_by == SortBy::none && !query.directories_only;
  ResolvedPath location;
  if (!is_streamable || !resolve_cached(path, ClientOp::list, location)) return false;
  std::string dir;
  const char* last_dir = nullptr;  // the node directory from which `dir` was computed
  bool is_plain = true;
  const bool walked =
      location.mount.file_system->try_tree(ctx, location.in_mount(), query.options, [&](const TreeNode& node) {
        is_plain = !is_special_entry(node);
        if (!is_plain) return false;
        if (node.dir.data() != last_dir) {
          last_dir = node.dir.data();
          const Result<Path> absolute = Path::concat(location.mount.path, PathView::from_normal(node.dir));
          dir = absolute ? absolute->text() : std::string(node.dir);
        }
        TreeNode translated = node;
        translated.dir = dir;
        location.apply_upstream_mode(translated);
        return sink(translated);
      });
  return walked && is_plain;
}

std::optional<ClientError> ClientReader::try_not_found(const Context& ctx, std::string_view path, ReadCall call) {
  ClientOp op = ClientOp::list;
  if (call == ReadCall::read) op = ClientOp::read;
  if (call == ReadCall::stat) op = ClientOp::stat;
  ResolvedPath location;
  if (!resolve_cached(path, op, location)) return std::nullopt;
  FileSystem& fs = *location.mount.file_system;
  if (op == ClientOp::list) {  // check_failed_listing() has other results for these cases
    if (lists_missing_as_empty(location)) return std::nullopt;
    const auto stat = [&](PathView ancestor) { return fs.try_stat(ctx, ancestor); };
    if (location.plugin() == "localfs" && is_below_file(location.in_mount(), stat)) return std::nullopt;
  }
  if (!fs.try_not_found(ctx, location.in_mount(), call)) return std::nullopt;
  return to_client_error(fail_at(ErrorCode::not_found, location.in_mount()).error(), location.plugin(), op);
}

bool ClientReader::resolve_cached(std::string_view path, ClientOp op, ResolvedPath& location) {
  if (!instance_.is_caching()) return false;
  return resolver_.resolve(path, op, location).has_value() && !location.mount.file_system->traits().is_control();
}

ClientResult<Bytes> ClientReader::read(const Context& ctx, std::string_view path, uint64_t offset, uint64_t size) {
  ResolvedPath location;
  RAGFS_RETURN_IF_ERROR(resolver_.resolve(path, ClientOp::read, location));
  return to_client_result(location.mount.file_system->read(ctx, location.in_mount(), offset, size), location,
                          ClientOp::read);
}

ClientResult<FileContent> ClientReader::read_file(const Context& ctx, std::string_view path) {
  ResolvedPath location;
  RAGFS_RETURN_IF_ERROR(resolver_.resolve(path, ClientOp::read, location));
  return to_client_result(location.mount.file_system->read_file(ctx, location.in_mount()), location, ClientOp::read);
}

bool ClientReader::has_content_versions(std::string_view path) const {
  ResolvedPath location;
  return resolver_.resolve(path, ClientOp::read, location) &&
         location.mount.file_system->traits().guarantees.has_content_versions();
}

ClientResult<FileInfo> ClientReader::stat(const Context& ctx, std::string_view path) {
  ResolvedPath location;
  RAGFS_RETURN_IF_ERROR(resolver_.resolve(path, ClientOp::stat, location));
  auto info = location.mount.file_system->stat(ctx, location.in_mount());
  if (info) location.apply_upstream_mode(*info);
  return to_client_result(std::move(info), location, ClientOp::stat);
}

ClientResult<FileInfo> ClientReader::stat_for_version(const Context& ctx, std::string_view path) {
  constexpr int64_t kClockMarginNs = 50 * kNsPerMs;  // the clock of an object store may lag behind ours
  ClientResult<FileInfo> info = stat(ctx, path);
  if (!info || info->is_dir() || info->mtime_ns <= 0) return info;
  // A time without a fraction comes from storage that counts whole seconds.
  const bool counts_seconds = info->mtime_ns % kNsPerSec == 0;
  const int64_t step_ns = counts_seconds ? kNsPerSec + kClockMarginNs : kNsPerMs;
  // If the time is in the future, the clocks differ, and a whole step is enough.
  const int64_t age_ns = std::max<int64_t>(0, Clock::system().wall_ns() - info->mtime_ns);
  if (age_ns < step_ns) sleep_until(Deadline::in_ns(step_ns - age_ns));
  return info;
}

// In S3, a directory without a marker disappears with its last file. OpenViking does not expect that, because its own
// module lists every missing directory there as empty.
bool ClientReader::lists_missing_as_empty(const ResolvedPath& location) const {
  return is_openviking_ && location.plugin() == "s3fs";
}

ClientResult<void> ClientReader::check_failed_listing(const Context& ctx, const Error& error,
                                                      const ResolvedPath& location) {
  if (error.code != ErrorCode::not_found) return list_error(error, location);
  if (lists_missing_as_empty(location)) return {};
  const auto stat = [&](PathView ancestor) { return location.mount.file_system->stat(ctx, ancestor); };
  if (location.plugin() != "localfs" || !is_below_file(location.in_mount(), stat)) return list_error(error, location);
  return list_error(fail_at(ErrorCode::not_a_directory, location.in_mount()).error(), location);
}

bool ClientReader::follow_link(const Context& ctx, PathView path, FileInfo& info) {
  Result<FileInfo> target = table_.stat(ctx, path);
  // A link that leaves the mount, or that cannot be followed, stays as it is.
  if (!target) return !is_absence(target.error().code);
  target->name = std::move(info.name);
  info = *std::move(target);
  return true;
}

ClientResult<std::vector<FileInfo>> ClientReader::list(const Context& ctx, std::string_view path,
                                                       const ListOptions& options) {
  ResolvedPath location;
  RAGFS_RETURN_IF_ERROR(resolver_.resolve(path, ClientOp::list, location));
  auto entries = table_.read_dir(ctx, location.path);
  if (!entries) {
    RAGFS_RETURN_IF_ERROR(check_failed_listing(ctx, entries.error(), location));
    return {};
  }
  if (std::ranges::any_of(*entries, is_special_entry<FileInfo>)) {
    for (FileInfo& info : std::exchange(*entries, {})) {
      if (info.name == kCleanupMarkerName) continue;
      const Result<Path> child = Path::join(location.path, info.name);
      if (info.kind != FileKind::other || !child || follow_link(ctx, *child, info)) entries->push_back(std::move(info));
    }
    sort_entries(*entries);  // a link may have become a directory
  }
  apply_list_options(*entries, options, location);
  return std::move(*entries);
}

ClientResult<std::vector<TreeEntry>> ClientReader::tree(const Context& ctx, std::string_view path,
                                                        const TreeQuery& query) {
  ResolvedPath location;
  RAGFS_RETURN_IF_ERROR(resolver_.resolve(path, ClientOp::list, location));
  std::vector<TreeEntry> entries;
  const TreeOptions options = collecting_options(query, entries, [&](TreeEntry& entry) {
    if (entry.info.name == kCleanupMarkerName) return false;
    return !PathView::is_normal(entry.path) || follow_link(ctx, PathView::from_normal(entry.path), entry.info);
  });
  if (options.node_limit == uint64_t{0} && options.level_limit != uint64_t{0}) {
    // With node_limit 0 the walk does not list the path, but a path that is not a directory must still be an error.
    // With level_limit 0 the path is never checked, whatever the node_limit.
    if (auto listed = table_.read_dir(ctx, location.path); !listed) {
      RAGFS_RETURN_IF_ERROR(check_failed_listing(ctx, listed.error(), location));
    }
  }
  if (auto walked = table_.tree(ctx, location.path, options); !walked) {
    RAGFS_RETURN_IF_ERROR(check_failed_listing(ctx, walked.error(), location));
  }
  for (TreeEntry& entry : entries) location.apply_upstream_mode(entry.info);
  return entries;
}

ClientResult<GlobPage> ClientReader::glob(const Context& ctx, std::string_view path, std::string_view pattern,
                                          const GlobOptions& options, bool has_token) {
  ResolvedPath location;
  RAGFS_RETURN_IF_ERROR(resolver_.resolve(path, ClientOp::list, location));
  auto page = table_.glob(ctx, location.path, pattern, options);
  if (!page && page.error().code == ErrorCode::not_found && lists_missing_as_empty(location)) page = GlobPage();
  if (page) std::erase_if(page->entries, [](const GlobEntry& entry) { return entry.name == kCleanupMarkerName; });
  // The remaining steps only select the error that upstream raises. It reports a missing path before an invalid token.
  // GlobOptions treats an empty token as the first page, so that token is rejected here.
  if (has_token && options.token.empty()) {
    if (!page) return list_error(page.error(), location);
    const auto info = location.mount.file_system->stat(ctx, location.in_mount());
    if (!info) return list_error(info.error(), location);
    return fail_with("AGFSInvalidOperationError", "invalid operation: empty continuation token");
  }
  // The walk parses the token before it lists the path. Its other arguments have the same error code.
  const bool bad_token = !page && page.error().code == ErrorCode::invalid_operation && has_token &&
                         options.page_size != 0 && GlobPattern::parse(pattern).has_value();
  const bool is_local = location.plugin() == "localfs";
  // On localfs, the path must be a directory even for an empty page. With level_limit 0 the walk has not checked that.
  if (bad_token || (page && page->entries.empty() && is_local)) {
    const auto info = location.mount.file_system->stat(ctx, location.in_mount());
    if (!info) return list_error(info.error(), location);
    if (is_local && !info->is_dir()) {
      return list_error(Error{ErrorCode::not_a_directory, std::string(location.in_mount().text())}, location);
    }
  }
  return to_client_result(std::move(page), location, ClientOp::list);
}

Result<void> ClientReader::add_ignore_rules(const ResolvedPath& location, GlobalIgnore& ignore,
                                            GrepOptions& options) const {
  if (!location.mount.file_system->traits().ripgrep_semantics) return {};
  for (const MountConfig& mount : instance_.mount_configs()) {
    if (mount.path == location.mount.path.text()) options.obeys_ignore_files = mount.grep_obeys_ignore_files;
  }
  if (!options.obeys_ignore_files) return {};
  RAGFS_ASSIGN_OR_RETURN(ignore, global_ignore_.read());
  if (ignore.rules.empty()) return {};
  for (const MountedBackend& mounted : instance_.backends()) {
    const LocalRoot* const root = mounted.backend->services().local_root;
    if (root == nullptr || mounted.path != location.mount.path.text()) continue;
    ignore.mount_dir = root->path() + (root->path().ends_with('/') ? "" : "/");
    options.global_ignore = &ignore;
  }
  return {};
}

ClientResult<std::vector<GrepMatch>> ClientReader::grep(const Context& ctx, std::string_view path,
                                                        GrepOptions options) {
  ResolvedPath location;
  RAGFS_RETURN_IF_ERROR(resolver_.resolve(path, ClientOp::list, location));
  if (!options.exclude_path.empty()) {
    ResolvedPath excluded;
    const bool is_valid = resolver_.resolve(options.exclude_path, ClientOp::list, excluded).has_value();
    // A path that is invalid or outside all mounts contains no file, so it excludes nothing.
    options.exclude_path = is_valid ? std::string(excluded.path.text()) : std::string();
  }
  GlobalIgnore ignore;
  if (auto added = add_ignore_rules(location, ignore, options); !added) return list_error(added.error(), location);
  MatchCollector found;
  auto result =
      table_.grep(ctx, location.path, options, [&](GrepMatch&& match) { return found.add(std::move(match)); });
  if (!found.check_size()) result = found.check_size();
  std::vector<GrepMatch> matches = std::move(found.matches());
  // If `path` is within exclude_path, MountTable::grep() succeeds without checking that `path` exists. Any empty result
  // with an exclude_path may be that case, so it also gets the stat below.
  const bool all_excluded = !options.exclude_path.empty() && matches.empty();
  if (result && !all_excluded) return matches;
  // Upstream's localfs reports a missing path before an invalid pattern. Its other backends check the pattern first.
  const auto info = location.mount.file_system->stat(ctx, location.in_mount());
  if (!info && location.plugin() == "localfs") return list_error(info.error(), location);
  if (result) return matches;
  return list_error(result.error(), location);
}

ClientResult<FileMatches> ClientReader::grep_files(const Context& ctx, std::span<const std::string> paths,
                                                   GrepOptions options) {
  const uint64_t limit = options.node_limit.value_or(UINT64_MAX);
  if (limit == 0) return {};
  if (const auto pattern = LinePattern::compile(options.pattern, options.case_insensitive); !pattern) {
    return std::unexpected(to_client_error(pattern.error(), "", ClientOp::list));
  }
  std::vector<std::string_view> given;
  std::deque<ResolvedPath> locations;  // a deque, because the elements must not move
  std::vector<NamedFiles> groups;
  for (const std::string& path : paths) {
    const std::string_view name = std::string_view(path).substr(path.rfind('/') + 1);
    if (is_internal_name(name) || name == kCleanupMarkerName) continue;
    given.push_back(path);
    ResolvedPath& location = locations.emplace_back();
    if (auto resolved = resolver_.resolve(path, ClientOp::read, location); !resolved) {
      if (resolved.error().type == "AGFSNotFoundError") continue;  // no file can have this name
      return std::unexpected(std::move(resolved.error()));
    }
    const std::string_view label = location.in_mount().text().substr(1);
    if (groups.empty() || groups.back().mount.path != location.mount.path || groups.back().indexes.contains(label)) {
      groups.emplace_back().mount = location.mount;
    }
    groups.back().in_mount.push_back(location.in_mount());
    groups.back().indexes.emplace(label, given.size() - 1);
  }

  MatchCollector found;
  size_t last_index = 0;
  const UnreadableSink on_unreadable = options.on_unreadable;
  for (const NamedFiles& group : groups) {
    const auto index_of = [&](std::string_view label) { return group.indexes.at(label); };
    options.files = group.in_mount;
    if (options.node_limit) options.node_limit = limit - found.matches().size();
    options.on_unreadable = [&](PathView file) {
      if (on_unreadable) on_unreadable(locations[index_of(file.text().substr(1))].path);
    };
    Result<void> searched = group.mount.file_system->grep(ctx, PathView(), options, [&](GrepMatch&& match) {
      last_index = index_of(match.file);
      match.file = given[last_index];
      return found.add(std::move(match));
    });
    if (searched) searched = found.check_size();
    if (!searched) {
      return std::unexpected(to_client_error(searched.error(), group.mount.file_system->traits().type, ClientOp::list));
    }
    if (found.matches().size() == limit) return FileMatches{std::move(found.matches()), last_index + 1};
  }
  return FileMatches{std::move(found.matches()), given.size()};
}

template <typename T, typename Batch>
std::vector<ClientResult<T>> ClientReader::run_batch(std::span<const std::string> paths, ClientOp op,
                                                     const Batch& batch) {
  std::vector<ClientResult<T>> out(paths.size());
  std::deque<ResolvedPath> targets;  // a deque, because the elements must not move
  std::vector<PathView> views;
  std::vector<size_t> indexes;
  for (size_t i = 0; i < paths.size(); ++i) {
    ResolvedPath& location = targets.emplace_back();
    if (auto resolved = resolver_.resolve(paths[i], op, location); !resolved) {
      out[i] = std::unexpected(std::move(resolved.error()));
      targets.pop_back();
      continue;
    }
    views.push_back(location.path);
    indexes.push_back(i);
  }
  auto results = batch(views);
  for (size_t k = 0; k < indexes.size(); ++k) {
    if (results[k]) {
      out[indexes[k]] = *std::move(results[k]);
    } else {
      out[indexes[k]] = std::unexpected(to_client_error(results[k].error(), targets[k].plugin(), op));
    }
    if constexpr (std::is_same_v<T, FileInfo>) {
      if (out[indexes[k]]) targets[k].apply_upstream_mode(*out[indexes[k]]);
    }
  }
  return out;
}

std::vector<ClientResult<Bytes>> ClientReader::read_many(const Context& ctx, std::span<const std::string> paths) {
  return run_batch<Bytes>(paths, ClientOp::read,
                          [&](std::span<const PathView> views) { return table_.read_many(ctx, views); });
}

std::vector<ClientResult<FileInfo>> ClientReader::stat_many(const Context& ctx, std::span<const std::string> paths) {
  return run_batch<FileInfo>(paths, ClientOp::stat,
                             [&](std::span<const PathView> views) { return table_.stat_many(ctx, views); });
}

ClientResult<std::vector<AgentEntry>> ClientReader::list_with_abstracts(const Context& ctx, std::string_view path,
                                                                        const AgentListingOptions& options) {
  ResolvedPath location;
  RAGFS_RETURN_IF_ERROR(resolver_.resolve(path, ClientOp::list, location));
  auto entries = ragfs::list_with_abstracts(table_, ctx, location.path, options);
  if (!entries) return list_error(entries.error(), location);
  std::erase_if(*entries, [](const AgentEntry& entry) { return entry.info.name == kCleanupMarkerName; });
  for (AgentEntry& entry : *entries) location.apply_upstream_mode(entry.info);
  return *std::move(entries);
}

}  // namespace ragfs::openviking
