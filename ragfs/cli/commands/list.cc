// The `ls`, `tree`, `stat` and `glob` commands.
#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <nlohmann/json.hpp>

#include "ragfs/base/result_macros.h"
#include "ragfs/base/spool.h"
#include "ragfs/base/time_text.h"
#include "ragfs/cli/commands/command_support.h"
#include "ragfs/cli/commands/commands.h"
#include "ragfs/cli/output/json_list_printer.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/runtime/health/health_probe.h"

namespace ragfs::cli {
namespace {

Style style_of(FileKind kind) {
  if (kind == FileKind::directory) return Style::directory;
  return kind == FileKind::other ? Style::other : Style::plain;
}

std::string display_name(const Console& console, const FileInfo& info) {
  return console.styled(style_of(info.kind), console.name(info.name)) + (info.is_dir() && info.name != "/" ? "/" : "");
}

void print_entries(Console& console, const std::vector<FileInfo>& entries, const LsOptions& options) {
  size_t width = 1;
  const auto size_text = [&](const FileInfo& info) {
    return options.human ? format_bytes(info.size) : fmt::format("{}", info.size);
  };
  if (options.long_format) {
    for (const FileInfo& info : entries) width = std::max(width, size_text(info).size());
  }
  for (const FileInfo& info : entries) {
    if (console.out_closed()) return;
    if (options.long_format) {
      console.out(
          fmt::format("{}  {:>{}}  {}  ", format_mode(info), size_text(info), width, format_local_time(info.mtime_ns)));
    }
    console.line(display_name(console, info));
  }
}

// Draws the entries of a tree. A line shows whether its entry has a later sibling, which is known only after all of
// the entry's descendants. The lines therefore wait in a Spool, and memory holds one bit for each.
class TreeDrawing {
 public:
  // Entries arrive in depth-first order. Returns false after a failure, which print() reports.
  bool add(size_t depth, std::string_view name) {
    if (depth < latest_.size()) is_last_[latest_[depth]] = false;
    latest_.resize(depth + 1);
    latest_[depth] = is_last_.size();
    is_last_.push_back(true);
    status_ = records_.append(fmt::format("{} {}{}", depth, name, '\0'));
    return status_.has_value();
  }

  Result<void> print(Console& console) const {
    constexpr uint64_t kReadBytes = 256 << 10;  // more than any record
    if (!status_) return status_;
    std::string prefix;
    size_t index = 0;
    for (uint64_t offset = 0; offset < records_.size() && !console.out_closed();) {
      RAGFS_ASSIGN_OR_RETURN(const Bytes part, records_.read(offset, kReadBytes));
      std::string_view text = part.view();
      for (size_t end = 0; (end = text.find('\0')) != std::string_view::npos; text.remove_prefix(end + 1)) {
        size_t depth = 0;
        const char* const name = std::from_chars(text.data(), text.data() + end, depth).ptr + 1;
        const bool last = is_last_[index++];
        prefix.resize(depth * 4);
        console.line(prefix + (last ? "`-- " : "|-- ") + name);
        prefix += last ? "    " : "|   ";
        offset += end + 1;
      }
    }
    return {};
  }

