#include "ragfs/fs/search/grep.h"

#include <algorithm>
#include <array>
#include <cerrno>
#include <limits>
#include <map>
#include <memory>
#include <string>
#include <utility>

#include "ragfs/base/drop_value.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/search/ignore_rules.h"
#include "ragfs/fs/search/line_search.h"
#include "ragfs/fs/search/parallel_search.h"

namespace ragfs {
namespace {

constexpr uint64_t kChunkBytes = uint64_t{4} << 20;
constexpr uint64_t kMaxGrepBatchBytes = uint64_t{16} << 20;
// A smaller search would end before further threads have started.
constexpr uint64_t kSerialGrepFiles = 256;
constexpr uint64_t kSerialGrepBytes = uint64_t{4} << 20;
// Relative to the directory that they apply to, in order of precedence.
constexpr std::array<std::string_view, 3> kIgnoreFiles = {"/.ignore", "/.gitignore", "/.git/info/exclude"};
constexpr size_t kGitExcludeKind = 2;  // an index in kIgnoreFiles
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

struct GrepStyle {
  bool skip_hidden = false;      // files and directories whose name starts with '.', below the root
  bool text_only = false;        // skip binary files and decode byte order marks; see LineSearchOptions
  bool ignore_files = false;     // apply those at and below the root
  bool skip_unreadable = false;  // even without GrepOptions::on_unreadable
  // Summaries count as hidden, Git's exclude files apply too, and ignore rules match bytes instead of characters.
  bool as_upstream = false;
};

GrepStyle style_of(const GrepOptions& options, const FileSystemTraits& traits) {
  const bool ripgrep = traits.ripgrep_semantics && options.decoder == nullptr;
  return {.skip_hidden = options.filter ? !options.filter->hidden : ripgrep,
          .text_only = options.filter || ripgrep,
          .ignore_files = options.filter ? !options.filter->no_ignore : ripgrep && options.obeys_ignore_files,
          .skip_unreadable = ripgrep,
          .as_upstream = !options.filter};
}

Result<Bytes> decode_stored(const GrepOptions& options, PathView path, Result<Bytes> stored) {
  if (!stored || options.decoder == nullptr) return stored;
  return options.decoder->decode(path, *stored);
}

// Walks a directory and selects the files to search.
class FileSelector {
 public:
  FileSelector(WalkSource& source, PathView root, const GrepOptions& options, const GrepStyle& style,
               SearchBudget& budget)
      : root_(root), options_(options), style_(style), source_(source), budget_(budget) {
    // An exclude path that is not normalized excludes nothing.
    if (PathView::is_normal(options.exclude_path)) exclude_ = PathView::from_normal(options.exclude_path);
  }

  bool is_excluded(PathView path) const { return exclude_ && path.is_within(*exclude_); }

  Result<void> for_each_file(const UnreadableSink& on_unreadable, const WalkVisitor& visit) {
    WalkRules rules;
    rules.order = WalkOrder::by_name;
    rules.level_limit = options_.level_limit;
    rules.reach = WalkReach::all_files;
    rules.may_end_early = options_.node_limit.has_value();
    rules.on_unreadable = on_unreadable;
    if (!options_.recursive && rules.level_limit != 0) rules.level_limit = 1;
    rules.enter = [&](const WalkItem& item) { return !should_skip(item); };
    if (style_.ignore_files) rules.on_listing = std::bind_front(&FileSelector::load_rules, this);
    Result<void> walked = walk(source_, root_, rules, [&](const WalkItem& item) -> Result<bool> {
      const bool skipped = item.info->kind != FileKind::file || should_skip(item);
      if (!budget_.ok()) return false;  // the ignore rules exhausted the budget; reported after the walk
      return skipped ? true : visit(item);
    });
    if (walked && !budget_.ok()) return std::unexpected(budget_.error(root_.text(), kCostlyIgnoreRules));
    return walked;
  }

 private:
  struct DirectoryRules {
    std::array<IgnoreRules, kIgnoreFiles.size()> files;
    uint64_t bytes = 0;
  };

