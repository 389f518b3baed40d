// The `mv` and `cp` commands.
#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <nlohmann/json.hpp>
#include <set>
#include <vector>

#include "ragfs/base/result_macros.h"
#include "ragfs/cli/commands/command_support.h"
#include "ragfs/cli/commands/commands.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/cli/stop_signals.h"
#include "ragfs/cli/transfer/copy_privacy.h"
#include "ragfs/cli/transfer/tree_copy.h"
#include "ragfs/cli/transfer/tree_lease.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/with_parents.h"
#include "ragfs/runtime/setup/factories.h"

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
    const BackendServices& services = mounted.backend->services();
    if (mounted.path != mount->path.text() || !services.is_unfinished_move) continue;
    RAGFS_ASSIGN_OR_RETURN(const bool unfinished, services.is_unfinished_move(context, in_mount(from), in_mount(to)));
    if (unfinished) return Path(to);
  }
  return target;
}

// Copies within the tree, which a backend can do without transferring the data. The source is listed in advance: that
// needs few requests, and the copy cannot find its own output.
class InTreeCopier final : public Copier {
 public:
  InTreeCopier(FileSystem& fs, const Context& context, PathView root, bool keeps_privacy)
      : fs_(fs), context_(context), root_(root), keeps_privacy_(keeps_privacy) {}

  Result<void> list_tree() {
    const TreeOptions options{
        .show_hidden = true, .node_limit = {}, .level_limit = {}, .on_unreadable = [&](PathView dir) {
          unreadable_.emplace(dir);
        }};
    RAGFS_ASSIGN_OR_RETURN(std::vector<TreeEntry> entries, fs_.tree(context_, root_, options));
    for (TreeEntry& entry : entries) {
      // With the path of its mount, an entry can be too long. The copy reports the first such level.
      const Result<Path> parent = Path::parse(std::string_view(entry.path).substr(0, entry.path.rfind('/')));
      if (parent) listings_[*parent].push_back(std::move(entry.info));
    }
    return {};
  }

  // tree() hides all internal names, but only lock files are ours. Adds the others, so that the copy reports them.
  Result<void> list_reserved_names(Instance& instance) {
    std::set<Path> pending = listed_directories();
    list_reserved_names_in_bulk(instance, pending);
    for (const Path& dir : pending) {
      if (unreadable_.contains(dir) || !instance.table().mount_of(dir) || instance.is_control(dir)) continue;
      const Result<std::vector<FileInfo>> entries = fs_.read_internal_dir(context_, dir);
      if (!entries && is_absence(entries.error().code)) continue;  // removed since list_tree()
      RAGFS_RETURN_IF_ERROR(entries);
      add_reserved_names(dir, *entries);
    }
    return {};
  }

  // Checks all files that a copy onto `target` would write, so that a refusal precedes the first change.
  Result<void> check_replacements(const IndexGuard& index, PathView target) const {
    std::vector<Path> files;
    for (const auto& [dir, children] : listings_) {
      const Result<Path> copy = Path::concat(target, dir.view().relative_to(root_));
      for (const FileInfo& child : children) {
        if (!copy || child.is_dir()) continue;
        if (Result<Path> file = Path::join(*copy, child.name)) files.push_back(*std::move(file));
      }
    }
    return index.check_replacements(context_, std::vector<PathView>(files.begin(), files.end()));
  }

  Result<std::vector<FileInfo>> list_source(PathView dir) override {
    if (unreadable_.contains(Path(dir))) {
      return fail(ErrorCode::permission_denied, fmt::format("{}: skipped", dir.text()));
    }
    const auto found = listings_.find(Path(dir));
    return found == listings_.end() ? std::vector<FileInfo>() : found->second;
  }

  IgnoreReason reason_to_ignore(PathView /*path*/, const FileInfo& info) override {
    return {is_internal_name(info.name) ? "RAGFS reserves this name" : ""};
  }

