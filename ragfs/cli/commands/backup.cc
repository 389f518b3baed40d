// The `backup verify` command.
#include <fmt/format.h>

#include <array>
#include <nlohmann/json.hpp>

#include "ragfs/cli/commands/command_support.h"
#include "ragfs/cli/commands/commands.h"
#include "ragfs/cli/output/json_list_printer.h"
#include "ragfs/cli/output/progress.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/cli/stop_signals.h"
#include "ragfs/mirror/mirror.h"

namespace ragfs::cli {
namespace {

constexpr std::string_view kBackupVerify = "backup verify";
constexpr std::array<std::string_view, 3> kBackupProblemNames = {"missing", "different", "surplus"};

// Verifies backups, and prints each difference when it is found.
class BackupReport {
 public:
  BackupReport(Console& console, const Context& context, const BackupVerifyOptions& options)
      : console_(console),
        context_(context),
        options_(options),
        differences_(console, Json{{"repair", options.repair}}, "differences") {}

  void verify(Mirror& mirror) {
    const BackupStatus backup = mirror.status();
    const std::string subject = fmt::format("backup {}:{}", backup.mount, backup.name);
    Result<void> done = options_.repair ? repair(mirror, subject) : Result<void>();
    Progress progress(console_, "verifying " + subject, 0);
    uint64_t files = 0;
    uint64_t bytes = 0;
    uint64_t differences = 0;
    const auto on_problem = [&](PathView path, BackupProblem problem) {
      ++differences;
      progress.clear();
      print_difference(backup, path, kBackupProblemNames[static_cast<size_t>(problem)]);
    };
    const auto on_file = [&](uint64_t size) {
      ++files;
      bytes += size;
      progress.advance(1, size);
    };
    if (done) done = mirror.verify(context_, {on_problem, on_file});
    progress.clear();
    summaries_.push_back({{"mount", backup.mount},
                          {"name", backup.name},
                          {"files", files},
                          {"bytes", bytes},
                          {"differences", differences},
                          {"error", done ? "" : done.error().text()}});
    has_differences_ = has_differences_ || differences > 0;
    if (!done) {
      done.error().message.insert(0, subject + ": ");
      code_ = first_failure(code_, console_.report(kBackupVerify, done.error(), /*hint=*/""));
    } else if (!console_.json()) {
      console_.line(fmt::format("{}: compared {} ({}), {}", console_.name(subject),
                                format_quantity(files, "file", "files"), format_bytes(bytes),
                                format_quantity(differences, "difference", "differences")));
    }
  }

  ExitCode finish() {
    const ExitCode code = first_failure(code_, has_differences_ ? ExitCode::negative : ExitCode::ok);
    if (console_.json()) {
      differences_.finish({{"backups", summaries_}, {"equal", code == ExitCode::ok}});
    } else if (has_differences_ && !options_.repair) {
      console_.warn(kBackupVerify, "recent changes may not be copied yet; if a difference persists, use --repair");
    }
    return code;
  }

 private:
  Result<void> repair(Mirror& mirror, const std::string& subject) {
    Progress progress(console_, "repairing " + subject, 0);
    return mirror.synchronize(context_, options_.force, [&](uint64_t size) { progress.advance(1, size); });
  }

  void print_difference(const BackupStatus& backup, PathView path, std::string_view problem) {
    const std::string in_tree = (backup.mount == "/" ? "" : backup.mount) + std::string(path.text());
    if (!console_.json()) return console_.line(fmt::format("{:9}  {}", problem, console_.name(in_tree)));
    Json element = json_with_name("path", in_tree);
    element["backup"] = backup.name;
    element["problem"] = problem;
    differences_.add(std::move(element));
  }

  Console& console_;
  const Context& context_;
  const BackupVerifyOptions& options_;
  JsonListPrinter differences_;
  Json summaries_ = Json::array();
  bool has_differences_ = false;
  ExitCode code_ = ExitCode::ok;  // of the first error
};

}  // namespace

ExitCode run_backup_verify(Session& session, const BackupVerifyOptions& options) {
  return with_instance(session, kBackupVerify, [&](Instance& instance, const Context& context) {
    const StopSignals signals;
    std::vector<std::shared_ptr<Mirror>> mirrors = instance.mirrors();
    if (options.name)
      std::erase_if(mirrors, [&](const auto& mirror) { return mirror->status().name != *options.name; });
    if (mirrors.empty()) {
      const std::string wanted = options.name ? fmt::format("backup named \"{}\"", *options.name) : "backups";
      return session.console().report(kBackupVerify, Error{ErrorCode::config, session.source() + " has no " + wanted},
                                      "`ragfs config show` lists the backups of each mount");
    }
    BackupReport report(session.console(), context, options);
    for (const auto& mirror : mirrors) report.verify(*mirror);
    return report.finish();
  });
}

}  // namespace ragfs::cli