 private:
  Spool records_;  // "DEPTH NAME\0" for each entry
  Result<void> status_;
  std::vector<bool> is_last_;
  std::vector<size_t> latest_;  // for each depth up to the current one: the index of its latest entry
};

// An object store answers the stat() of a mount's root without a request, so this checks that the bucket is there.
// A denial with an errno comes from a policy, which may allow other keys than the one that is requested.
Result<void> check_bucket_of_root(const Instance& instance, const Context& context, PathView path) {
  const Result<Mount> mount = instance.table().mount_of(path);
  if (!mount || mount->path.view() != path || !mount->file_system->traits().has_implicit_directories()) return {};
  for (const MountStatus& status : instance.mounts()) {
    if (status.path != path.text()) continue;
    Result<void> reached = backend_check(status.backend)(context.deadline);
    if (reached || (reached.error().code == ErrorCode::permission_denied && reached.error().sys_errno != 0)) continue;
    return reached;
  }
  return {};
}

}  // namespace

ExitCode run_ls(Session& session, const LsOptions& options) {
  if (options.human && session.console().json()) {
    return session.console().report("ls", ErrorCode::invalid_argument, "--human has no effect with --json");
  }
  if (options.agent) return run_agent_listing(session, {.command = "ls", .path = options.path});
  return with_path(session, "ls", options.path, [&](Instance& instance, const Context& context, PathView path) {
    auto entries = instance.fs().read_dir(context, path);
    if (!entries && entries.error().code == ErrorCode::not_a_directory) {
      // A file is listed as itself.
      auto info = instance.fs().stat(context, path);
      if (!info) return report_path_error(session, "ls", path, info.error());
      entries = std::vector<FileInfo>{*info};
    }
    if (!entries) return report_path_error(session, "ls", path, entries.error());
    sort_entries(*entries);
    Console& console = session.console();
    if (!console.json()) {
      print_entries(console, *entries, options);
      return ExitCode::ok;
    }
    JsonArrayBuffer list;
    for (const FileInfo& info : *entries) {
      Json item;
      add_file_info(item, info);
      list.add(json_text(std::move(item)));
    }
    Json json = json_with_name("path", path.text());
    json["entries"] = Json::array();  // a placeholder, which print_json() fills with the serialized `list`
    console.print_json(std::move(json), "entries", std::move(list));
    return ExitCode::ok;
  });
}

ExitCode run_tree(Session& session, const TreeCommandOptions& options) {
  if (options.agent) {
    const uint64_t levels = options.levels.value_or(UINT64_MAX);
    return run_agent_listing(
        session,
        {.command = "tree", .path = options.path, .levels = levels, .limit = options.limit, .all = options.all});
  }
  return with_path(session, "tree", options.path, [&](Instance& instance, const Context& context, PathView path) {
    TreeOptions request;
    request.show_hidden = options.all;
    if (options.limit) request.node_limit = limit_plus_one(options.limit);  // the extra entry reveals truncation
    request.level_limit = options.levels;
    ExitCode code = ExitCode::ok;
    request.on_unreadable = report_skipped(session, "tree", code);
    Console& console = session.console();
    JsonListPrinter list(console, json_with_name("path", path.text()), "entries");
    TreeDrawing drawing;
    uint64_t directories = 0;
    uint64_t files = 0;
    bool truncated = false;
    request.on_entry = [&](TreeEntry&& entry) {
      truncated = directories + files == options.limit;
      if (truncated) return false;
      ++(entry.info.is_dir() ? directories : files);
      if (!console.json()) return drawing.add(depth_of(entry.rel_path), display_name(console, entry.info));
      Json item = json_with_name("path", entry.path);
      add_name(item, "rel_path", entry.rel_path);
      add_file_info(item, entry.info);
      list.add(std::move(item));
      return !console.out_closed();
    };
    const auto walked = instance.fs().tree(context, path, request);
    if (!walked) return report_path_error(session, "tree", path, walked.error());
    if (console.json()) {
      list.finish({{"directories", directories}, {"files", files}, {"more", truncated}});
      return code;
    }
    if (truncated) console.warn("tree", "output is truncated; raise --limit");
    console.line(console.styled(Style::directory, console.name(path.text())));
    if (const Result<void> printed = drawing.print(console); !printed) return console.report("tree", printed.error());
    console.line(fmt::format("\n{}, {}", format_quantity(directories, "directory", "directories"),
                             format_quantity(files, "file", "files")));
    return code;
  });
}

ExitCode run_stat(Session& session, const std::vector<std::string>& raw_paths) {
  Console& console = session.console();
  JsonArrayBuffer files;
  // The cache would list the parent to answer later calls, which is wasted if the cache ends with this command.
  const bool has_own_cache = !session.in_shell() && !session.options().root.empty() && !session.options().cache.given();
  const auto print_batch = [&](Instance& instance, Context context, std::span<const PathView> paths) {
    if (has_own_cache && raw_paths.size() == 1) context.bypass.cache = true;
    ExitCode code = ExitCode::ok;
    const auto infos = instance.fs().stat_many(context, paths);
    for (size_t i = 0; i < infos.size(); ++i) {
      const Result<void> reached = infos[i] ? check_bucket_of_root(instance, context, paths[i]) : Result<void>();
      const Result<FileInfo> info = reached ? infos[i] : std::unexpected(reached.error());
      if (!info) {
        code = first_failure(code, report_path_error(session, "stat", paths[i], info.error()));
      } else if (console.json()) {
        Json item = json_with_name("path", paths[i].text());
        add_file_info(item, *info);
        files.add(json_text(std::move(item)));
      } else {
        console.out(fmt::format("{}\n  kind   {}\n  size   {} ({})\n  mode   {:04o} ({})\n  mtime  {}\n",
                                console.name(paths[i].text()), kind_text(info->kind), info->size,
                                format_bytes(info->size), info->mode & 07777, format_mode(*info),
                                format_rfc3339(info->mtime_ns)));
      }
    }
    return code;
  };
  const ExitCode code = with_paths(session, "stat", raw_paths, /*batch_size=*/1'000, print_batch);
  if (console.json()) console.print_json({{"files", Json::array()}}, "files", std::move(files));
  return code;
}

ExitCode run_glob(Session& session, const GlobCommandOptions& options) {
  return with_path(session, "glob", options.path, [&](Instance& instance, const Context& context, PathView path) {
    GlobOptions request;
    request.show_hidden = options.all;
    request.level_limit = options.levels;
    request.page_size = options.limit;
    ExitCode code = ExitCode::ok;
    request.on_unreadable = report_skipped(session, "glob", code);
    Console& console = session.console();
    Json first = json_with_name("path", path.text());
    add_name(first, "pattern", options.pattern);
    JsonListPrinter list(console, std::move(first), "entries");
    bool found = false;
    request.on_entry = [&](GlobEntry&& entry) {
      found = true;
      if (console.json()) {
        Json item = json_with_name("path", entry.path);
        add_name(item, "rel_path", entry.rel_path);
        add_name(item, "name", entry.name);
        item["kind"] = entry.is_dir ? "directory" : "file";
        list.add(std::move(item));
      } else {
        console.line(console.styled(entry.is_dir ? Style::directory : Style::plain, console.name(entry.path)));
      }
      return !console.out_closed();
    };
    const auto page = instance.fs().glob(context, path, options.pattern, request);
    if (!page) return report_path_error(session, "glob", path, page.error());
    const bool truncated = !page->next_token.empty();
    if (console.json()) list.finish({{"more", truncated}});
    if (truncated && !console.json()) console.warn("glob", "output is truncated; raise --limit");
    return first_failure(code, found ? ExitCode::ok : ExitCode::negative);
  });
}

}  // namespace ragfs::cli
