#include "ragfs/fs/grep.h"

#include <algorithm>
#include <limits>
#include <map>
#include <string>
#include <utility>

#include "ragfs/base/interrupt.h"
#include "ragfs/fs/ignore_rules.h"
#include "ragfs/fs/line_search.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

constexpr uint64_t kChunkBytes = uint64_t{4} << 20;
constexpr uint64_t kMaxIgnoreBytes = uint64_t{4} << 20;  // total of the ignore files that apply to one directory
// A path is matched against every ignore rule, so each of its bytes earns as much search budget as this many bytes of
// file content.
constexpr uint64_t kPathByteWeight = 256;
constexpr std::string_view kCostlyPattern =
    "the pattern is too expensive for this file; use smaller repetition counts or a simpler pattern";
constexpr std::string_view kCostlyIgnoreRules =
    "the .gitignore and .ignore files for this path are too large or too expensive; simplify them";

// True if a listed file has since been removed, or replaced by a directory.
bool was_removed(const Error& error) { return is_absence(error.code) || error.code == ErrorCode::is_a_directory; }

bool is_summary(const FileInfo& info) {
  return !info.is_dir() && (info.name == ".abstract.md" || info.name == ".overview.md");
}

GrepStyle effective_style(const GrepOptions& options, const GrepStyle& backend_style) {
  if (!options.filter) return backend_style;
  return {.skip_hidden = !options.filter->hidden,
          .skip_binary = true,
          .ignore_files = !options.filter->no_ignore,
          .decode_bom = true,
          .skip_unreadable = backend_style.skip_unreadable,
          .keep_summaries = true};
}

// Walks a directory and selects the files to search.
class FileSelector {
 public:
  FileSelector(const Context& ctx, PathView root, const GrepOptions& options, const GrepStyle& style,
               const GrepSource& source, SearchBudget& budget)
      : ctx_(ctx), root_(root), options_(options), style_(style), source_(source), budget_(budget) {
    // An exclude path that is not normalized excludes nothing.
    if (PathView::is_normal(options.exclude_path)) exclude_ = PathView::from_normal(options.exclude_path);
  }

  bool is_excluded(PathView path) const { return exclude_ && path.is_within(*exclude_); }

  // Omits the files that are searched before `first`.
  Result<void> for_each_file(const UnreadableSink& on_unreadable, const WalkVisitor& visit,
                             std::optional<PathView> first = {}) {
    const auto is_omitted = [&](const WalkItem& item) {
      return (first && is_searched_before(item.path, *first)) || should_skip(item);
    };
    WalkRules rules;
    rules.order = WalkOrder::by_name;
    rules.level_limit = options_.level_limit;
    rules.on_unreadable = on_unreadable;
    if (!options_.recursive && rules.level_limit != 0) rules.level_limit = 1;
    rules.enter = [&](const WalkItem& item) { return !is_omitted(item); };
    const DirectorySource directories{[this](PathView dir) { return list(dir); }, source_.directories.upcoming};
    Result<void> walked = walk(ctx_, root_, rules, directories, [&](const WalkItem& item) -> Result<bool> {
      const bool skipped = item.info->kind != FileKind::file || is_omitted(item);
      if (!budget_.ok()) return false;  // the ignore rules exhausted the budget; reported after the walk
      return skipped ? true : visit(item);
    });
    if (walked && !budget_.ok()) return std::unexpected(budget_.error(root_.text(), kCostlyIgnoreRules));
    return walked;
  }

 private:
  struct DirectoryRules {
    IgnoreRules ignore;
    IgnoreRules gitignore;
    uint64_t bytes = 0;
  };

  bool should_skip(const WalkItem& item) {
    if (is_excluded(item.path)) return true;
    // As in ripgrep, a file that a "!" rule includes is searched even if it is hidden.
    const IgnoreRules::Verdict verdict =
        style_.ignore_files ? ignore_verdict(item.path, item.info->is_dir()) : IgnoreRules::Verdict::none;
    if (verdict != IgnoreRules::Verdict::none) return verdict == IgnoreRules::Verdict::ignore;
    if (style_.keep_summaries && is_summary(*item.info)) return false;
    return style_.skip_hidden && is_hidden_name(item.info->name);
  }

