// The `cat` and `grep` commands.
#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "ragfs/base/result_macros.h"
#include "ragfs/cli/commands/command_support.h"
#include "ragfs/cli/commands/commands.h"
#include "ragfs/cli/output/json_list_printer.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/fs/file_reader.h"
#include "ragfs/fs/utf8.h"

namespace ragfs::cli {
namespace {

// A batch of `cat` holds only files up to kCatBatchedBytes. A range above kCatChunkBytes is read in chunks.
constexpr uint64_t kCatBatchedBytes = 2 << 20;
constexpr uint64_t kCatChunkBytes = 16 << 20;

Json context_lines_json(std::vector<GrepLine> lines) {
  Json list = Json::array();
  for (GrepLine& line : lines) list.push_back({{"line", line.line}, {"content", std::move(line.content)}});
  return list;
}

// Converts the path of a match, which is relative to the search root, to an absolute path.
std::string absolute_match_path(PathView root, const std::string& file) {
  if (file == ".") return std::string(root.text());
  return root.is_root() ? "/" + file : fmt::format("{}/{}", root.text(), file);
}

// Prints matches as "FILE:LINE:text" and context lines as "FILE-LINE-text", like grep(1).
class MatchPrinter {
 public:
  MatchPrinter(Console& console, PathView root, bool with_context)
      : console_(console), root_(root), with_context_(with_context) {}

  ~MatchPrinter() { print_pending(UINT64_MAX); }

  void print(GrepMatch&& match) {
    // The previous match's trailing context was held back, because this match may be one of those lines.
    print_pending(match.file == last_file_ ? match.line : UINT64_MAX);
    const uint64_t first = match.before.empty() ? match.line : match.before.front().line;
    const bool same_file = match.file == last_file_;
    if (with_context_ && last_line_ != 0 && (!same_file || first > last_line_ + 1)) console_.line("--");
    if (!same_file) last_line_ = 0;
    last_file_ = match.file;
    for (const GrepLine& line : match.before) print_line(line.line, line.content, '-');
    print_line(match.line, match.content, ':');
    pending_ = std::move(match.after);
  }

 private:
  void print_pending(uint64_t end_line) {
    for (const GrepLine& line : pending_) {
      if (line.line < end_line) print_line(line.line, line.content, '-');
    }
    pending_.clear();
  }

  void print_line(uint64_t line, std::string_view content, char separator) {
    if (line <= last_line_) return;  // already printed
    last_line_ = line;
    console_.out(fmt::format("{}{}{}{}",
                             console_.styled(Style::match, console_.name(absolute_match_path(root_, last_file_))),
                             separator, console_.styled(Style::good, fmt::format("{}", line)), separator));
    // In pieces, because escaping for a terminal multiplies the size.
    while (!content.empty()) console_.out(console_.name(take_utf8_piece(content)));
    console_.out("\n");
  }

