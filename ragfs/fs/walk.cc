#include "ragfs/fs/walk.h"

#include <algorithm>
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
  Walker(const Context& ctx, PathView root, const WalkRules& rules, const DirectorySource& source)
      : ctx_(ctx), root_(root), rules_(rules), source_(source) {}

  Result<void> run(const WalkVisitor& visit) {
    if (rules_.level_limit == 0) return {};
    if (Result<void> pushed = push_directory(root_); !pushed) return pushed;
    while (!frames_.empty()) {
      Frame& frame = frames_.back();
      if (frame.next == frame.children.size()) {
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
    Result<std::vector<FileInfo>> entries = source_.list(dir);
    if (!entries) {
      const bool skip = !frames_.empty() && (is_absence(entries.error().code) ||
                                             skip_unreadable(rules_.on_unreadable, dir, entries.error()));
      return skip ? Result<void>() : std::unexpected(std::move(entries.error()));
    }
    std::erase_if(*entries, [](const FileInfo& info) { return is_internal_name(info.name); });
    sort_children(*entries, rules_.order);
    frames_.push_back({Path(dir), *std::move(entries)});
    announce_subdirectories(frames_.back());
    return {};
  }

  void announce_subdirectories(const Frame& frame) const {
    if (!source_.upcoming) return;
    std::vector<Path> paths;
    for (const FileInfo& child : frame.children) {
      if (!child.is_dir()) continue;
      if (ctx_.should_stop()) return;
      Result<Path> path = Path::join(frame.dir, child.name);
      if (path && should_enter(make_item(*path, child, frames_.size()))) paths.push_back(*std::move(path));
    }
    if (!paths.empty()) source_.upcoming(paths);
  }

  const Context& ctx_;
  const PathView root_;
  const WalkRules& rules_;
  const DirectorySource& source_;
  std::vector<Frame> frames_;
};

}  // namespace

bool skip_unreadable(const UnreadableSink& sink, PathView path, const Error& error) {
  // A denial without an errno means expired credentials or a wrong key. Skipping it would hide every file.
  if (!sink || error.code != ErrorCode::permission_denied || error.sys_errno == 0) return false;
  sink(path);
  return true;
}

Result<void> walk(const Context& ctx, PathView root, const WalkRules& rules, const DirectorySource& source,
                  const WalkVisitor& visit) {
  return Walker(ctx, root, rules, source).run(visit);
}

Result<std::vector<TreeEntry>> walk_tree(const Context& ctx, PathView root, const TreeOptions& options,
                                         const DirectorySource& source) {
  std::vector<TreeEntry> entries;
  if (options.node_limit == 0) return entries;
  const WalkRules rules{.order = WalkOrder::directories_first,
                        .level_limit = options.level_limit,
                        .on_unreadable = options.on_unreadable};
  uint64_t count = 0;
  const Result<void> walked = walk(ctx, root, rules, source, [&](const WalkItem& item) -> Result<bool> {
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
