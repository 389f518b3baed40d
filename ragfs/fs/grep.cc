#include "ragfs/fs/grep.h"

#include <limits>
#include <map>
#include <string>
#include <utility>

#include "ragfs/fs/ignore_rules.h"
#include "ragfs/fs/line_search.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

constexpr uint64_t kReadBytes = uint64_t{4} << 20;
constexpr uint64_t kMaxIgnoreFileBytes = uint64_t{1} << 20;
constexpr uint64_t kMaxIgnoreBytes = uint64_t{4} << 20;  // of all ignore files that apply to one directory
// A path is matched against every ignore rule, so each of its bytes earns as much as this many bytes of text.
constexpr uint64_t kPathByteWeight = 256;
constexpr std::string_view kCostlyPattern =
    "the pattern is too expensive for this file; use smaller repetition counts or a simpler pattern";
constexpr std::string_view kCostlyIgnoreRules =
    "the .gitignore and .ignore files for this path are too large or too expensive; simplify them";

bool vanished(const Error& error) {
  return error.code == ErrorCode::not_found || error.code == ErrorCode::is_a_directory ||
         error.code == ErrorCode::not_a_directory;
}

class Grep {
 public:
  Grep(const Context& ctx, PathView root, const GrepOptions& options, const GrepStyle& style, const GrepSource& source,
       const GrepSink& sink, const LinePattern& pattern)
      : ctx_(ctx), root_(root), options_(options), style_(style), source_(source), sink_(sink), pattern_(pattern) {
    left_ = options.node_limit.value_or(std::numeric_limits<uint64_t>::max());
    // A path that is not in its one spelling excludes nothing.
    if (PathView::is_normal(options.exclude_path)) exclude_ = PathView::from_normal(options.exclude_path);
  }

  Result<void> run() {
    if (left_ == 0 || is_excluded(root_)) return {};
    const Result<FileInfo> info = source_.stat(root_);
    if (!info) return std::unexpected(info.error());
    if (!info->is_dir()) {
      const Result<bool> searched = search(root_, ".");
      return searched ? Result<void>{} : std::unexpected(searched.error());
    }
    WalkRules rules;
    rules.order = WalkOrder::by_name;
    rules.level_limit = options_.level_limit;
    if (!options_.recursive && rules.level_limit != 0) rules.level_limit = 1;
    rules.enter = [this](const WalkItem& item) { return !is_left_out(item); };
    DirectorySource directories;
    directories.list = [this](PathView dir) { return list(dir); };
    directories.upcoming = source_.directories.upcoming;
    Result<void> walked = walk(ctx_, root_, rules, directories, [this](const WalkItem& item) -> Result<bool> {
      const bool skipped = item.info->kind != FileKind::file || is_left_out(item);
      if (!budget_.ok()) return false;
      return skipped ? true : search(item.path, item.rel_path);
    });
    if (walked && !budget_.ok()) return std::unexpected(budget_.error(root_.text(), kCostlyIgnoreRules));
    return walked;
  }

 private:
  // The rules found in one directory; .ignore is asked before .gitignore.
  struct DirectoryRules {
    IgnoreRules ignore;
    IgnoreRules gitignore;
    uint64_t bytes = 0;
  };

  bool is_excluded(PathView path) const { return exclude_ && path.is_within(*exclude_); }

  bool is_left_out(const WalkItem& item) {
    if (is_excluded(item.path)) return true;
    // As rg: what a rule lets in is searched, hidden or not.
    const IgnoreRules::Verdict said =
        style_.ignore_files ? verdict_on(item.path, item.info->is_dir()) : IgnoreRules::Verdict::none;
    if (said != IgnoreRules::Verdict::none) return said == IgnoreRules::Verdict::ignore;
    return style_.skip_hidden && is_hidden_name(item.info->name);
  }

  // The nearest directory with a verdict decides; there, .ignore before .gitignore.
  IgnoreRules::Verdict verdict_on(PathView path, bool is_dir) {
    if (rules_.empty() || !budget_.earn(path.text().size() * kPathByteWeight)) return IgnoreRules::Verdict::none;
    for (const auto& verdict_of : {&DirectoryRules::ignore, &DirectoryRules::gitignore}) {
      for (PathView dir = path; dir != root_;) {
        dir = dir.parent();
        const auto found = rules_.find(dir.text());
        if (found == rules_.end()) continue;
        const IgnoreRules::Verdict verdict =
            (found->second.*verdict_of).judge(path.relative_to(dir).text().substr(1), is_dir, &budget_);
        if (verdict != IgnoreRules::Verdict::none) return verdict;
      }
    }
    return IgnoreRules::Verdict::none;
  }