  // All .ignore files take precedence over all .gitignore files. Within each kind, the nearest directory with a
  // matching rule decides.
  IgnoreRules::Verdict ignore_verdict(PathView path, bool is_dir) {
    if (rules_.empty() || !budget_.earn(path.text().size() * kPathByteWeight)) return IgnoreRules::Verdict::none;
    for (const auto& rule_file : {&DirectoryRules::ignore, &DirectoryRules::gitignore}) {
      for (PathView dir = path; dir != root_;) {
        dir = dir.parent();
        const auto found = rules_.find(dir.text());
        if (found == rules_.end()) continue;
        const IgnoreRules::Verdict verdict =
            (found->second.*rule_file).evaluate(path.relative_to(dir).text().substr(1), is_dir, &budget_);
        if (verdict != IgnoreRules::Verdict::none) return verdict;
      }
    }
    return IgnoreRules::Verdict::none;
  }

  Result<std::vector<FileInfo>> list(PathView dir) {
    Result<std::vector<FileInfo>> entries = source_.directories.list(dir);
    if (!entries || !style_.ignore_files) return entries;
    // Drop the rules of directories that the walk has left.
    std::erase_if(rules_, [&](const auto& entry) { return !dir.is_within(PathView::from_normal(entry.first)); });
    DirectoryRules found;
    for (const FileInfo& info : *entries) {
      if (info.kind != FileKind::file || (info.name != ".gitignore" && info.name != ".ignore")) continue;
      const Result<Bytes> text = read_rules(dir, info.name);
      if (!text) return std::unexpected(text.error());
      found.bytes += text->size();
      (info.name == ".ignore" ? found.ignore : found.gitignore) = IgnoreRules::parse(text->view());
    }
    uint64_t bytes = found.bytes;
    for (const auto& entry : rules_) bytes += entry.second.bytes;
    if (bytes > kMaxIgnoreBytes || found.ignore.is_truncated() || found.gitignore.is_truncated()) {
      return fail(ErrorCode::invalid_operation, std::string(dir.text()) + ": " + std::string(kCostlyIgnoreRules));
    }
    if (!found.ignore.empty() || !found.gitignore.empty()) rules_.emplace(dir.text(), std::move(found));
    return entries;
  }

  // An ignore file that is gone or may not be read ignores nothing. A storage failure must not change the results.
  Result<Bytes> read_rules(PathView dir, std::string_view name) const {
    const Result<Path> path = Path::join(dir, name);
    if (!path) return Bytes();
    const auto& read = source_.read_unordered ? source_.read_unordered : source_.read;
    Result<Bytes> text = read(*path, 0, kMaxIgnoreBytes + 1);
    if (!text && (was_removed(text.error()) || text.error().code == ErrorCode::permission_denied)) return Bytes();
    return text;
  }

  const Context& ctx_;
  const PathView root_;
  const GrepOptions& options_;
  const GrepStyle style_;
  const GrepSource& source_;
  SearchBudget& budget_;
  std::optional<PathView> exclude_;
  std::map<std::string, DirectoryRules, std::less<>> rules_;
};

class Grep {
 public:
  Grep(const Context& ctx, PathView root, const GrepOptions& options, const GrepStyle& style, const GrepSource& source,
       const GrepSink& sink, const LinePattern& pattern)
      : ctx_(ctx), root_(root), options_(options), style_(style), source_(source), sink_(sink), pattern_(pattern) {
    matches_left_ = options.node_limit.value_or(std::numeric_limits<uint64_t>::max());
    if (!on_unreadable_ && style.skip_unreadable) on_unreadable_ = [](PathView) {};
  }

  Result<void> run() {
    FileSelector selector(ctx_, root_, options_, style_, source_, budget_);
    if (matches_left_ == 0 || selector.is_excluded(root_)) return {};
    const Result<FileInfo> info = source_.stat(root_);
    if (!info) return std::unexpected(info.error());
    if (!info->is_dir()) {
      const Result<bool> searched = search(root_, ".");
      return searched ? Result<void>{} : std::unexpected(searched.error());
    }
    return selector.for_each_file(on_unreadable_,
                                  [this](const WalkItem& item) { return search(item.path, item.rel_path); });
  }

