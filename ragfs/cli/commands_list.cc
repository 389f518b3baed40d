// The `ls`, `tree`, `stat` and `glob` commands.
#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "ragfs/cli/command_support.h"
#include "ragfs/cli/commands.h"
#include "ragfs/cli/text.h"

namespace ragfs::cli {
namespace {

Style style_of(FileKind kind) {
  return kind == FileKind::directory ? Style::directory : kind == FileKind::other ? Style::other : Style::plain;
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

void print_tree(Console& console, const std::vector<TreeEntry>& entries) {
  // is_last[i] is true if entry i has no later sibling. The entries are in depth-first order, so a backward scan finds
  // this out.
  std::vector<bool> is_last(entries.size(), true);
  std::vector<bool> has_later_sibling;  // indexed by depth
  for (size_t i = entries.size(); i-- > 0;) {
    const size_t depth = depth_of(entries[i].rel_path);
    has_later_sibling.resize(depth + 1, false);
    is_last[i] = !has_later_sibling[depth];
    has_later_sibling[depth] = true;
  }
  std::vector<bool> ancestor_is_last;
  for (size_t i = 0; i < entries.size() && !console.out_closed(); ++i) {
    const size_t depth = depth_of(entries[i].rel_path);
    ancestor_is_last.resize(depth);
    std::string prefix;
    for (const bool last : ancestor_is_last) prefix += last ? "    " : "|   ";
    console.line(prefix + (is_last[i] ? "`-- " : "|-- ") + display_name(console, entries[i].info));
    ancestor_is_last.push_back(is_last[i]);
  }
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
    auto entries = instance.fs().tree(context, path, request);
    if (!entries) return report_path_error(session, "tree", path, entries.error());
    const bool truncated = truncate_to_limit(session, "tree", "--limit", options.limit, *entries);
    const auto directories = static_cast<uint64_t>(
        std::count_if(entries->begin(), entries->end(), [](const TreeEntry& entry) { return entry.info.is_dir(); }));
    Console& console = session.console();
    if (!console.json()) {
      console.line(console.styled(Style::directory, console.name(path.text())));
      print_tree(console, *entries);
      console.line(fmt::format("\n{}, {}", format_quantity(directories, "directory", "directories"),
                               format_quantity(entries->size() - directories, "file", "files")));
      return code;
    }
    JsonArrayBuffer list;
    for (const TreeEntry& entry : *entries) {
      Json item = json_with_name("path", entry.path);
      add_name(item, "rel_path", entry.rel_path);
      add_file_info(item, entry.info);
      list.add(json_text(std::move(item)));
    }
    Json json = json_with_name("path", path.text());
    json["directories"] = directories;
    json["files"] = entries->size() - directories;
    json["more"] = truncated;
    json["entries"] = Json::array();
    console.print_json(std::move(json), "entries", std::move(list));
    return code;
  });
}

ExitCode run_stat(Session& session, const std::vector<std::string>& raw_paths) {
  Console& console = session.console();
  JsonArrayBuffer files;
  const auto print_batch = [&](Instance& instance, const Context& context, std::span<const PathView> paths) {
    ExitCode code = ExitCode::ok;
    const auto infos = instance.fs().stat_many(context, paths);
    for (size_t i = 0; i < infos.size(); ++i) {
      const Result<FileInfo>& info = infos[i];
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
    const auto page = instance.fs().glob(context, path, options.pattern, request);
    if (!page) return report_path_error(session, "glob", path, page.error());
    Console& console = session.console();
    if (console.json()) {
      JsonArrayBuffer list;
      for (const GlobEntry& entry : page->entries) {
        Json item = json_with_name("path", entry.path);
        add_name(item, "rel_path", entry.rel_path);
        add_name(item, "name", entry.name);
        item["kind"] = entry.is_dir ? "directory" : "file";
        list.add(json_text(std::move(item)));
      }
      Json json = json_with_name("path", path.text());
      add_name(json, "pattern", options.pattern);
      json["entries"] = Json::array();
      json["more"] = !page->next_token.empty();
      console.print_json(std::move(json), "entries", std::move(list));
    } else {
      for (const GlobEntry& entry : page->entries) {
        if (console.out_closed()) break;
        console.line(console.styled(entry.is_dir ? Style::directory : Style::plain, console.name(entry.path)));
      }
      if (!page->next_token.empty()) console.warn("glob", "output is truncated; raise --limit");
    }
    return first_failure(code, page->entries.empty() ? ExitCode::negative : ExitCode::ok);
  });
}

}  // namespace ragfs::cli
