// Helpers shared by the commands: opening the instance, parsing path arguments, limits, errors and JSON fields.
// Thread safety: not synchronized; use a Session from one thread at a time.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/cli/session.h"
#include "ragfs/file_system.h"
#include "ragfs/json/json.h"

namespace ragfs::cli {

// Opens the instance and returns `body(Instance&, const Context&)`. Reports the error if the instance cannot be opened.
template <typename Body>
ExitCode with_instance(Session& session, std::string_view command, const Body& body) {
  auto instance = session.instance();
  if (!instance) return session.console().report(command, instance.error());
  session.report_config_warnings(command);
  const Context context = session.context();
  return body(**instance, context);
}

// Like with_instance(), but also parses `raw_path` and calls `body(Instance&, const Context&, PathView)`.
template <typename Body>
ExitCode with_path(Session& session, std::string_view command, const std::string& raw_path, const Body& body) {
  const auto path = Path::parse(raw_path);
  if (!path) return session.console().report(command, path.error());
  return with_instance(session, command, [&](Instance& instance, const Context& context) {
    return body(instance, context, path->view());
  });
}

// Like with_path(), but calls `body(Instance&, const Context&, std::span<const PathView>)` with batches of at most
// `batch_size` paths. Reports an invalid path and continues with the others. Skips the remaining batches once standard
// output is closed. Returns the first failure.
template <typename Body>
ExitCode with_paths(Session& session, std::string_view command, const std::vector<std::string>& raw_paths,
                    size_t batch_size, const Body& body) {
  ExitCode code = ExitCode::ok;
  std::vector<Path> paths;
  for (size_t i = 0; i < raw_paths.size(); ++i) {
    auto path = Path::parse(raw_paths[i]);
    if (path) paths.push_back(*path);
    const bool last = i + 1 == raw_paths.size();
    if (!paths.empty() && (!path || last || paths.size() == batch_size) && !session.console().out_closed()) {
      const std::vector<PathView> views(paths.begin(), paths.end());
      code = first_failure(code, with_instance(session, command, [&](Instance& instance, const Context& context) {
                             return body(instance, context, std::span<const PathView>(views));
                           }));
      paths.clear();
    }
    if (!path) code = first_failure(code, session.console().report(command, path.error()));
  }
  return code;
}

// The limit to request so that truncate_to_limit() can tell whether there are more entries.
inline uint64_t limit_plus_one(std::optional<uint64_t> limit) {
  return limit && *limit < UINT64_MAX ? *limit + 1 : UINT64_MAX;
}

// Drops the entries past `limit`, and returns whether there were any. If so, prints a warning that names `flag`, unless
// the output is JSON.
template <typename Entry>
bool truncate_to_limit(Session& session, std::string_view command, std::string_view flag, std::optional<uint64_t> limit,
                       std::vector<Entry>& entries) {
  if (!limit || entries.size() <= *limit) return false;
  entries.resize(*limit);
  if (!session.console().json()) session.console().warn(command, "output is truncated; raise " + std::string(flag));
  return true;
}

// Reports a file system error, and prefixes its message with `path` unless it already contains the path.
ExitCode report_path_error(Session& session, std::string_view command, PathView path, Error error);

// Returns the `on_unreadable` of a walk. It reports each path as an error and sets `code`, which must outlive the walk.
UnreadableSink report_skipped(Session& session, std::string_view command, ExitCode& code);

void add_file_info(Json& object, const FileInfo& info);

}  // namespace ragfs::cli