 private:
  // Searches one file. `label` is the file name in its matches: the path relative to the root, or "." for the root.
  // Returns false if the whole search should stop.
  Result<bool> search(PathView path, std::string_view label) {
    const LineSearchOptions options{options_.before_context, options_.after_context, style_.skip_binary,
                                    style_.decode_bom};
    LineSearch search(pattern_, options, std::string(label), matches_left_, sink_, budget_);
    uint64_t offset = 0;
    while (true) {
      if (ctx_.should_stop() || is_interrupted()) return fail_at(ErrorCode::timeout, path);
      Result<Bytes> chunk = source_.read(path, offset, kChunkBytes);
      if (!chunk) {
        const bool skip =
            path != root_ && (was_removed(chunk.error()) || skip_unreadable(on_unreadable_, path, chunk.error()));
        if (!skip) return std::unexpected(std::move(chunk.error()));
        break;
      }
      if (!search.feed(chunk->view()) || chunk->size() < kChunkBytes) break;
      offset += chunk->size();
    }
    search.finish();
    if (!budget_.ok()) return std::unexpected(budget_.error(path.text(), kCostlyPattern));
    if (const std::string_view limit = search.exceeded_limit(); !limit.empty()) {
      return fail(ErrorCode::invalid_operation, std::string(path.text()) + ": " + std::string(limit));
    }
    matches_left_ -= search.found();
    return matches_left_ > 0 && !search.stopped();
  }

  const Context& ctx_;
  const PathView root_;
  const GrepOptions& options_;
  const GrepStyle style_;
  const GrepSource& source_;
  const GrepSink& sink_;
  const LinePattern& pattern_;
  UnreadableSink on_unreadable_ = options_.on_unreadable;
  SearchBudget budget_{ctx_};  // limits the CPU time of matching; input earns it and matching spends it
  uint64_t matches_left_ = 0;  // remaining under node_limit
};

}  // namespace

bool is_searched_before(PathView path, PathView file) {
  // With '/' before all other bytes, paths compare component by component.
  const auto rank = [](char c) { return c == '/' ? -1 : static_cast<unsigned char>(c); };
  return !file.is_within(path) && std::ranges::lexicographical_compare(path.text(), file.text(), {}, rank, rank);
}

Result<std::vector<SearchedFile>> files_to_search(const Context& ctx, PathView root, const GrepOptions& options,
                                                  const GrepSource& source, std::optional<PathView> first) {
  constexpr size_t kMaxBytes = 2 << 20;
  constexpr size_t kOverheadBytes = 128;  // per file, including the caller's index
  SearchBudget budget{ctx};
  FileSelector selector(ctx, root, options, effective_style(options, GrepStyle::everything()), source, budget);
  UnreadableSink on_unreadable;
  if (options.on_unreadable) on_unreadable = [](PathView) {};  // the search itself reports them
  std::vector<SearchedFile> files;
  size_t bytes = 0;
  const auto add = [&](const WalkItem& item) -> Result<bool> {
    // A directory's listing is in memory anyway, and each further call would sort it again.
    if (first && bytes > kMaxBytes && item.path.parent() != files.back().path.view().parent()) return false;
    files.push_back({Path(item.path), item.info->size});
    bytes += item.path.text().size() + kOverheadBytes;
    return true;
  };
  const Result<void> walked = selector.for_each_file(on_unreadable, add, first);
  if (!walked) return std::unexpected(walked.error());
  return files;
}

Result<void> walk_grep(const Context& ctx, PathView root, const GrepOptions& options, const GrepStyle& style,
                       const GrepSource& source, const GrepSink& sink) {
  const Result<LinePattern> pattern = LinePattern::compile(options.pattern, options.case_insensitive);
  if (!pattern) return std::unexpected(pattern.error());
  return Grep(ctx, root, options, effective_style(options, style), source, sink, *pattern).run();
}

}  // namespace ragfs