  bool should_skip(const WalkItem& item) {
    if (is_excluded(item.path) || (options_.decoder != nullptr && item.path == options_.decoder->unlisted)) return true;
    if (style_.as_upstream && item.info->name == kCleanupMarkerName) return true;
    // As in ripgrep, a file that a "!" rule includes is searched even if it is hidden.
    const IgnoreRules::Verdict verdict =
        style_.ignore_files ? ignore_verdict(item.path, item.info->is_dir()) : IgnoreRules::Verdict::none;
    if (verdict != IgnoreRules::Verdict::none) return verdict == IgnoreRules::Verdict::ignore;
    if (!style_.as_upstream && is_summary(*item.info)) return false;
    return style_.skip_hidden && is_hidden_name(item.info->name);
  }

  // All .ignore files take precedence over all .gitignore files, and so on. Within each kind, the nearest directory
  // with a matching rule decides.
  IgnoreRules::Verdict ignore_verdict(PathView path, bool is_dir) {
    const GlobalIgnore* const global = options_.global_ignore;
    if (rules_.empty() && global == nullptr) return IgnoreRules::Verdict::none;
    if (!budget_.earn(path.text().size() * kPathByteWeight)) return IgnoreRules::Verdict::none;
    for (size_t kind = 0; kind < kIgnoreFiles.size(); ++kind) {
      for (PathView dir = path; dir != root_;) {
        dir = dir.parent();
        const auto found = rules_.find(dir.text());
        if (found == rules_.end()) continue;
        const IgnoreRules::Verdict verdict =
            found->second.files[kind].evaluate(path.relative_to(dir).text().substr(1), is_dir, &budget_);
        if (verdict != IgnoreRules::Verdict::none) return verdict;
      }
    }
    return global != nullptr ? global->evaluate(path, is_dir, &budget_) : IgnoreRules::Verdict::none;
  }

  // Returns the index in kIgnoreFiles of the file that a directory entry is or contains.
  std::optional<size_t> ignore_file_kind(const FileInfo& info) const {
    if (style_.as_upstream && info.name == ".git") return kGitExcludeKind;
    if (info.is_dir()) return std::nullopt;
    for (size_t kind = 0; kind < kGitExcludeKind; ++kind) {
      if (info.name == kIgnoreFiles[kind].substr(1)) return kind;
    }
    return std::nullopt;
  }

  Result<void> load_rules(PathView dir, const std::vector<FileInfo>& entries) {
    // Drop the rules of directories that the walk has left.
    std::erase_if(rules_, [&](const auto& entry) { return !dir.is_within(PathView::from_normal(entry.first)); });
    DirectoryRules found;
    for (const FileInfo& info : entries) {
      const std::optional<size_t> kind = ignore_file_kind(info);
      if (!kind) continue;
      const Result<Path> path = Path::concat(dir, PathView::from_normal(kIgnoreFiles[*kind]));
      if (!path) continue;
      const bool is_file = *kind != kGitExcludeKind && info.kind == FileKind::file;
      const Result<Bytes> text = read_rules(*path, is_file);
      if (!text && has_no_rules(text.error())) continue;
      RAGFS_RETURN_IF_ERROR(text);
      found.bytes += text->size();
      found.files[*kind] = IgnoreRules::parse(text->view(), {.match_bytes = style_.as_upstream});
    }
    uint64_t bytes = found.bytes;
    for (const auto& entry : rules_) bytes += entry.second.bytes;
    if (bytes > IgnoreRules::kMaxBytes || std::ranges::any_of(found.files, &IgnoreRules::is_truncated)) {
      return fail(ErrorCode::invalid_operation, std::string(dir.text()) + ": " + std::string(kCostlyIgnoreRules));
    }
    if (found.bytes > 0) rules_.emplace(dir.text(), std::move(found));
    return {};
  }

