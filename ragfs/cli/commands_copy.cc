// The `mv` and `cp` commands.
#include <fmt/format.h>

#include <nlohmann/json.hpp>
#include <set>
#include <vector>

#include "ragfs/cli/command_support.h"
#include "ragfs/cli/commands.h"
#include "ragfs/cli/progress.h"
#include "ragfs/cli/text.h"
#include "ragfs/runtime/factories.h"

namespace ragfs::cli {
namespace {

// Returns the destination path. As with POSIX mv and cp, if `to` is an existing directory, the result is inside it.
Result<Path> resolve_target(FileSystem& fs, const Context& context, PathView from, PathView to) {
  const auto existing = fs.stat(context, to);
  // S3 credentials may allow writing a path but not listing it.
  if (!existing && existing.error().code != ErrorCode::not_found &&
      existing.error().code != ErrorCode::permission_denied) {
    return std::unexpected(existing.error());
  }
  // A directory cannot be placed inside itself, and the root has no name to append.
  if (!existing || !existing->is_dir() || from == to || from.is_root()) return Path(to);
  return Path::join(to, from.name());
}

// Like resolve_target(), but returns `to` itself if the command repeats an interrupted move. On localfs and s3fs, a
// move may take several steps. An interrupted one has already created `to`, and the rest must not go to a path inside.
Result<Path> resolve_move_target(Instance& instance, const Context& context, PathView from, PathView to) {
  Result<Path> target = resolve_target(instance.fs(), context, from, to);
  const Result<Mount> mount = instance.table().mount_of(from);
  if (!target || target->view() == to || !mount || !to.is_within(mount->path)) return target;
  const auto in_mount = [&](PathView path) {
    return Path::parse(path.text().substr(mount->path.view().is_root() ? 0 : mount->path.text().size()))
        .value_or(Path());
  };
  for (const MountedBackend& mounted : instance.backends()) {
    if (mounted.path != mount->path.text()) continue;
    const Result<bool> unfinished = is_unfinished_move(*mounted.backend, context, in_mount(from), in_mount(to));
    if (!unfinished) return std::unexpected(unfinished.error());
    if (*unfinished) return Path(to);
  }
  return target;
}

struct CopyCounts {
  uint64_t files = 0;
  uint64_t directories = 0;
  uint64_t bytes = 0;
  uint64_t failed = 0;
};

// Copies a file or a directory tree. Reports each failure and continues with the remaining entries.
class TreeCopy {
 public:
  TreeCopy(Session& session, FileSystem& fs, const Context& context) : session_(session), fs_(fs), context_(context) {}

  ExitCode run(PathView from, PathView to) {
    if (to.is_within(from)) {
      return count_failure(session_.console().report(
          "cp", ErrorCode::invalid_operation,
          fmt::format("{} is inside {}: cannot copy a directory into itself", to.text(), from.text())));
    }
    TreeOptions tree_options;
    tree_options.show_hidden = true;
    ExitCode code = ExitCode::ok;
    tree_options.on_unreadable = [&](PathView dir) {
      report_skipped(session_, "cp", code)(dir);
      unreadable_.emplace(dir.text());
      ++counts_.failed;
    };
    const auto entries = fs_.tree(context_, from, tree_options);
    if (!entries) return count_failure(report_path_error(session_, "cp", from, entries.error()));
    if (const ExitCode created = make_directory(to); created != ExitCode::ok) return count_failure(created);
    Progress progress(session_.console(), "copying", entries->size());
    for (size_t i = 0; i < entries->size(); ++i) {
      const TreeEntry& entry = (*entries)[i];
      // tree() is depth first, so the first child of a directory directly follows it.
      // An unreadable child is not copied, so it would not create its parent.
      const bool has_children = i + 1 < entries->size() &&
                                (*entries)[i + 1].rel_path.starts_with(entry.rel_path + "/") &&
                                !unreadable_.contains((*entries)[i + 1].path);
      code = first_failure(code, add_entry(entry, to, has_children));
      if (pending_.size() == kBatchSize) code = first_failure(code, copy_pending(progress));
      if (entry.info.is_dir()) progress.advance(1, 0);
    }
    return first_failure(code, copy_pending(progress));
  }

  const CopyCounts& counts() const { return counts_; }

  ExitCode copy_file(PathView from, PathView to) { return record_result(from, fs_.copy(context_, from, to)); }

 private:
  static constexpr size_t kBatchSize = 256;

  struct PendingFile {
    Path from;
    Path to;
  };

  ExitCode record_result(PathView from, const Result<WriteResult>& result) {
    if (!result) return count_failure(report_path_error(session_, "cp", from, result.error()));
    ++counts_.files;
    counts_.bytes += result->bytes;
    return ExitCode::ok;
  }

