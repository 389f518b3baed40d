#include "openviking/client/client_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <deque>
#include <utility>

#include "ragfs/fs/line_search.h"
#include "ragfs/fs/names.h"

namespace ragfs::openviking {
namespace {

std::strong_ordering compare(const FileInfo& a, const FileInfo& b, SortBy sort_by) {
  if (sort_by == SortBy::mtime && a.mtime_ns != b.mtime_ns) return a.mtime_ns <=> b.mtime_ns;
  return compare_listing_names(a.name, b.name);
}

// Directories first, whatever the order.
bool comes_before(const FileInfo& a, const FileInfo& b, SortBy sort_by, bool descending) {
  if (a.is_dir() != b.is_dir()) return a.is_dir();
  const auto order = compare(a, b, sort_by);
  return descending ? order > 0 : order < 0;
}

// Sorts the siblings in a depth-first listing. Children still follow their directory.
class TreeSorter {
 public:
  TreeSorter(std::vector<TreeEntry> entries, SortBy sort_by, bool descending)
      : entries_(std::move(entries)), sort_by_(sort_by), descending_(descending) {}

  std::vector<TreeEntry> sorted() {
    size_t at = 0;
    emit(children(at, 0));
    return std::move(out_);
  }

 private:
  struct Node {
    size_t index;
    std::vector<Node> children;
  };

  static size_t depth(const TreeEntry& entry) { return static_cast<size_t>(std::ranges::count(entry.rel_path, '/')); }

  std::vector<Node> children(size_t& at, size_t level) {
    std::vector<Node> nodes;
    while (at < entries_.size() && depth(entries_[at]) == level) {
      const size_t own = at++;
      nodes.push_back({own, children(at, level + 1)});
    }
    std::ranges::stable_sort(nodes, [&](const Node& a, const Node& b) {
      return comes_before(entries_[a.index].info, entries_[b.index].info, sort_by_, descending_);
    });
    return nodes;
  }

  void emit(const std::vector<Node>& nodes) {
    for (const Node& node : nodes) {
      out_.push_back(std::move(entries_[node.index]));
      emit(node.children);
    }
  }