  // An ignore file that is gone or may not be read ignores nothing. A storage failure must not change the results.
  static bool has_no_rules(const Error& error) {
    return was_removed(error) || error.code == ErrorCode::permission_denied || error.sys_errno == ELOOP;
  }

  // `is_file`: a listing shows a regular file. Otherwise `path` may be a symlink to one.
  Result<Bytes> read_rules(PathView path, bool is_file) const {
    if (!is_file) {
      RAGFS_ASSIGN_OR_RETURN(const FileInfo target, source_.fs().stat(source_.ctx(), path));
      if (target.kind != FileKind::file) return Bytes();
    }
    const uint64_t size = options_.decoder != nullptr ? 0 : IgnoreRules::kMaxBytes + 1;
    return decode_stored(options_, path, source_.read(path, 0, size));
  }

  const PathView root_;
  const GrepOptions& options_;
  const GrepStyle style_;
  WalkSource& source_;
  SearchBudget& budget_;
  std::optional<PathView> exclude_;
  std::map<std::string, DirectoryRules, std::less<>> rules_;
};

// Searches the selected files. They pass through up to three stages, each of which keeps their order:
// 1. add(): in a large search, a ParallelSearch finds the matches of most files.
// 2. enqueue(): if the source reads in batches, the files wait until a batch is full.
// 3. search() handles the files that are still unsearched, and emit() the others.
class Grep {
 public:
  Grep(WalkSource& source, PathView root, const GrepOptions& options, const GrepSink& sink, const LinePattern& pattern)
      : ctx_(source.ctx()),
        root_(root),
        options_(options),
        style_(style_of(options, source.fs().traits())),
        source_(source),
        sink_(sink),
        pattern_(pattern) {
    matches_left_ = options.node_limit.value_or(std::numeric_limits<uint64_t>::max());
    if (!on_unreadable_ && style_.skip_unreadable) on_unreadable_ = [](PathView) {};
  }

  Result<void> run() {
    FileSelector selector(source_, root_, options_, style_, budget_);
    if (matches_left_ == 0 || selector.is_excluded(root_)) return {};
    if (!options_.files.empty()) return traits_.files == FileModel::consumed ? Result<void>() : search_named_files();
    const Result<FileInfo> info = source_.fs().stat(ctx_, root_);
    if (!info || traits_.files == FileModel::consumed) return drop_value(info);
    if (!info->is_dir()) return drop_value(search({Path(root_), info->size}));
    // The queued files come before the directory that the walk reports or fails at, and may end the search.
    const UnreadableSink in_order = [this](PathView dir) {
      if (flush()) on_unreadable_(dir);
    };
    const Result<void> walked = selector.for_each_file(
        on_unreadable_ ? in_order : nullptr,
        [this](const WalkItem& file) -> Result<bool> { return add({Path(file.path), file.info->size}); });
    if (budget_.ok()) flush();
    return outcome_.value_or(false) ? walked : drop_value(outcome_);
  }

 private:
  struct QueuedFile : GrepFile {
    bool is_batched = false;
  };

  Result<void> search_named_files() {
    constexpr size_t kStatsPerBatch = 256;
    for (std::span<const PathView> rest = options_.files; !rest.empty() && outcome_.value_or(false);) {
      const std::span<const PathView> batch = rest.first(std::min(rest.size(), kStatsPerBatch));
      rest = rest.subspan(batch.size());
      std::vector<Result<FileInfo>> infos = source_.fs().stat_many(ctx_, batch);
      for (size_t i = 0; i < batch.size() && outcome_.value_or(false); ++i) {
        if (infos[i]) {
          if (infos[i]->kind == FileKind::file) add({Path(batch[i]), infos[i]->size});
        } else if (!is_absence(infos[i].error().code) && flush()) {  // the earlier files may end the search
          RAGFS_RETURN_IF_ERROR(skip_or_fail(batch[i], std::move(infos[i].error())));
        }
      }
    }
    flush();
    return drop_value(outcome_);
  }