  // Copies the pending files as one batch, which a remote backend can process concurrently.
  ExitCode copy_pending(Progress& progress) {
    std::vector<CopyItem> items;
    for (const PendingFile& file : pending_) items.push_back({file.from, file.to});
    ExitCode code = ExitCode::ok;
    const std::vector<Result<WriteResult>> copied = fs_.copy_many(context_, items);
    for (size_t i = 0; i < items.size(); ++i) {
      code = first_failure(code, record_result(items[i].from, copied[i]));
      progress.advance(1, copied[i] ? copied[i]->bytes : 0);
    }
    pending_.clear();
    return code;
  }

  ExitCode make_directory(PathView path) {
    const auto created = fs_.mkdir(context_, path, kDefaultDirMode);
    if (created) {
      ++counts_.directories;
      return ExitCode::ok;
    }
    if (created.error().code == ErrorCode::already_exists) {
      const auto existing = fs_.stat(context_, path);
      if (existing && existing->is_dir()) return ExitCode::ok;
    }
    return report_path_error(session_, "cp", path, created.error());
  }

  // Queues a file for copy_pending(), or creates an empty directory. A directory with children is created implicitly
  // with its first child.
  ExitCode add_entry(const TreeEntry& entry, PathView to, bool has_children) {
    if (unreadable_.contains(entry.path)) return ExitCode::ok;  // an empty copy would look complete
    const auto relative = Path::parse(entry.rel_path);
    if (!relative) return count_failure(session_.console().report("cp", relative.error()));
    const auto target = Path::concat(to, *relative);
    if (!target) return count_failure(session_.console().report("cp", target.error()));
    if (entry.info.is_dir() && has_children) {
      ++counts_.directories;
      return ExitCode::ok;
    }
    if (entry.info.is_dir()) {
      const auto parents = fs_.ensure_parent_dirs(context_, *target, kDefaultDirMode);
      return count_failure(parents ? make_directory(*target)
                                   : report_path_error(session_, "cp", *target, parents.error()));
    }
    auto source = Path::parse(entry.path);
    if (!source) return count_failure(session_.console().report("cp", source.error()));
    pending_.push_back({*std::move(source), *target});
    return ExitCode::ok;
  }
  ExitCode count_failure(ExitCode code) {
    if (code != ExitCode::ok) ++counts_.failed;
    return code;
  }

  Session& session_;
  FileSystem& fs_;
  const Context& context_;
  CopyCounts counts_;
  std::vector<PendingFile> pending_;
  std::set<std::string> unreadable_;  // directories of the source
};

// `resolve` maps the two arguments to the destination path.
template <typename Resolve, typename Body>
ExitCode with_two_paths(Session& session, std::string_view command, const std::string& raw_from,
                        const std::string& raw_to, const Resolve& resolve, const Body& body) {
  return with_path(session, command, raw_from, [&](Instance& instance, const Context& context, PathView from) {
    const auto to = Path::parse(raw_to);
    if (!to) return session.console().report(command, to.error());
    const auto target = resolve(instance, context, from, *to);
    if (!target) return report_path_error(session, command, *to, target.error());
    return body(instance.fs(), context, from, target->view());
  });
}

}  // namespace

ExitCode run_mv(Session& session, const MvOptions& options) {
  return with_two_paths(session, "mv", options.from, options.to, resolve_move_target,
                        [&](FileSystem& fs, const Context& context, PathView from, PathView to) {
                          if (auto result = fs.rename(context, from, to); !result) {
                            return report_path_error(session, "mv", from, result.error());
                          }
                          if (session.console().json()) {
                            Json json = json_with_name("moved", from.text());
                            add_name(json, "to", to.text());
                            session.console().print_json(std::move(json));
                          }
                          return ExitCode::ok;
                        });
}

ExitCode run_cp(Session& session, const CpOptions& options) {
  const auto resolve = [&](Instance& instance, const Context& context, PathView from, PathView to) -> Result<Path> {
    return options.no_target_directory ? Path(to) : resolve_target(instance.fs(), context, from, to);
  };
  return with_two_paths(
      session, "cp", options.from, options.to, resolve,
      [&](FileSystem& fs, const Context& context, PathView from, PathView to) {
        const auto info = fs.stat(context, from);
        if (!info) return report_path_error(session, "cp", from, info.error());
        TreeCopy copy(session, fs, context);
        ExitCode code = ExitCode::ok;
        if (!info->is_dir()) {
          code = copy.copy_file(from, to);
        } else if (options.recursive) {
          code = copy.run(from, to);
        } else {
          return session.console().report("cp", ErrorCode::is_a_directory, std::string(from.text()));
        }
        if (session.console().json()) {
          Json json = json_with_name("copied", from.text());
          add_name(json, "to", to.text());
          json["files"] = copy.counts().files;
          json["directories"] = copy.counts().directories;
          json["bytes"] = copy.counts().bytes;
          json["failed"] = copy.counts().failed;
          session.console().print_json(std::move(json));
        } else if (copy.counts().failed > 0 && copy.counts().files + copy.counts().directories > 0) {
          session.console().warn(
              "cp", fmt::format("{} not copied; all others were copied; to finish, run cp -r -T {} {}",
                                format_quantity(copy.counts().failed, "entry", "entries"), from.text(), to.text()));
        }
        return code;
      });
}

}  // namespace ragfs::cli
