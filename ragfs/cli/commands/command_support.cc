#include "ragfs/cli/commands/command_support.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "ragfs/base/time_text.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/runtime/tree/index_guard.h"

namespace ragfs::cli {

ExitCode report_path_error(Session& session, std::string_view command, PathView path, Error error) {
  if (error.message.find(path.text()) == std::string::npos) {
    error.message =
        error.message.empty() ? std::string(path.text()) : fmt::format("{}: {}", path.text(), error.message);
  }
  const ExitCode code = session.console().report(command, error);
  return IndexGuard::is_refusal(error) ? ExitCode::negative : code;  // as for an import that needs a confirmation
}

UnreadableSink report_skipped(Session& session, std::string_view command, ExitCode& code) {
  return [&session, command, &code](PathView path) {
    const bool is_deep = path.text().size() + kMaxNameBytes >= kMaxPathBytes;
    code = session.console().report(
        command, ErrorCode::permission_denied,
        fmt::format("{}: skipped{}", path.text(), is_deep ? "; paths in it may be too long" : ""));
  };
}

void add_file_info(Json& object, const FileInfo& info) {
  add_name(object, "name", info.name);
  object["kind"] = kind_text(info.kind);
  object["size"] = info.size;
  object["mode"] = fmt::format("{:04o}", info.mode & 07777);
  object["mtime"] = format_rfc3339(info.mtime_ns);
  object["mtime_ns"] = info.mtime_ns;
}

}  // namespace ragfs::cli