  // The methods up to search_queue() return false if the search has ended; see outcome_.
  bool add(GrepFile file) {
    if (!outcome_.value_or(false)) return false;
    if (!is_large_ && (++added_files_ > kSerialGrepFiles || searched_bytes_ > kSerialGrepBytes)) {
      is_large_ = true;
      const size_t threads = source_.search_threads();
      if (threads > 1) {
        parallel_ = std::make_unique<ParallelSearch>(source_, options_, pattern_, line_options_, threads);
      }
    }
    if (!parallel_) return enqueue(std::move(file));
    return !parallel_->add(std::move(file)) || take_parallel_results(/*drain=*/false);
  }

  bool flush() {
    return outcome_.value_or(false) && (!parallel_ || take_parallel_results(/*drain=*/true)) && search_queue();
  }

  bool take_parallel_results(bool drain) {
    while (true) {
      Result<std::vector<GrepFile>> files = parallel_->take(drain);
      if (!files) outcome_ = std::unexpected(files.error());
      if (!files || files->empty()) return files.has_value();
      for (GrepFile& file : *files) {
        if (!enqueue(std::move(file))) return false;
      }
    }
  }

  bool enqueue(GrepFile file) {
    if (queue_.empty() && (file.matches || batch_files_ == 0)) {
      outcome_ = file.matches ? emit(file) : search(file);
      return outcome_.value_or(false);
    }
    const bool is_rejected = traits_.is_unlistable(file.path);  // read alone, for its error
    // An object store needs more requests to distinguish an empty file from a directory.
    if (file.listed_bytes == 0 && traits_.has_prefix_directories() && !is_rejected) return true;
    const bool is_batched = !file.matches && !is_rejected && file.listed_bytes <= batching_.max_file_bytes;
    if (is_batched) queued_bytes_ += file.listed_bytes;
    queue_.push_back({std::move(file), is_batched});
    return (queue_.size() < batch_files_ && queued_bytes_ < kMaxGrepBatchBytes) || search_queue();
  }

  bool search_queue() {
    std::vector<QueuedFile> files = std::exchange(queue_, {});
    queued_bytes_ = 0;
    batch_files_ = std::min(batch_files_ * 2, batching_.max_files);
    std::vector<PathView> batch;
    for (const QueuedFile& file : files) {
      if (file.is_batched) batch.push_back(file.path);
    }
    std::vector<Result<Bytes>> contents;
    if (!batch.empty()) contents = source_.read_many(batch);
    auto content = contents.begin();
    for (QueuedFile& file : files) {
      if (file.is_batched) {
        outcome_ = search(file, std::move(*content++));
      } else {
        outcome_ = file.matches ? emit(file) : search(file);
      }
      if (!outcome_.value_or(false)) break;
    }
    return outcome_.value_or(false);
  }

  std::string label_of(PathView file) const {
    return std::string(file == root_ ? "." : file.relative_to(root_).text().substr(1));
  }

  // Passes the matches of a searched file to the sink. Returns false if the search should stop.
  Result<bool> emit(GrepFile& file) {
    for (GrepMatch& match : *file.matches) {
      if (ctx_.should_stop()) return fail_at(ErrorCode::timeout, file.path);
      match.file = label_of(file.path);
      if (!sink_(std::move(match)) || --matches_left_ == 0) return false;
    }
    return true;
  }

  // Searches one file. `whole` is the result of reading it, if that was done. Returns false if the search should stop.
  Result<bool> search(const GrepFile& file, std::optional<Result<Bytes>> whole = {}) {
    const PathView path = file.path;
    if (options_.decoder != nullptr) {  // it needs the whole file
      if (!whole) whole = source_.read(path, 0, 0);
      const bool was_read = whole->has_value();
      whole = decode_stored(options_, path, *std::move(whole));
      if (was_read && !*whole && !options_.files.empty() && on_unreadable_) {
        on_unreadable_(path);
        return true;
      }
    }
    const uint64_t max_matches = options_.first_match_only ? 1 : matches_left_;
    LineSearch search(pattern_, line_options_, label_of(path), max_matches, sink_, budget_);
    RAGFS_RETURN_IF_ERROR(feed_chunks(search, file, whole));
    search.finish();
    if (!budget_.ok()) return std::unexpected(budget_.error(path.text(), kCostlyPattern));
    if (const std::string_view limit = search.exceeded_limit(); !limit.empty()) {
      return fail(ErrorCode::invalid_operation, std::string(path.text()) + ": " + std::string(limit));
    }
    matches_left_ -= search.found();
    return matches_left_ > 0 && !search.stopped();
  }

