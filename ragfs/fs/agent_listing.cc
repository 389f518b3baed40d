#include "ragfs/fs/agent_listing.h"

#include <algorithm>
#include <deque>
#include <iterator>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/walk.h"

namespace ragfs {
namespace {

// Listings or abstracts per batch call. Bounds the memory that is used in addition to the result.
constexpr size_t kBatchSize = 1'000;

// The assumed size of a directory before it is listed. It decides how many listings the node limit leaves room for.
constexpr uint64_t kAssumedEntries = 16;

struct ListingNode {
  Path path;
  FileInfo info;
  uint64_t levels_to_list = 0;  // 0 for a file, at the depth limit, and after the directory has been listed
};
using ListingNodes = std::deque<ListingNode>;

// Walks depth first. Together with a directory, it lists the following ones that the result will probably include.
class ListingCollector {
 public:
  ListingCollector(FileSystem& fs, const Context& ctx, PathView root, const AgentListingOptions& options)
      : fs_(fs), ctx_(ctx), root_(root), options_(options) {}

  Result<std::vector<AgentEntry>> collect() && {
    const uint64_t levels = std::min(options_.levels, AgentListingOptions::kMaxLevels);
    if (levels > 0) RAGFS_RETURN_IF_ERROR(list_root(levels));
    while (!pending_.empty()) {
      ListingNode& node = pending_.front();
      if (node.levels_to_list > 0 && room() > 1) {
        RAGFS_RETURN_IF_ERROR(list_next_directories());
        continue;
      }
      const std::string_view rel_path = node.path.view().relative_to(root_).text().substr(1);
      entries_.push_back({node.path.text(), std::string(rel_path), std::move(node.info), std::nullopt, std::nullopt});
      pending_.pop_front();
    }
    return std::move(entries_);
  }

 private:
  uint64_t room() const { return options_.node_limit - entries_.size(); }

  // Runs even if node_limit is 0, so that the errors of the root are always reported.
  Result<void> list_root(uint64_t levels) {
    if (ctx_.should_stop()) return fail_at(ErrorCode::timeout, root_);
    // A prefetch would also read the abstracts of directories beyond the node limit.
    Result<std::vector<FileInfo>> listing = fs_.read_dir(ctx_, root_, {.prefetch_abstracts = false});
    RAGFS_RETURN_IF_ERROR(listing);
    return add_children({Path(root_), {}, levels}, std::move(listing), pending_);
  }

  // Lists the first directories of pending_ in one batch, and inserts the children of each behind it.
  Result<void> list_next_directories() {
    if (ctx_.should_stop()) return fail_at(ErrorCode::timeout, root_);
    std::vector<PathView> paths;
    for (size_t i = 0; i < pending_.size() && paths.size() < kBatchSize; ++i) {
      if (i + 1 + paths.size() * kAssumedEntries >= room()) break;
      if (pending_[i].levels_to_list > 0) paths.push_back(pending_[i].path);
    }
    std::vector<Result<std::vector<FileInfo>>> listings = fs_.read_dir_many(ctx_, paths);
    ListingNodes expanded;
    for (size_t next = 0; next < listings.size() && expanded.size() < room(); pending_.pop_front()) {
      const ListingNode& node = pending_.front();
      expanded.push_back({node.path, node.info});
      if (node.levels_to_list > 0) RAGFS_RETURN_IF_ERROR(add_children(node, std::move(listings[next++]), expanded));
    }
    std::move(expanded.rbegin(), expanded.rend(), std::front_inserter(pending_));
    if (pending_.size() > room()) pending_.resize(room());
    return {};
  }

  Result<void> add_children(const ListingNode& parent, Result<std::vector<FileInfo>> listing,
                            ListingNodes& nodes) const {
    if (!listing) {
      if (is_absence(listing.error().code)) return {};
      if (skip_unreadable(options_.on_unreadable, parent.path, listing.error())) return {};
      return std::unexpected(std::move(listing.error()));
    }
    std::erase_if(*listing, [&](const FileInfo& info) {
      const bool hidden = !options_.show_hidden && !info.is_dir() && is_hidden_name(info.name);
      return hidden || is_internal_name(info.name);
    });
    sort_entries(*listing);
    bool is_reported = false;
    for (FileInfo& info : *listing) {
      if (nodes.size() >= room()) break;
      Result<Path> path = Path::join(parent.path, info.name);
      if (!path) {  // too long to be accessed
        if (!options_.on_unreadable) return std::unexpected(path.error());
        if (!std::exchange(is_reported, true)) options_.on_unreadable(parent.path);
        continue;
      }
      const uint64_t levels_to_list = info.is_dir() ? parent.levels_to_list - 1 : 0;
      nodes.push_back({*std::move(path), std::move(info), levels_to_list});
    }
    return {};
  }

  FileSystem& fs_;
  const Context& ctx_;
  const PathView root_;
  const AgentListingOptions& options_;
  std::vector<AgentEntry> entries_;
  ListingNodes pending_;  // the known entries that follow entries_, in order; at most room()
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
  RAGFS_ASSIGN_OR_RETURN(std::vector<AgentEntry> entries, ListingCollector(fs, ctx, directory, options).collect());
  RAGFS_RETURN_IF_ERROR(add_abstracts(fs, ctx, entries, options));
  return entries;
}

}  // namespace ragfs
