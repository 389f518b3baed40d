#include "ragfs/fs/agent_listing.h"

#include <algorithm>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/walk.h"

namespace ragfs {
namespace {

// Listings or abstracts per batch call. Bounds the memory that is used in addition to the result.
constexpr size_t kBatchSize = 1'000;

struct ListingNode {
  Path path;
  FileInfo info;
  std::vector<size_t> children;  // indexes into the next level
};
using Level = std::vector<ListingNode>;

class ListingCollector {
 public:
  ListingCollector(FileSystem& fs, const Context& ctx, PathView root, const AgentListingOptions& options)
      : fs_(fs), ctx_(ctx), root_(root), options_(options) {}

  // Lists the tree breadth first. Keeps the first node_limit entries of each level, which include all entries of that
  // level that are among the first node_limit in depth-first order.
  Result<void> collect() {
    levels_.push_back({ListingNode{Path(root_), FileInfo{.kind = FileKind::directory}, {}}});
    const uint64_t max_depth = std::min(options_.levels, AgentListingOptions::kMaxLevels);
    for (uint64_t depth = 0; depth < max_depth && !levels_.back().empty(); ++depth) {
      if (ctx_.should_stop()) return fail_at(ErrorCode::timeout, root_);
      Level next;
      RAGFS_RETURN_IF_ERROR(list_level(levels_.back(), depth == 0, next));
      levels_.push_back(std::move(next));
    }
    return {};
  }

  std::vector<AgentEntry> depth_first_entries() {
    std::vector<AgentEntry> entries;
    append_descendants(0, 0, entries);
    return entries;
  }

 private:
  // Appends the children of the directories in `level` to `next`. The root is listed even if node_limit is 0, so that
  // its errors are always reported.
  Result<void> list_level(Level& level, bool is_root, Level& next) {
    std::vector<size_t> directories;
    for (size_t i = 0; i < level.size(); ++i) {
      if (level[i].info.is_dir()) directories.push_back(i);
    }
    for (size_t start = 0; start < directories.size() && (is_root || next.size() < options_.node_limit);
         start += kBatchSize) {
      if (ctx_.should_stop()) return fail_at(ErrorCode::timeout, root_);
      const size_t count = std::min(kBatchSize, directories.size() - start);
      std::vector<PathView> paths;
      for (size_t i = 0; i < count; ++i) paths.push_back(level[directories[start + i]].path);
      std::vector<Result<std::vector<FileInfo>>> listings;
      if (is_root) {
        listings.push_back(fs_.read_dir(ctx_, root_));
      } else {
        listings = fs_.read_dir_many(ctx_, paths);
      }
      for (size_t i = 0; i < count; ++i) {
        RAGFS_RETURN_IF_ERROR(add_children(level[directories[start + i]], std::move(listings[i]), is_root, next));
      }
    }
    return {};
  }

  Result<void> add_children(ListingNode& parent, Result<std::vector<FileInfo>> listing, bool is_root,
                            Level& next) const {
    if (!listing) {
      if (!is_root && is_absence(listing.error().code)) return {};
      if (!is_root && skip_unreadable(options_.on_unreadable, parent.path, listing.error())) return {};
      return std::unexpected(std::move(listing.error()));
    }
    std::erase_if(*listing, [&](const FileInfo& info) {
      const bool hidden = !options_.show_hidden && !info.is_dir() && is_hidden_name(info.name);
      return hidden || is_internal_name(info.name);
    });
    sort_entries(*listing);
    bool is_reported = false;
    for (FileInfo& info : *listing) {
      if (next.size() >= options_.node_limit) break;
      Result<Path> path = Path::join(parent.path, info.name);
      if (!path) {  // too long to be accessed
        if (!options_.on_unreadable) return std::unexpected(path.error());
        if (!std::exchange(is_reported, true)) options_.on_unreadable(parent.path);
        continue;
      }
      parent.children.push_back(next.size());
      next.push_back({*std::move(path), std::move(info), {}});
    }
    return {};
  }

  void append_descendants(size_t depth, size_t index, std::vector<AgentEntry>& entries) {
    for (const size_t child : levels_[depth][index].children) {
      if (entries.size() >= options_.node_limit) return;
      ListingNode& node = levels_[depth + 1][child];
      const std::string_view rel_path = node.path.view().relative_to(root_).text().substr(1);
      entries.push_back({node.path.text(), std::string(rel_path), node.info, std::nullopt, std::nullopt});
      append_descendants(depth + 1, child, entries);
    }
  }