  // A copied child creates its parent, so most directories need no request.
  Result<std::vector<FileInfo>> open_target(CopyEntry& dir, std::span<const FileInfo> children) override {
    const auto is_readable = [&](const FileInfo& child) {
      return !unreadable_.contains(*Path::join(dir.from, child.name));
    };
    const bool is_root = dir.from.view() == root_;
    // A private child is created with a mode that would be wrong for its parent.
    const auto is_private = [&](const FileInfo& child) {
      return (mask_of_mode(child.mode) & ~dir.inherited_mask) != 0;
    };
    const bool needs_own_mode = dir.mask != 0 || (keeps_privacy_ && std::ranges::any_of(children, is_private));
    if (!is_root && !needs_own_mode && std::ranges::any_of(children, is_readable)) return std::vector<FileInfo>();
    Result<void> created;
    if (!is_root) created = create_missing_parents(fs_, context_, dir.to);
    if (created) created = fs_.mkdir(context_, dir.to, mode_for_directory(dir));
    if (!created && created.error().code == ErrorCode::already_exists) {
      const Result<FileInfo> existing = fs_.stat(context_, dir.to);
      if (existing && existing->is_dir()) {
        dir.existing = *existing;
        created = {};
      }
    }
    RAGFS_RETURN_IF_ERROR(created);
    return std::vector<FileInfo>();
  }

  std::vector<Result<CopiedFile>> copy(std::span<const CopyEntry> files) override {
    std::vector<CopyItem> items;
    for (const CopyEntry& file : files) items.emplace_back(file.from.view(), file.to.view());
    std::vector<Result<CopiedFile>> results;
    for (const Result<WriteResult>& copied : fs_.copy_many(context_, items)) {
      results.push_back(copied ? Result<CopiedFile>(CopiedFile{.bytes = copied->bytes})
                               : std::unexpected(copied.error()));
    }
    return results;
  }

 private:
  std::set<Path> listed_directories() const {
    std::set<Path> directories = {Path(root_)};
    for (const auto& [dir, children] : listings_) {
      for (const FileInfo& child : children) {
        if (!child.is_dir()) continue;
        if (const Result<Path> path = Path::join(dir, child.name)) directories.insert(*path);
      }
    }
    return directories;
  }

  // Saves a request per directory where the backend supports it. Removes the finished directories from `pending`.
  void list_reserved_names_in_bulk(Instance& instance, std::set<Path>& pending) {
    const Result<Mount> mount = instance.table().mount_of(root_);
    if (!mount) return;
    Context uncached = context_;
    uncached.bypass.cache = true;
    const Result<std::vector<DirectoryListing>> below =
        mount->file_system->read_dirs_below(uncached, root_.relative_to(mount->path), {.max_requests = pending.size()});
    if (!below) return;
    for (const auto& [within, entries] : *below) {
      const Result<Path> dir = Path::concat(mount->path, within);
      if (!dir) continue;
      const Result<Mount> owner = instance.table().mount_of(*dir);
      if (!owner || owner->path != mount->path) continue;  // a nested mount hides this directory
      if (pending.erase(*dir) > 0) add_reserved_names(*dir, entries);
    }
  }

  void add_reserved_names(const Path& dir, const std::vector<FileInfo>& entries) {
    for (const FileInfo& info : entries) {
      if (is_internal_name(info.name) && !is_own_file(info)) listings_[dir].push_back(info);
    }
  }

  FileSystem& fs_;
  const Context& context_;
  const PathView root_;
  const bool keeps_privacy_;
  std::map<Path, std::vector<FileInfo>> listings_;
  std::set<Path> unreadable_;  // directories of the source
};

CopyCounts copy_file(Session& session, FileSystem& fs, const Context& context, PathView from, PathView to) {
  const Result<WriteResult> copied = fs.copy(context, from, to);
  if (copied) return {.files = 1, .bytes = copied->bytes};
  return {.failed = 1,
          .code = report_path_error(session, "cp", path_to_blame(copied.error(), from, to), copied.error())};
}

CopyCounts copy_directory(Session& session, Instance& instance, Context context, const CopyEntry& root,
                          const IndexGuard& index) {
  const PathView from = root.from;
  const PathView to = root.to;
  if (to.is_within(from)) {
    const std::string message =
        fmt::format("{} is inside {}: cannot copy a directory into itself", to.text(), from.text());
    return {.failed = 1, .code = session.console().report("cp", ErrorCode::invalid_operation, message)};
  }
  const bool keeps_privacy = is_on_local_disk(instance, to);
  InTreeCopier copier(instance.fs(), context, from, keeps_privacy);
  Result<void> listed = copier.list_tree();
  if (listed) listed = copier.list_reserved_names(instance);
  if (!listed) {
    return {.failed = 1, .code = report_path_error(session, "cp", from, listed.error())};
  }
  // A copy onto an ancestor can replace its own sources, so the order matters.
  const size_t jobs = from.is_within(to) ? 1 : default_write_jobs(instance, to);
  wait_for_killed_run(session, instance);
  TreeLocks locks(instance);
  locks.try_lock_new(context, to);
  const bool is_new = !context.lease_ref.empty();
  if (const Result<void> allowed = is_new ? Result<void>() : copier.check_replacements(index, to); !allowed) {
    return {.failed = 1, .code = report_path_error(session, "cp", to, allowed.error())};
  }
  CopyCounts counts = copy_tree(session, context, copier, root, {"cp", "copying", jobs, keeps_privacy});
  if (const Result<void> released = locks.finish(); !released) {
    counts.code = first_failure(counts.code, session.console().report("cp", released.error()));
  }
  return counts;
}

