#include "ragfs/fs/walk.h"

#include <algorithm>
#include <map>
#include <string>
#include <utility>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

constexpr size_t kEntriesPerDeadlineCheck = 8;
constexpr size_t kFirstSiblings = 16;  // prefetched together by a walk that may end early

// Limits the pages of recursive listings that are of no use, as when the walk skips most of their directories.
// A page that saves two requests pays for the next one. Otherwise every ninth request is a page.
class PageBudget {
 public:
  bool try_spend() {
    if (credit_ < kPageCost) return false;
    credit_ -= kPageCost;
    return true;
  }
  void on_prefetched_listing() { earn(kPageCost / 2); }
  void on_single_listing() { earn(1); }

 private:
  static constexpr int kPageCost = 8;
  static constexpr int kMaxCredit = 4 * kPageCost;
  void earn(int credit) { credit_ = std::min(credit_ + credit, kMaxCredit); }
  int credit_ = kMaxCredit;
};

// A directory on the path from the root to the current entry.
struct Frame {
  Path dir;
  std::vector<FileInfo> children;
  size_t next = 0;
  size_t prefetch_end = 0;   // the children before it have been considered for prefetching
  bool is_reported = false;  // to WalkRules::on_unreadable
};

void sort_children(std::vector<FileInfo>& entries, WalkOrder order) {
  if (order == WalkOrder::directories_first) {
    sort_entries(entries);
  } else if (!std::ranges::is_sorted(entries, {}, &FileInfo::name)) {  // lower-case names are often sorted already
    std::ranges::sort(entries, {}, &FileInfo::name);
  }
}

class Walker {
 public:
  Walker(WalkSource& source, PathView root, const WalkRules& rules)
      : ctx_(source.ctx()), root_(root), rules_(rules), source_(source) {}

  Result<void> run(const WalkVisitor& visit) {
    if (rules_.level_limit == 0) return {};
    RAGFS_RETURN_IF_ERROR(push_directory(root_));
    while (!frames_.empty()) {
      Frame& frame = frames_.back();
      if (frame.next == frame.children.size()) {
        forget_below(frame.dir);
        frames_.pop_back();
        continue;
      }
      // Matching a name can be expensive, so also check the deadline within a large directory.
      if (frame.next % kEntriesPerDeadlineCheck == kEntriesPerDeadlineCheck - 1 && ctx_.should_stop()) {
        return fail(ErrorCode::timeout, frame.dir.text());
      }
      const FileInfo& child = frame.children[frame.next++];
      const Result<Path> path = Path::join(frame.dir, child.name);
      if (!path) {  // too long to be accessed
        if (!rules_.on_unreadable) return std::unexpected(path.error());
        if (!std::exchange(frame.is_reported, true)) rules_.on_unreadable(frame.dir);
        continue;
      }
      const WalkItem item = make_item(*path, child, frames_.size());
      RAGFS_ASSIGN_OR_RETURN(const bool keep_going, visit(item));
      if (!keep_going) return {};
      if (!should_enter(item)) continue;
      RAGFS_RETURN_IF_ERROR(push_directory(*path));
    }
    return {};
  }

 private:
  WalkItem make_item(PathView path, const FileInfo& info, uint64_t depth) const {
    return {path, path.relative_to(root_).text().substr(1), depth, &info};
  }

  bool should_enter(const WalkItem& child) const {
    if (!child.info->is_dir() || (rules_.level_limit && child.depth >= *rules_.level_limit)) return false;
    return !rules_.enter || rules_.enter(child);
  }

  // Lists `dir` and pushes a frame for it. Skips a subdirectory that no longer exists.
  Result<void> push_directory(PathView dir) {
    // should_stop() covers the deadline and cancellation. An interrupt (Ctrl-C) is checked only once per directory.
    if (ctx_.should_stop() || is_interrupted()) return fail_at(ErrorCode::timeout, dir);
    Result<std::vector<FileInfo>> entries = list(dir);
    if (entries && rules_.on_listing) {
      if (Result<void> seen = rules_.on_listing(dir, *entries); !seen) entries = std::unexpected(seen.error());
    }
    if (!entries) {
      const bool skip = !frames_.empty() && (is_absence(entries.error().code) ||
                                             skip_unreadable(rules_.on_unreadable, dir, entries.error()));
      return skip ? Result<void>() : std::unexpected(std::move(entries.error()));
    }
    std::erase_if(*entries, [](const FileInfo& info) { return is_internal_name(info.name); });
    sort_children(*entries, rules_.order);
    if (rules_.sibling_order) std::ranges::stable_sort(*entries, std::cref(rules_.sibling_order));
    ++listed_;
    frames_.push_back({Path(dir), *std::move(entries)});
    return {};
  }

  Result<std::vector<FileInfo>> list(PathView dir) {
    RAGFS_RETURN_IF_ERROR(frames_.empty() ? prefetch_root() : prefetch_child(frames_.back(), dir));
    const auto found = prefetched_.find(dir.text());
    if (found == prefetched_.end()) {
      pages_.on_single_listing();
      return source_.list(dir);
    }
    pages_.on_prefetched_listing();
    return std::move(prefetched_.extract(found).mapped());
  }

  Result<void> keep(Result<WalkSource::Listings> listings) {
    RAGFS_RETURN_IF_ERROR(listings);
    for (auto& [path, entries] : *listings) prefetched_.try_emplace(path.text(), std::move(entries));
    return {};
  }

