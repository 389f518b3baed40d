// The `write`, `mkdir`, `touch` and `rm` commands.
#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <nlohmann/json.hpp>

#include "ragfs/cli/command_support.h"
#include "ragfs/cli/commands.h"
#include "ragfs/cli/text.h"

namespace ragfs::cli {
namespace {

// A write takes the whole content in one call, so the input must fit in memory.
constexpr uint64_t kMaxInputBytes = 2ULL << 30;

Result<std::string> read_all(int fd, const std::string& source_name) {
  std::string text;
  std::string buffer(1 << 20, '\0');
  for (;;) {
    const ssize_t n = ::read(fd, buffer.data(), buffer.size());
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return fail(ErrorCode::io, fmt::format("{}: {}", source_name, std::strerror(errno)), errno);
    if (n == 0) return text;
    text.append(buffer.data(), static_cast<size_t>(n));
    if (text.size() > kMaxInputBytes) {
      return fail(ErrorCode::too_large,
                  fmt::format("{}: input is larger than {}", source_name, format_bytes(kMaxInputBytes)));
    }
  }
}

Result<std::string> read_input(const WriteOptions& options, bool in_shell) {
  if (options.text) return *options.text;
  if (options.from_file.empty()) {
    if (in_shell) return fail(ErrorCode::invalid_argument, "TEXT or --from FILE is required inside `ragfs shell`");
    return read_all(STDIN_FILENO, "standard input");
  }
  const int fd = ::open(options.from_file.c_str(), O_RDONLY | O_CLOEXEC);
  if (fd < 0) return fail(ErrorCode::io, fmt::format("{}: {}", options.from_file, std::strerror(errno)), errno);
  auto text = read_all(fd, options.from_file);
  ::close(fd);
  return text;
}

// Creates the file if it is missing, like `>>`. If two processes race to create it, the loser appends, so no data is
// lost.
Result<WriteResult> append(FileSystem& fs, const Context& context, PathView path, std::string_view data) {
  auto result = fs.write(context, path, data, 0, WriteFlag::append);
  if (result || result.error().code != ErrorCode::not_found) return result;
  result = fs.write(context, path, data, 0, WriteFlag::create_new);
  if (result || result.error().code != ErrorCode::already_exists) return result;
  return fs.write(context, path, data, 0, WriteFlag::append);
}

Result<WriteResult> write_with_options(FileSystem& fs, const Context& context, PathView path, std::string_view data,
                                       const WriteOptions& options) {
  if (options.parents) {
    if (auto created = fs.ensure_parent_dirs(context, path, kDefaultDirMode); !created) {
      return std::unexpected(created.error());
    }
  }
  if (options.append) return append(fs, context, path, data);
  if (options.create_new) return fs.write(context, path, data, 0, WriteFlag::create_new);
  if (options.offset) return fs.write(context, path, data, *options.offset, WriteFlag::none);
  return fs.write(context, path, data, 0, WriteFlag::create);
}

template <typename Body>
ExitCode with_each_path(Session& session, std::string_view command, const std::vector<std::string>& raw_paths,
                        const Body& body) {
  ExitCode code = ExitCode::ok;
  for (const std::string& raw_path : raw_paths) code = first_failure(code, with_path(session, command, raw_path, body));
  return code;
}

void print_confirmation(Console& console, std::string_view verb, PathView path) {
  if (console.json()) console.print_json(json_with_name(std::string(verb), path.text()));
}

}  // namespace

ExitCode run_write(Session& session, const WriteOptions& options) {
  Console& console = session.console();
  if (options.append + options.create_new + options.offset.has_value() > 1) {
    return console.report("write", ErrorCode::invalid_argument,
                          "--append, --create-new and --offset are mutually exclusive");
  }
  if (options.text && !options.from_file.empty()) {
    return console.report("write", ErrorCode::invalid_argument, "use TEXT or --from FILE, not both");
  }
  return with_path(session, "write", options.path, [&](Instance& instance, const Context&, PathView path) {
    const auto data = read_input(options, session.in_shell());
    if (!data) return console.report("write", data.error());
    const Context context = session.context();  // the timeout excludes the wait for standard input
    const auto result = write_with_options(instance.fs(), context, path, *data, options);
    if (!result) return report_path_error(session, "write", path, result.error());
    if (console.json()) {
      Json json = json_with_name("written", path.text());
      json["bytes"] = result->bytes;
      json["size"] = result->meta.size;
      json["mtime_ns"] = result->meta.mtime_ns;
      console.print_json(std::move(json));
    }
    return ExitCode::ok;
  });
}

ExitCode run_mkdir(Session& session, const MkdirOptions& options) {
  return with_each_path(
      session, "mkdir", options.paths, [&](Instance& instance, const Context& context, PathView path) {
        FileSystem& fs = instance.fs();
        if (options.parents) {
          if (auto created = fs.ensure_parent_dirs(context, path, kDefaultDirMode); !created) {
            return report_path_error(session, "mkdir", path, created.error());
          }
        }
        auto created = path.is_root() && options.parents ? Result<void>() : fs.mkdir(context, path, kDefaultDirMode);
        if (!created && options.parents && created.error().code == ErrorCode::already_exists) {
          const auto existing = fs.stat(context, path);
          if (existing && existing->is_dir()) created = {};
        }
        if (!created) return report_path_error(session, "mkdir", path, created.error());
        print_confirmation(session.console(), "created", path);
        return ExitCode::ok;
      });
}

ExitCode run_touch(Session& session, const std::vector<std::string>& raw_paths) {
  return with_each_path(session, "touch", raw_paths, [&](Instance& instance, const Context& context, PathView path) {
    if (auto result = instance.fs().touch(context, path); !result) {
      return report_path_error(session, "touch", path, result.error());
    }
    print_confirmation(session.console(), "touched", path);
    return ExitCode::ok;
  });
}

ExitCode run_rm(Session& session, const RmOptions& options) {
  return with_each_path(session, "rm", options.paths, [&](Instance& instance, const Context& context, PathView path) {
    FileSystem& fs = instance.fs();
    if (options.recursive && !options.force && instance.is_mount_root(path)) {
      return session.console().report(
          "rm", ErrorCode::invalid_argument,
          fmt::format("{} is the root of the tree or of a mount; add --force to empty it", path.text()));
    }
    const auto result = options.recursive ? fs.remove_all(context, path) : fs.remove(context, path);
    if (!result && options.force && result.error().code == ErrorCode::not_found) return ExitCode::ok;
    if (!result) return report_path_error(session, "rm", path, result.error());
    print_confirmation(session.console(), "removed", path);
    return ExitCode::ok;
  });
}

}  // namespace ragfs::cli