  Console& console_;
  const PathView root_;
  const bool with_context_;
  std::string last_file_;
  uint64_t last_line_ = 0;
  std::vector<GrepLine> pending_;
};

// Returns how many bytes of a file `options` select; 0 if that is unknown.
uint64_t selected_bytes(const Result<FileInfo>& info, const CatOptions& options) {
  if (!info || info->is_dir()) return 0;
  const uint64_t rest = info->size - std::min(info->size, options.offset);
  return options.size == 0 ? rest : std::min(rest, options.size);
}

ExitCode print_chunks(Session& session, Instance& instance, PathView path, const CatOptions& options) {
  FileReader reader(instance.fs(), path, options.offset, options.size == 0 ? FileReader::kToEnd : options.size);
  const uint64_t chunk_bytes = instance.reads_whole(path) ? FileReader::kToEnd : kCatChunkBytes;
  while (!session.console().out_closed()) {
    // Each chunk has a new context, so that the timeout excludes the wait for standard output.
    const Result<Bytes> chunk = reader.next(session.context(), chunk_bytes);
    if (!chunk) return report_path_error(session, "cat", path, chunk.error());
    if (chunk->empty()) break;
    session.console().out(chunk->view());
  }
  return ExitCode::ok;
}

// Returns a regular expression that matches any line of `text` literally, as `grep -F` does.
std::string fixed_strings_pattern(std::string_view text) {
  std::string pattern;
  for (const char c : text) {
    if (std::string_view("\\.+*?()|[]{}^$").contains(c)) pattern += '\\';
    pattern += c == '\n' ? '|' : c;
  }
  return pattern;
}

Result<GrepOptions> grep_request(const GrepCommandOptions& options) {
  GrepOptions request;
  request.pattern = options.fixed_strings ? fixed_strings_pattern(options.pattern) : options.pattern;
  request.recursive = !options.flat;
  request.case_insensitive = options.ignore_case;
  request.filter = GrepFilter{.hidden = options.hidden, .no_ignore = options.no_ignore};
  if (!options.files_with_matches) request.node_limit = options.limit;
  request.level_limit = options.levels;
  request.before_context = std::max(options.before, options.context);
  request.after_context = std::max(options.after, options.context);
  if (!options.exclude.empty()) {
    RAGFS_ASSIGN_OR_RETURN(const Path exclude, Path::parse(options.exclude));
    request.exclude_path = exclude.text();
  }
  return request;
}

Json grep_match_json(PathView path, const GrepOptions& request, GrepMatch&& match) {
  Json item = json_with_name("path", absolute_match_path(path, match.file));
  add_name(item, "file", match.file);
  item["line"] = match.line;
  item["content"] = nullptr;  // the line comes last, because adding a key may copy the other values
  if (request.before_context > 0) item["before"] = context_lines_json(std::move(match.before));
  if (request.after_context > 0) item["after"] = context_lines_json(std::move(match.after));
  item["content"] = std::move(match.content);
  return item;
}

// Searches `path`, and prints each match as it is found. With -l, only the first match of each file counts.
ExitCode print_matches(Session& session, FileSystem& fs, const Context& context, PathView path,
                       const GrepCommandOptions& options, GrepOptions request) {
  Console& console = session.console();
  ExitCode unreadable_code = ExitCode::ok;
  request.on_unreadable = report_skipped(session, "grep", unreadable_code);
  MatchPrinter printer(console, path, request.before_context + request.after_context > 0);
  Json first = json_with_name("path", path.text());
  add_name(first, "pattern", options.pattern);
  JsonListPrinter matches(console, std::move(first), options.files_with_matches ? "files" : "matches");

  uint64_t count = 0;
  bool is_in_time = true;
  std::string last_file;
  const GrepSink print_file = [&](GrepMatch&& match) {
    if (count == options.limit) return false;
    if (match.file == last_file) return true;  // the matches of a file arrive together
    last_file = std::move(match.file);
    const std::string file = absolute_match_path(path, last_file);
    if (console.json()) is_in_time = matches.add(json_with_name("path", file), context.deadline);
    if (!console.json()) console.line(console.styled(Style::match, console.name(file)));
    return ++count != options.limit && is_in_time && !console.out_closed();
  };
  const GrepSink print_match = [&](GrepMatch&& match) {
    ++count;
    if (!console.json()) {
      printer.print(std::move(match));
      return !console.out_closed();
    }
    is_in_time = matches.add(grep_match_json(path, request, std::move(match)), context.deadline);
    return is_in_time && !console.out_closed();
  };
  Result<void> result = fs.grep(context, path, request, options.files_with_matches ? print_file : print_match);
  if (!is_in_time) result = fail(ErrorCode::timeout, "the matches were not printed in time; raise --timeout");
  if (!result) return report_path_error(session, "grep", path, result.error());

  const bool is_at_limit = count == options.limit;
  if (console.json()) {
    matches.finish({{"count", count}, {"more", is_at_limit}});
  } else if (is_at_limit) {
    console.warn("grep", "stopped at --limit; there may be more matches");
  }
  return first_failure(unreadable_code, count == 0 ? ExitCode::negative : ExitCode::ok);
}

}  // namespace

ExitCode run_cat(Session& session, const CatOptions& options) {
  Console& console = session.console();
  JsonArrayBuffer files;
  const bool whole_file = options.offset == 0 && options.size == 0;
  const auto print_batch = [&](Instance& instance, const Context& context, std::span<const PathView> paths) {
    // A failed stat counts as a small file, whose read reports the error. --json needs each file whole.
    std::vector<uint64_t> sizes(paths.size(), 0);
    if (!console.json()) {
      std::ranges::transform(instance.fs().stat_many(context, paths), sizes.begin(),
                             [&](const Result<FileInfo>& info) { return selected_bytes(info, options); });
    }
    const auto is_batched = [&](size_t i) { return whole_file && sizes[i] <= kCatBatchedBytes; };
    std::vector<PathView> batch;
    for (size_t i = 0; i < paths.size(); ++i) {
      if (is_batched(i)) batch.push_back(paths[i]);
    }
    std::vector<Result<Bytes>> contents = instance.fs().read_many(context, batch);
    ExitCode code = ExitCode::ok;
    for (size_t i = 0, next = 0; i < paths.size(); ++i) {
      if (sizes[i] > kCatChunkBytes) {
        code = first_failure(code, print_chunks(session, instance, paths[i], options));
        continue;
      }
      const Result<Bytes> data = is_batched(i)
                                     ? std::move(contents[next++])
                                     : instance.fs().read(session.context(), paths[i], options.offset, options.size);
      if (!data) {
        code = first_failure(code, report_path_error(session, "cat", paths[i], data.error()));
      } else if (console.json()) {
        Json item = json_with_name("path", paths[i].text());
        item["size"] = data->size();
        add_name(item, "content", data->view());
        files.add(json_text(std::move(item)));
      } else {
        console.out(data->view());
      }
    }
    return code;
  };
  constexpr size_t kFilesInMemory = 16;
  const ExitCode code = with_paths(session, "cat", options.paths, kFilesInMemory, print_batch);
  if (console.json()) console.print_json({{"files", Json::array()}}, "files", std::move(files));
  return code;
}

ExitCode run_grep(Session& session, const GrepCommandOptions& options) {
  return with_path(session, "grep", options.path, [&](Instance& instance, const Context& context, PathView path) {
    Result<GrepOptions> request = grep_request(options);
    if (!request) return session.console().report("grep", request.error());
    return print_matches(session, instance.fs(), context, path, options, *std::move(request));
  });
}

}  // namespace ragfs::cli