  Result<void> prefetch_root() {
    const WalkReach reach = rules_.level_limit == 1 ? WalkReach::unknown : rules_.reach;
    const bool is_limited = rules_.may_end_early || rules_.level_limit;
    return keep(source_.prefetch_root(root_, reach, is_limited ? WalkExtent::limited : WalkExtent::unlimited));
  }

  // `dir` is the current child of `frame`.
  Result<void> prefetch_child(Frame& frame, PathView dir) {
    if (prefetched_.contains(dir.text())) return {};
    RAGFS_RETURN_IF_ERROR(prefetch_siblings(frame));
    if (prefetched_.contains(dir.text()) || !source_.has_pages(rules_.reach)) return {};
    // The last page has ended inside `dir`. The next one starts at the first subdirectory that it lacks.
    if (has_prefetched_below(dir)) return {};
    const bool includes_siblings = lacks_next_sibling(frame);
    const bool is_last_level = rules_.level_limit == frames_.size() + 1;
    if (is_last_level && !includes_siblings) return {};  // the rest of the page would be of no use
    if (!pages_.try_spend()) return {};
    return keep(includes_siblings ? source_.prefetch_page(frame.dir, dir.name()) : source_.prefetch_page(dir, ""));
  }

  // Offers the current child of `frame` and the following subdirectories to the source, each at most once.
  Result<void> prefetch_siblings(Frame& frame) {
    if (frame.next <= frame.prefetch_end) return {};
    size_t max_dirs = source_.max_siblings();
    if (rules_.may_end_early) max_dirs = std::min(max_dirs, kFirstSiblings + 2 * listed_);
    std::vector<Path> dirs;
    for (size_t i = frame.next - 1; i < frame.children.size() && dirs.size() < max_dirs; ++i) {
      frame.prefetch_end = i + 1;
      if (ctx_.should_stop()) return fail_at(ErrorCode::timeout, frame.dir);
      std::optional<Path> path = path_to_enter(frame, i);
      if (path && !prefetched_.contains(path->text())) dirs.push_back(*std::move(path));
    }
    if (dirs.empty()) return {};
    return keep(source_.prefetch_siblings(std::vector<PathView>(dirs.begin(), dirs.end())));
  }

  // The path of a child of the innermost frame, if the walk will enter it.
  std::optional<Path> path_to_enter(const Frame& frame, size_t index) const {
    const FileInfo& child = frame.children[index];
    if (!child.is_dir()) return std::nullopt;
    Result<Path> path = Path::join(frame.dir, child.name);
    if (!path || !should_enter(make_item(*path, child, frames_.size()))) return std::nullopt;
    return *std::move(path);
  }

  bool lacks_next_sibling(const Frame& frame) const {
    for (size_t i = frame.next; i < frame.children.size() && !ctx_.should_stop(); ++i) {
      if (const std::optional<Path> path = path_to_enter(frame, i)) return !prefetched_.contains(path->text());
    }
    return false;
  }

  bool has_prefetched_below(PathView dir) const {
    const std::string prefix = std::string(dir.text()) + '/';
    const auto first = prefetched_.lower_bound(prefix);
    return first != prefetched_.end() && first->first.starts_with(prefix);
  }

  // A recursive listing also returns directories that the walk does not enter. '0' is the character after '/'.
  void forget_below(const Path& dir) {
    if (prefetched_.empty()) return;
    prefetched_.erase(prefetched_.lower_bound(dir.text() + '/'), prefetched_.lower_bound(dir.text() + '0'));
  }

  const Context& ctx_;
  const PathView root_;
  const WalkRules& rules_;
  WalkSource& source_;
  std::vector<Frame> frames_;
  size_t listed_ = 0;  // directories so far
  PageBudget pages_;
  std::map<std::string, std::vector<FileInfo>, std::less<>> prefetched_;  // by directory
};

}  // namespace

bool is_walked_before(std::string_view a, std::string_view b) {
  const auto rank = [](char c) { return c == '/' ? -1 : int{static_cast<unsigned char>(c)}; };
  return std::ranges::lexicographical_compare(a, b, {}, rank, rank);
}

bool skip_unreadable(const UnreadableSink& sink, PathView path, const Error& error) {
  // A denial without an errno means expired credentials or a wrong key. Skipping it would hide every file.
  if (!sink || error.code != ErrorCode::permission_denied || error.sys_errno == 0) return false;
  sink(path);
  return true;
}

Result<void> walk(WalkSource& source, PathView root, const WalkRules& rules, const WalkVisitor& visit) {
  return Walker(source, root, rules).run(visit);
}

Result<std::vector<TreeEntry>> walk_tree(WalkSource& source, PathView root, const TreeOptions& options) {
  std::vector<TreeEntry> entries;
  if (options.node_limit == 0) return entries;
  const WalkRules rules{.order = WalkOrder::directories_first,
                        .level_limit = options.level_limit,
                        .reach = WalkReach::all_listings,
                        .on_unreadable = options.on_unreadable,
                        .may_end_early = options.node_limit.has_value(),
                        .sibling_order = options.sibling_order};
  uint64_t count = 0;
  const Result<void> walked = walk(source, root, rules, [&](const WalkItem& item) -> Result<bool> {
    if (!options.show_hidden && !item.info->is_dir() && is_hidden_name(item.info->name)) return true;
    TreeEntry entry{std::string(item.path.text()), std::string(item.rel_path), *item.info};
    if (!options.on_entry) {
      entries.push_back(std::move(entry));
    } else if (!options.on_entry(std::move(entry))) {
      return false;
    }
    return ++count != options.node_limit;
  });
  RAGFS_RETURN_IF_ERROR(walked);
  return entries;
}

}  // namespace ragfs
