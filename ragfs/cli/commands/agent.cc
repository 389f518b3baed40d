// `ls --agent` and `tree --agent`: list a directory together with the abstracts of its subdirectories.
#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "ragfs/cli/commands/command_support.h"
#include "ragfs/cli/commands/commands.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/fs/agent_listing.h"

namespace ragfs::cli {
namespace {

void print_indented(Console& console, std::string_view text, const std::string& indent) {
  while (!text.empty() && !console.out_closed()) {
    const size_t end = std::min(text.find('\n'), text.size());
    console.line(indent + console.styled(Style::dim, console.name(text.substr(0, end))));
    text.remove_prefix(std::min(end + 1, text.size()));
  }
}

void print_agent_entries(Console& console, const std::vector<AgentEntry>& entries) {
  for (const AgentEntry& entry : entries) {
    if (console.out_closed()) return;
    const std::string indent(2 * depth_of(entry.rel_path), ' ');
    const std::string name = console.name(entry.info.name);
    console.line(indent + (entry.info.is_dir() ? console.styled(Style::directory, name) + "/" : name));
    if (entry.abstract) print_indented(console, entry.abstract->view(), indent + "    ");
  }
}

JsonArrayBuffer agent_entries_json(const std::vector<AgentEntry>& entries) {
  JsonArrayBuffer list;
  for (const AgentEntry& entry : entries) {
    Json json = json_with_name("path", entry.path);
    add_name(json, "rel_path", entry.rel_path);
    add_file_info(json, entry.info);
    if (entry.abstract) add_name(json, "abstract", entry.abstract->view());
    if (entry.error) json["abstract_error"] = entry.error->text();
    list.add(json_text(std::move(json)));
  }
  return list;
}

}  // namespace

ExitCode run_agent_listing(Session& session, const AgentCommandOptions& options) {
  const char* const command = options.command;
  return with_path(session, command, options.path, [&](Instance& instance, const Context& context, PathView path) {
    AgentListingOptions request;
    request.levels = options.levels;
    request.show_hidden = options.all;
    request.node_limit = limit_plus_one(options.limit);  // the extra entry reveals whether there are more
    request.abstract_bytes = UINT64_MAX;                 // never truncate an abstract
    ExitCode code = ExitCode::ok;
    request.on_unreadable = report_skipped(session, command, code);
    auto entries = list_with_abstracts(instance.fs(), context, path, request);
    if (!entries) return report_path_error(session, command, path, entries.error());
    const bool truncated = truncate_to_limit(session, command, "--limit", options.limit, *entries);
    Console& console = session.console();
    if (console.json()) {
      Json json = json_with_name("path", path.text());
      json["more"] = truncated;
      json["entries"] = Json::array();  // a placeholder; print_json() writes the elements into it
      console.print_json(std::move(json), "entries", agent_entries_json(*entries));
    } else {
      print_agent_entries(console, *entries);
    }
    // Report what the output lacks: the contents of directories at the depth cap, and unreadable abstracts.
    for (const AgentEntry& entry : *entries) {
      const uint64_t level = depth_of(entry.rel_path) + 1;
      if (entry.info.is_dir() && level == AgentListingOptions::kMaxLevels && options.levels > level) {
        const std::string message = fmt::format("{}: not listed, because --agent stops at level {}", entry.path, level);
        code = first_failure(code, console.report(command, ErrorCode::not_supported, message));
      }
      if (!entry.error) continue;
      code = first_failure(code, report_path_error(session, command, PathView::from_normal(entry.path), *entry.error));
    }
    return code;
  });
}

}  // namespace ragfs::cli