// Returns the mask for a single file that holds all of `raw_path`. Only a local directory can be public.
mode_t mask_of_stored_tree(const Config& config, const std::string& raw_path) {
  const Result<Path> path = Path::parse(raw_path);
  if (!path) return 0;  // nothing is copied
  const MountConfig* const mount = mount_config_of(config, *path);
  if (mount == nullptr || !mount->has_local_dir()) return kOwnerOnlyMask;
  const auto is_nested = [&](const MountConfig& other) {
    const Result<Path> root = Path::parse(other.path);
    return &other != mount && root && root->view().is_within(*path);
  };
  if (std::ranges::any_of(config.mounts, is_nested)) return kOwnerOnlyMask;
  const Path root = Path::parse(mount->path).value();
  return mask_of_host_tree(mount->local_dir + std::string(path->view().relative_to(root).text()));
}

// `resolve` maps the two arguments to the destination path.
template <typename Resolve, typename Body>
ExitCode with_two_paths(Session& session, std::string_view command, const std::string& raw_from,
                        const std::string& raw_to, const Resolve& resolve, const Body& body) {
  return with_path(session, command, raw_from, [&](Instance& instance, Context context, PathView from) {
    // The listings decide what is copied, and those of a shell may be old.
    if (session.in_shell()) context.bypass.cache = true;
    const StopSignals signals;
    const auto to = Path::parse(raw_to);
    if (!to) return session.console().report(command, to.error());
    const auto target = resolve(instance, context, from, *to);
    if (!target) return report_path_error(session, command, *to, target.error());
    return body(instance, context, from, target->view());
  });
}

}  // namespace

ExitCode run_mv(Session& session, const MvOptions& options) {
  return with_two_paths(session, "mv", options.from, options.to, resolve_move_target,
                        [&](Instance& instance, const Context& context, PathView from, PathView to) {
                          Result<void> moved =
                              IndexGuard(instance, options.accepted_risk).check_move(context, from, to);
                          if (moved) moved = instance.fs().rename(context, from, to);
                          if (!moved) return report_path_error(session, "mv", from, moved.error());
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
  create_private_databases(session, options.to,
                           [&](const Config& config) { return mask_of_stored_tree(config, options.from); });
  return with_two_paths(
      session, "cp", options.from, options.to, resolve,
      [&](Instance& instance, const Context& context, PathView from, PathView to) {
        const auto info = instance.fs().stat(context, from);
        if (!info) return report_path_error(session, "cp", from, info.error());
        if (info->is_dir() && !options.recursive) {
          return session.console().report("cp", ErrorCode::is_a_directory, std::string(from.text()));
        }
        const IndexGuard index(instance, options.accepted_risk);
        const Result<void> allowed = index.check_copy(context, from, to);
        if (!allowed) return report_path_error(session, "cp", from, allowed.error());
        // Other users cannot read a bucket or a database, whatever its modes are.
        const ScopedUmask umask(is_on_local_disk(instance, from) ? mask_of_mode(info->mode) : kOwnerOnlyMask);
        const CopyCounts counts =
            info->is_dir() ? copy_directory(session, instance, context, {Path(from), Path(to), *info, {}}, index)
                           : copy_file(session, instance.fs(), context, from, to);
        if (session.console().json()) {
          Json json = json_with_name("copied", from.text());
          add_name(json, "to", to.text());
          json["files"] = counts.files;
          json["directories"] = counts.directories;
          json["bytes"] = counts.bytes;
          json["failed"] = counts.failed + counts.ignored;
          session.console().print_json(std::move(json));
        } else if ((counts.failed > 0 || counts.stopped) && counts.files + counts.directories > 0) {
          const std::string state = counts.stopped ? "stopped early"
                                                   : format_quantity(counts.failed, "entry", "entries") +
                                                         " not copied; all others were copied";
          session.console().warn("cp", fmt::format("{}; to finish, run cp -r -T {} {}", state, from.text(), to.text()));
        }
        return counts.code;
      });
}

}  // namespace ragfs::cli