  FileSystem& fs_;
  const Context& ctx_;
  const PathView root_;
  const AgentListingOptions& options_;
  std::vector<Level> levels_;
};

Bytes truncate_utf8(Bytes text, uint64_t max_bytes) {
  if (text.size() <= max_bytes) return text;
  constexpr int kMaxContinuations = 3;
  size_t end = max_bytes;
  const auto is_continuation = [&](size_t at) { return (static_cast<unsigned char>(text.view()[at]) & 0xC0) == 0x80; };
  for (int i = 0; i < kMaxContinuations && end > 0 && is_continuation(end); ++i) --end;
  return Bytes::copy(text.view().substr(0, end));  // a slice would keep the whole file in memory
}

// Like read_many(), but reads at most `max_bytes` of each file.
std::vector<Result<Bytes>> read_prefixes(FileSystem& fs, const Context& ctx, std::span<const PathView> paths,
                                         uint64_t max_bytes) {
  const std::vector<Result<FileInfo>> infos = fs.stat_many(ctx, paths);
  const auto is_small = [&](size_t i) {
    return infos[i] && infos[i]->kind == FileKind::file && infos[i]->size <= max_bytes;
  };
  std::vector<PathView> small;
  for (size_t i = 0; i < paths.size(); ++i) {
    if (is_small(i)) small.push_back(paths[i]);
  }
  std::vector<Result<Bytes>> contents = fs.read_many(ctx, small);
  std::vector<Result<Bytes>> prefixes;
  for (size_t i = 0, next = 0; i < paths.size(); ++i) {
    if (is_small(i)) {
      prefixes.push_back(std::move(contents[next++]));
    } else if (infos[i]) {
      prefixes.push_back(fs.read(ctx, paths[i], 0, max_bytes));
    } else {
      prefixes.push_back(std::unexpected(infos[i].error()));
    }
  }
  return prefixes;
}

Result<void> add_abstracts(FileSystem& fs, const Context& ctx, std::vector<AgentEntry>& entries,
                           const AgentListingOptions& options) {
  uint64_t total_bytes = 0;
  std::vector<size_t> entry_indexes;
  std::vector<Path> paths;
  for (size_t i = 0; i < entries.size(); ++i) {
    if (!entries[i].info.is_dir()) continue;
    Result<Path> path = Path::join(PathView::from_normal(entries[i].path), kAbstractName);
    if (!path) continue;  // the path is too long for such a file to exist
    entry_indexes.push_back(i);
    paths.push_back(*std::move(path));
  }
  for (size_t start = 0; start < paths.size(); start += kBatchSize) {
    const std::vector<PathView> batch(
        paths.begin() + static_cast<ptrdiff_t>(start),
        paths.begin() + static_cast<ptrdiff_t>(std::min(paths.size(), start + kBatchSize)));
    if (ctx.should_stop()) return fail(ErrorCode::timeout, std::string(batch.front().text()));
    // The extra byte shows whether an abstract exceeds the limit, and whether the cut would split a character.
    std::vector<Result<Bytes>> abstracts =
        options.max_total_bytes ? read_prefixes(fs, ctx, batch, options.abstract_bytes + 1) : fs.read_many(ctx, batch);
    for (size_t i = 0; i < batch.size(); ++i) {
      AgentEntry& entry = entries[entry_indexes[start + i]];
      if (abstracts[i]) {
        entry.abstract_truncated = abstracts[i]->size() > options.abstract_bytes;
        entry.abstract = truncate_utf8(*std::move(abstracts[i]), options.abstract_bytes);
        total_bytes += entry.abstract->size();
      } else if (!is_absence(abstracts[i].error().code)) {
        entry.error = std::move(abstracts[i].error());
      }
    }
    if (total_bytes > options.max_total_bytes.value_or(UINT64_MAX)) {
      return fail(ErrorCode::too_large, "the abstracts exceed the response size limit; lower node_limit or levels");
    }
  }
  return {};
}

}  // namespace

Result<std::vector<AgentEntry>> list_with_abstracts(FileSystem& fs, const Context& ctx, PathView directory,
                                                    const AgentListingOptions& options) {
  ListingCollector collector(fs, ctx, directory, options);
  RAGFS_RETURN_IF_ERROR(collector.collect());
  std::vector<AgentEntry> entries = collector.depth_first_entries();
  RAGFS_RETURN_IF_ERROR(add_abstracts(fs, ctx, entries, options));
  return entries;
}

}  // namespace ragfs