  // Returns whether the search continues after `error`, and reports the error if so.
  bool skips(const Error& error) const {
    if (!style_.skip_unreadable || error.code != ErrorCode::permission_denied) return false;
    if (options_.on_unreadable) options_.on_unreadable(error);
    return true;
  }

  Result<std::vector<FileInfo>> list(PathView dir) {
    Result<std::vector<FileInfo>> entries = source_.directories.list(dir);
    if (!entries) {
      const bool pass = dir != root_ && skips(entries.error());
      return pass ? Result<std::vector<FileInfo>>{std::in_place} : std::move(entries);
    }
    if (!style_.ignore_files) return entries;
    // Rules of directories that the walk has left cannot be asked for any more.
    std::erase_if(rules_, [&](const auto& known) { return !dir.is_within(PathView::from_normal(known.first)); });
    DirectoryRules found;
    for (const FileInfo& info : *entries) {
      if (info.kind != FileKind::file) continue;
      if (info.name == ".gitignore") found.gitignore = load_rules(dir, info.name, found.bytes);
      if (info.name == ".ignore") found.ignore = load_rules(dir, info.name, found.bytes);
    }
    uint64_t bytes = found.bytes;
    for (const auto& known : rules_) bytes += known.second.bytes;
    if (bytes > kMaxIgnoreBytes) {
      return fail(ErrorCode::invalid_operation, std::string(dir.text()) + ": " + std::string(kCostlyIgnoreRules));
    }
    if (!found.ignore.empty() || !found.gitignore.empty()) rules_.emplace(dir.text(), std::move(found));
    return entries;
  }

  // An ignore file that cannot be read ignores nothing. Adds the size of the file to `bytes`.
  IgnoreRules load_rules(PathView dir, std::string_view name, uint64_t& bytes) const {
    const Result<Path> path = Path::join(dir, name);
    if (!path) return {};
    const Result<Bytes> text = source_.read(*path, 0, kMaxIgnoreFileBytes);
    if (!text) return {};
    bytes += text->size();
    return IgnoreRules::parse(text->view());
  }

  // Searches one file. False: the search is over.
  Result<bool> search(PathView path, std::string_view label) {
    const LineSearchOptions options{options_.before_context, options_.after_context, style_.skip_binary,
                                    style_.decode_bom};
    LineSearch search(pattern_, options, std::string(label), left_, sink_, budget_);
    uint64_t offset = 0;
    while (true) {
      if (ctx_.should_stop()) return fail(ErrorCode::timeout, std::string(path.text()));
      Result<Bytes> piece = source_.read(path, offset, kReadBytes);
      if (!piece) {
        const bool pass = path != root_ && (vanished(piece.error()) || skips(piece.error()));
        if (!pass) return std::unexpected(std::move(piece.error()));
        break;
      }
      if (!search.feed(piece->view()) || piece->size() < kReadBytes) break;
      offset += piece->size();
    }
    search.finish();
    if (!budget_.ok()) return std::unexpected(budget_.error(path.text(), kCostlyPattern));
    left_ -= search.found();
    return left_ > 0 && !search.stopped();
  }

  const Context& ctx_;
  const PathView root_;
  const GrepOptions& options_;
  const GrepStyle& style_;
  const GrepSource& source_;
  const GrepSink& sink_;
  const LinePattern& pattern_;
  SearchBudget budget_{ctx_};
  std::optional<PathView> exclude_;
  uint64_t left_ = 0;  // matches that may still be given
  std::map<std::string, DirectoryRules, std::less<>> rules_;
};

}  // namespace

Result<std::vector<SearchedFile>> files_to_search(const Context& ctx, PathView root, const GrepOptions& options,
                                                  const DirectorySource& directories) {
  const PathView excluded =
      PathView::is_normal(options.exclude_path) ? PathView::from_normal(options.exclude_path) : PathView();
  const auto left_out = [&](PathView one) { return !excluded.is_root() && one.is_within(excluded); };
  std::vector<SearchedFile> files;
  WalkRules rules;
  rules.level_limit = options.recursive ? options.level_limit : 1;
  rules.enter = [&](const WalkItem& item) { return !left_out(item.path); };
  const Result<void> walked = walk(ctx, root, rules, directories, [&](const WalkItem& item) -> Result<bool> {
    if (item.info->kind == FileKind::file && !left_out(item.path)) files.push_back({Path(item.path), item.info->size});
    return true;
  });
  if (!walked) return std::unexpected(walked.error());
  return files;
}

Result<void> walk_grep(const Context& ctx, PathView root, const GrepOptions& options, const GrepStyle& style,
                       const GrepSource& source, const GrepSink& sink) {
  const Result<LinePattern> pattern = LinePattern::compile(options.pattern, options.case_insensitive);
  if (!pattern) return std::unexpected(pattern.error());
  return Grep(ctx, root, options, style, source, sink, *pattern).run();
}

}  // namespace ragfs
