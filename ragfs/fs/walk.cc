#include "ragfs/fs/walk.h"

#include <algorithm>
#include <map>
#include <string>
#include <utility>

#include "ragfs/base/interrupt.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

constexpr size_t kEntriesPerDeadlineCheck = 8;

// A directory on the path from the root to the current entry.
struct Frame {
  Path dir;
  std::vector<FileInfo> children;
  size_t next = 0;
  size_t entered = 0;        // subdirectories so far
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
    if (Result<void> pushed = push_directory(root_); !pushed) return pushed;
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
      const Result<bool> keep_going = visit(item);
      if (!keep_going) return std::unexpected(keep_going.error());
      if (!*keep_going) return {};
      if (!should_enter(item)) continue;
      ++frame.entered;
      if (Result<void> pushed = push_directory(*path); !pushed) return pushed;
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
    frames_.push_back({Path(dir), *std::move(entries)});
    return {};
  }

  Result<std::vector<FileInfo>> list(PathView dir) {
    if (!prefetched_.contains(dir.text())) {
      const WalkReach reach = rules_.level_limit == 1 ? WalkReach::unknown : rules_.reach;
      auto listings = frames_.empty() ? source_.prefetch_root(dir, reach) : prefetch_children(frames_.back());
      if (!listings) return std::unexpected(std::move(listings.error()));
      for (auto& [path, entries] : *listings) prefetched_.try_emplace(path.text(), std::move(entries));
    }
    const auto found = prefetched_.find(dir.text());
    if (found == prefetched_.end()) return source_.list(dir);
    return std::move(prefetched_.extract(found).mapped());
  }

  // Offers the current child of `frame` and the following subdirectories to the source, each at most once.
  Result<WalkSource::Listings> prefetch_children(Frame& frame) {
    if (frame.next <= frame.prefetch_end) return WalkSource::Listings();
    std::vector<Path> dirs;
    size_t obtained = frame.entered - 1;
    for (size_t i = frame.next - 1; i < frame.children.size() && dirs.size() < source_.max_siblings(); ++i) {
      frame.prefetch_end = i + 1;
      const FileInfo& child = frame.children[i];
      if (!child.is_dir()) continue;
      if (ctx_.should_stop()) return fail_at(ErrorCode::timeout, frame.dir);
      Result<Path> path = Path::join(frame.dir, child.name);
      if (!path || !should_enter(make_item(*path, child, frames_.size()))) continue;
      if (prefetched_.contains(path->text())) {
        ++obtained;
      } else {
        dirs.push_back(*std::move(path));
      }
    }
    if (dirs.empty()) return WalkSource::Listings();
    return source_.prefetch_siblings(std::vector<PathView>(dirs.begin(), dirs.end()), obtained);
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
                        .on_unreadable = options.on_unreadable};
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
  if (!walked) return std::unexpected(walked.error());
  return entries;
}

}  // namespace ragfs
