// mv and cp: commands with a source and a target.
#include <fmt/format.h>

#include <nlohmann/json.hpp>
#include <vector>

#include "ragfs/cli/command_support.h"
#include "ragfs/cli/commands.h"
#include "ragfs/cli/progress.h"
#include "ragfs/cli/text.h"

namespace ragfs::cli {
namespace {

// As the shell's mv and cp: an existing directory as target means "into it", but for a directory onto an empty one of
// the same name there is no other way to say it than the full name.
Result<Path> target_of(FileSystem& fs, const Context& context, PathView from, PathView to) {
  const auto there = fs.stat(context, to);
  if (!there && there.error().code != ErrorCode::not_found) return std::unexpected(there.error());
  if (!there || !there->is_dir() || from == to) return Path(to);
  if (from.is_root()) return Path(to);
  return Path::join(to, from.name());
}

struct CopyCounts {
  uint64_t files = 0;
  uint64_t directories = 0;
  uint64_t bytes = 0;
  uint64_t failed = 0;
};

class TreeCopy {
 public:
  TreeCopy(Session& session, FileSystem& fs, const Context& context) : session_(session), fs_(fs), context_(context) {}

  ExitCode run(PathView from, PathView to) {
    if (to.is_within(from)) {
      return failed(session_.console().report(
          "cp", ErrorCode::invalid_operation,
          fmt::format("{} is inside {}: a directory cannot hold its own copy", to.text(), from.text())));
    }
    TreeOptions everything;
    everything.show_hidden = true;
    const auto entries = fs_.tree(context_, from, everything);
    if (!entries) return failed(report_path(session_, "cp", from, entries.error()));
    ExitCode code = make_directory(to);
    if (code != ExitCode::ok) return failed(code);
    Progress progress(session_.console(), "copying", entries->size());
    for (size_t i = 0; i < entries->size(); ++i) {
      const TreeEntry& entry = (*entries)[i];
      const bool has_more = i + 1 < entries->size() && (*entries)[i + 1].rel_path.starts_with(entry.rel_path + "/");
      code = worse(code, add(entry, to, has_more));
      if (files_.size() == kMaxTogether) code = worse(code, copy_files(progress));
      if (entry.info.is_dir()) progress.advance(1, 0);
    }
    return worse(code, copy_files(progress));
  }

  const CopyCounts& counts() const { return counts_; }

  ExitCode copy_file(PathView from, PathView to) { return count(from, fs_.copy(context_, from, to)); }

 private:
  static constexpr size_t kMaxTogether = 256;

  struct File {
    Path from;
    Path to;
  };

  ExitCode count(PathView from, const Result<WriteResult>& done) {
    if (!done) return failed(report_path(session_, "cp", from, done.error()));
    ++counts_.files;
    counts_.bytes += done->bytes;
    return ExitCode::ok;
  }

  // A store far away copies many files in the time of one.
  ExitCode copy_files(Progress& progress) {
    std::vector<CopyItem> items;
    for (const File& file : files_) items.push_back({file.from, file.to});
    ExitCode code = ExitCode::ok;
    const std::vector<Result<WriteResult>> copied = fs_.copy_many(context_, items);
    for (size_t i = 0; i < items.size(); ++i) {
      code = worse(code, count(items[i].from, copied[i]));
      progress.advance(1, copied[i] ? copied[i]->bytes : 0);
    }
    files_.clear();
    return code;
  }

  ExitCode make_directory(PathView path) {
    const auto made = fs_.mkdir(context_, path, kDefaultDirMode);
    if (made) {
      ++counts_.directories;
      return ExitCode::ok;
    }
    if (made.error().code == ErrorCode::already_exists) {
      const auto there = fs_.stat(context_, path);
      if (there && there->is_dir()) return ExitCode::ok;
    }
    return report_path(session_, "cp", path, made.error());
  }

  // Keeps a file for copy_files(). A directory is made with the first thing in it, if there is one (`has_more`).
  ExitCode add(const TreeEntry& entry, PathView to, bool has_more) {
    const auto below = Path::parse(entry.rel_path);
    if (!below) return failed(session_.console().report("cp", below.error()));
    const auto target = Path::concat(to, *below);
    if (!target) return failed(session_.console().report("cp", target.error()));
    if (entry.info.is_dir() && has_more) {
      ++counts_.directories;
      return ExitCode::ok;
    }
    if (entry.info.is_dir()) {
      const auto parents = fs_.ensure_parent_dirs(context_, *target, kDefaultDirMode);
      return failed(parents ? make_directory(*target) : report_path(session_, "cp", *target, parents.error()));
    }
    auto source = Path::parse(entry.path);
    if (!source) return failed(session_.console().report("cp", source.error()));
    files_.push_back({*std::move(source), *target});
    return ExitCode::ok;
  }
  ExitCode failed(ExitCode code) {
    if (code != ExitCode::ok) ++counts_.failed;
    return code;
  }

  Session& session_;
  FileSystem& fs_;
  const Context& context_;
  CopyCounts counts_;
  std::vector<File> files_;
};

// `body(fs, context, from, to)` with both paths checked.
template <typename Body>
ExitCode with_two_paths(Session& session, std::string_view command, const std::string& from_typed,
                        const std::string& to_typed, const Body& body) {
  return with_path(session, command, from_typed, [&](Instance& instance, const Context& context, PathView from) {
    const auto to = Path::parse(to_typed);
    if (!to) return session.console().report(command, to.error());
    const auto target = target_of(instance.fs(), context, from, *to);
    if (!target) return report_path(session, command, *to, target.error());
    return body(instance.fs(), context, from, target->view());
  });
}

}  // namespace

ExitCode run_mv(Session& session, const MvOptions& options) {
  return with_two_paths(session, "mv", options.from, options.to,
                        [&](FileSystem& fs, const Context& context, PathView from, PathView to) {
                          if (auto done = fs.rename(context, from, to); !done) {
                            return report_path(session, "mv", from, done.error());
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
  return with_two_paths(
      session, "cp", options.from, options.to, [&](FileSystem& fs, const Context& context, PathView from, PathView to) {
        const auto info = fs.stat(context, from);
        if (!info) return report_path(session, "cp", from, info.error());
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
              "cp", fmt::format("{} not copied; the rest is", counted(copy.counts().failed, "entry", "entries")));
        }
        return code;
      });
}

}  // namespace ragfs::cli