  std::vector<TreeEntry> entries_;
  const SortBy sort_by_;
  const bool descending_;
  std::vector<TreeEntry> out_;
};

template <typename T>
void cut(std::vector<T>& entries, uint64_t offset, std::optional<uint64_t> limit) {
  entries.erase(entries.begin(),
                entries.begin() + static_cast<std::ptrdiff_t>(std::min<uint64_t>(offset, entries.size())));
  if (limit && *limit < entries.size()) entries.resize(*limit);
}

}  // namespace

std::optional<Bytes> ClientReader::try_read(const Context& ctx, std::string_view path, uint64_t offset, uint64_t size) {
  if (!instance_.is_caching()) return std::nullopt;
  if (!PathResolver::is_plain(path)) return std::nullopt;
  std::optional<Bytes> whole = table_.try_read(ctx, PathView::from_normal(path));
  if (whole && (offset != 0 || size != 0)) whole = std::move(*whole).slice(offset, size == 0 ? SIZE_MAX : size);
  return whole;
}

std::optional<FileInfo> ClientReader::try_stat(const Context& ctx, std::string_view path) {
  ResolvedPath at;
  if (!resolve_cached(path, Call::stat, at)) return std::nullopt;
  std::optional<FileInfo> info = at.mount.file_system->try_stat(ctx, at.within());
  if (info) at.apply_upstream_mode(*info);
  return info;
}

bool ClientReader::try_tree(const Context& ctx, std::string_view path, const TreeQuery& query, const TreeSink& sink) {
  const bool is_streamable = query.offset == 0 && query.sort_by == SortBy::none && !query.directories_only;
  ResolvedPath at;
  if (!is_streamable || !resolve_cached(path, Call::list, at)) return false;
  std::string dir;
  const char* known = nullptr;  // the node directory from which `dir` was computed
  return at.mount.file_system->try_tree(ctx, at.within(), query.options, [&](const TreeNode& node) {
    if (node.dir.data() != known) {
      known = node.dir.data();
      const Result<Path> whole = Path::concat(at.mount.path, PathView::from_normal(node.dir));
      dir = whole ? whole->text() : std::string(node.dir);
    }
    TreeNode shown = node;
    shown.dir = dir;
    at.apply_upstream_mode(shown);
    return sink(shown);
  });
}

bool ClientReader::resolve_cached(std::string_view path, Call call, ResolvedPath& at) {
  if (!instance_.is_caching()) return false;
  return resolver_.resolve(path, call, at).has_value() && !at.mount.file_system->traits().control;
}

Answer<Bytes> ClientReader::read(const Context& ctx, std::string_view path, uint64_t offset, uint64_t size) {
  ResolvedPath at;
  if (auto resolved = resolver_.resolve(path, Call::read, at); !resolved)
    return std::unexpected(std::move(resolved.error()));
  return to_answer(at.mount.file_system->read(ctx, at.within(), offset, size), at, Call::read);
}

Answer<FileInfo> ClientReader::stat(const Context& ctx, std::string_view path) {
  ResolvedPath at;
  if (auto resolved = resolver_.resolve(path, Call::stat, at); !resolved)
    return std::unexpected(std::move(resolved.error()));
  auto info = at.mount.file_system->stat(ctx, at.within());
  if (info) at.apply_upstream_mode(*info);
  return to_answer(std::move(info), at, Call::stat);
}

Answer<std::vector<FileInfo>> ClientReader::list(const Context& ctx, std::string_view path,
                                                 const ListOptions& options) {
  ResolvedPath at;
  if (auto resolved = resolver_.resolve(path, Call::list, at); !resolved)
    return std::unexpected(std::move(resolved.error()));
  auto entries = table_.read_dir(ctx, at.path);
  if (!entries) return std::unexpected(raised(entries.error(), at.plugin(), Call::list));
  if (options.sort_by == SortBy::mtime || (options.sort_by == SortBy::name && options.descending)) {
    std::ranges::stable_sort(*entries, [&](const FileInfo& a, const FileInfo& b) {
      return comes_before(a, b, options.sort_by, options.descending);
    });
  }
  cut(*entries, options.offset, options.limit);
  for (FileInfo& info : *entries) at.apply_upstream_mode(info);
  return std::move(*entries);
}

Answer<std::vector<TreeEntry>> ClientReader::tree(const Context& ctx, std::string_view path, const TreeQuery& query) {
  ResolvedPath at;
  if (auto resolved = resolver_.resolve(path, Call::list, at); !resolved)
    return std::unexpected(std::move(resolved.error()));
  TreeOptions options = query.options;
  const bool whole = query.sort_by != SortBy::none || query.directories_only;
  // The limit applies after sorting and filtering.
  if (whole) options.node_limit.reset();
  if (options.node_limit && *options.node_limit > 0) *options.node_limit += query.offset;
  if (options.node_limit == uint64_t{0} && options.level_limit != uint64_t{0}) {
    // The result is empty, but a path that is not a directory is still an error.
    if (auto listed = table_.read_dir(ctx, at.path); !listed) {
      return std::unexpected(raised(listed.error(), at.plugin(), Call::list));
    }
  }
  auto entries = table_.tree(ctx, at.path, options);
  if (!entries) return std::unexpected(raised(entries.error(), at.plugin(), Call::list));
  if (query.directories_only) std::erase_if(*entries, [](const TreeEntry& entry) { return !entry.info.is_dir(); });
  if (query.sort_by != SortBy::none)
    *entries = TreeSorter(std::move(*entries), query.sort_by, query.descending).sorted();
  cut(*entries, query.offset, query.options.node_limit);
  for (TreeEntry& entry : *entries) at.apply_upstream_mode(entry.info);
  return std::move(*entries);
}

Answer<void> ClientReader::check_exists(const Context& ctx, const ResolvedPath& at) {
  const auto info = at.mount.file_system->stat(ctx, at.within());
  if (!info) return std::unexpected(raised(info.error(), at.plugin(), Call::list));
  return {};
}

Answer<GlobPage> ClientReader::glob(const Context& ctx, std::string_view path, std::string_view pattern,
                                    const GlobOptions& options, bool has_token) {
  ResolvedPath at;
  if (auto resolved = resolver_.resolve(path, Call::list, at); !resolved)
    return std::unexpected(std::move(resolved.error()));
  if (has_token && options.token.empty()) {
    // Errors in the pattern and the path take precedence.
    auto without = table_.glob(ctx, at.path, pattern, options);
    if (!without) return to_answer(std::move(without), at, Call::list);
    if (auto exists = check_exists(ctx, at); !exists) return std::unexpected(std::move(exists.error()));
    return raise("AGFSInvalidOperationError", "invalid operation: empty continuation token");
  }
  auto page = table_.glob(ctx, at.path, pattern, options);
  const bool bad_token = !page && page.error().message.find("token") != std::string::npos;
  const bool is_local = at.plugin() == "localfs";
  if (bad_token || (page && page->entries.empty() && is_local)) {
    const auto info = at.mount.file_system->stat(ctx, at.within());
    if (!info) return std::unexpected(raised(info.error(), at.plugin(), Call::list));
    if (is_local && !info->is_dir()) {
      return to_answer(Result<GlobPage>(fail(ErrorCode::not_a_directory, std::string(at.within().text()))), at,
                       Call::list);
    }
  }
  return to_answer(std::move(page), at, Call::list);
}

Answer<std::vector<GrepMatch>> ClientReader::grep(const Context& ctx, std::string_view path, GrepOptions options) {
  ResolvedPath at;
  if (auto resolved = resolver_.resolve(path, Call::list, at); !resolved)
    return std::unexpected(std::move(resolved.error()));
  if (!options.exclude_path.empty()) {
    ResolvedPath excluded;
    const bool known = resolver_.resolve(options.exclude_path, Call::list, excluded).has_value();
    options.exclude_path = known ? std::string(excluded.path.text()) : std::string();
  }
  std::vector<GrepMatch> matches;
  uint64_t bytes = 0;
  auto done = table_.grep(ctx, at.path, options, [&](GrepMatch&& match) {
    bytes += match_bytes(match);
    matches.push_back(std::move(match));
    return bytes <= kMaxCollectedMatchBytes;
  });
  if (bytes > kMaxCollectedMatchBytes) {
    done = fail(ErrorCode::invalid_operation, "the matches exceed 256 MiB; set node_limit or ask for less context");
  }
  const bool all_excluded = !options.exclude_path.empty() && matches.empty();
  if (done && !all_excluded) return matches;
  // Upstream's other backends check the pattern first.
  const bool path_first = at.plugin() == "localfs";
  if (auto exists = check_exists(ctx, at); path_first && !exists) return std::unexpected(std::move(exists.error()));
  if (done) return matches;
  return std::unexpected(raised(done.error(), at.plugin(), Call::list));
}

template <typename T, typename Batch>
std::vector<Answer<T>> ClientReader::run_batch(std::span<const std::string> paths, Call call, const Batch& batch) {
  std::vector<Answer<T>> answers(paths.size());
  std::deque<ResolvedPath> targets;  // a deque, because the elements must not move
  std::vector<PathView> views;
  std::vector<size_t> indexes;
  for (size_t i = 0; i < paths.size(); ++i) {
    ResolvedPath& at = targets.emplace_back();
    if (auto resolved = resolver_.resolve(paths[i], call, at); !resolved) {
      answers[i] = std::unexpected(std::move(resolved.error()));
      targets.pop_back();
      continue;
    }
    views.push_back(at.path);
    indexes.push_back(i);
  }
  auto results = batch(views);
  for (size_t k = 0; k < indexes.size(); ++k) {
    if (results[k]) {
      answers[indexes[k]] = *std::move(results[k]);
    } else {
      answers[indexes[k]] = std::unexpected(raised(results[k].error(), targets[k].plugin(), call));
    }
    if constexpr (std::is_same_v<T, FileInfo>) {
      if (answers[indexes[k]]) targets[k].apply_upstream_mode(*answers[indexes[k]]);
    }
  }
  return answers;
}

std::vector<Answer<Bytes>> ClientReader::read_many(const Context& ctx, std::span<const std::string> paths) {
  return run_batch<Bytes>(paths, Call::read,
                          [&](std::span<const PathView> views) { return table_.read_many(ctx, views); });
}

std::vector<Answer<FileInfo>> ClientReader::stat_many(const Context& ctx, std::span<const std::string> paths) {
  return run_batch<FileInfo>(paths, Call::stat,
                             [&](std::span<const PathView> views) { return table_.stat_many(ctx, views); });
}

Answer<std::vector<AgentEntry>> ClientReader::list_with_abstracts(const Context& ctx, std::string_view path,
                                                                  const AgentListingOptions& options) {
  ResolvedPath at;
  if (auto resolved = resolver_.resolve(path, Call::list, at); !resolved)
    return std::unexpected(std::move(resolved.error()));
  auto entries = ragfs::list_with_abstracts(table_, ctx, at.path, options);
  if (!entries) return std::unexpected(raised(entries.error(), at.plugin(), Call::list));
  for (AgentEntry& entry : *entries) at.apply_upstream_mode(entry.info);
  return *std::move(entries);
}

}  // namespace ragfs::openviking