  Result<void> feed_chunks(LineSearch& lines, const GrepFile& file, const std::optional<Result<Bytes>>& whole) {
    const PathView path = file.path;
    uint64_t offset = 0;
    while (true) {
      if (ctx_.should_stop() || is_interrupted()) return fail_at(ErrorCode::timeout, path);
      Result<Bytes> chunk = read_chunk(path, offset, whole);
      if (!chunk) return skip_or_fail(path, std::move(chunk.error()));
      if (offset == 0) {
        Result<uint64_t> size = whole ? (*whole)->size() : size_of(file, chunk->size());
        if (!size) return skip_or_fail(path, std::move(size.error()));
        lines.set_file_size(*size);
      }
      searched_bytes_ += chunk->size();
      const bool wants_more = lines.feed(chunk->view());
      if (!wants_more || chunk->size() < kChunkBytes) return {};
      offset += chunk->size();
    }
  }

  Result<uint64_t> size_of(const GrepFile& file, uint64_t first_chunk_bytes) {
    if (first_chunk_bytes < kChunkBytes) return first_chunk_bytes;
    if (file.listed_bytes >= kChunkBytes) return file.listed_bytes;
    RAGFS_ASSIGN_OR_RETURN(const FileInfo info, source_.fs().stat(ctx_, file.path));
    return info.size;
  }

  Result<Bytes> read_chunk(PathView path, uint64_t offset, const std::optional<Result<Bytes>>& whole) {
    if (!whole) return source_.read(path, offset, kChunkBytes);
    RAGFS_RETURN_IF_ERROR(*whole);
    return (*whole)->slice(offset, kChunkBytes);
  }

  // Handles a failed read. A file that the walk has found may be skipped, but not one that the caller has named.
  Result<void> skip_or_fail(PathView path, Error error) {
    if (path == root_) return std::unexpected(std::move(error));
    if (was_removed(error) || skip_unreadable(on_unreadable_, path, error)) return {};
    return std::unexpected(std::move(error));
  }

  const Context& ctx_;
  const PathView root_;
  const GrepOptions& options_;
  const GrepStyle style_;
  WalkSource& source_;
  const GrepSink& sink_;
  const LinePattern& pattern_;
  const LineSearchOptions line_options_{options_.before_context, options_.after_context, style_.text_only,
                                        style_.text_only};
  UnreadableSink on_unreadable_ = options_.on_unreadable;
  SearchBudget budget_{ctx_};  // limits the CPU time of matching; input earns it and matching spends it
  uint64_t matches_left_ = 0;  // remaining under node_limit
  const FileSystemTraits& traits_ = source_.fs().traits();

  const ReadBatching batching_ = source_.read_batching(options_);
  size_t batch_files_ = batching_.first_files;
  std::vector<QueuedFile> queue_;
  uint64_t queued_bytes_ = 0;    // of the batched files, as listed
  Result<bool> outcome_ = true;  // of the latest file

  uint64_t added_files_ = 0;
  uint64_t searched_bytes_ = 0;
  bool is_large_ = false;
  std::unique_ptr<ParallelSearch> parallel_;
};

}  // namespace

Result<void> walk_grep(WalkSource& source, PathView root, const GrepOptions& options, const GrepSink& sink) {
  RAGFS_ASSIGN_OR_RETURN(const LinePattern pattern, LinePattern::compile(options.pattern, options.case_insensitive));
  return Grep(source, root, options, sink, pattern).run();
}

}  // namespace ragfs
