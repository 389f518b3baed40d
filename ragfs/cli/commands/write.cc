// The `write`, `mkdir`, `touch` and `rm` commands.
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <functional>
#include <nlohmann/json.hpp>
#include <optional>

#include "ragfs/backends/local/local_status.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/cli/commands/command_support.h"
#include "ragfs/cli/commands/commands.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/cli/stop_signals.h"
#include "ragfs/cli/transfer/copy_privacy.h"
#include "ragfs/fs/append_or_create.h"
#include "ragfs/fs/data_source.h"
#include "ragfs/fs/with_parents.h"

namespace ragfs::cli {
namespace {

// The limit of an input that the backend needs in memory: for an append, an offset, or a backend that cannot stream.
constexpr uint64_t kMaxInputBytes = 2ULL << 30;
// Any other input is streamed above this size.
constexpr uint64_t kMaxUnstreamedBytes = 16 << 20;

// What the file that is to be written can take.
struct WriteTarget {
  bool may_stream = false;                 // the input may be a source() instead of text()
  std::optional<uint64_t> max_file_bytes;  // of the mount
  // Fails if the write is certain to fail for its path. It costs a request, so it is called only for a large input.
  std::function<Result<void>()> check_path;
};

Result<void> check_writable_path(FileSystem& fs, Context context, PathView path, const WriteOptions& options) {
  context.bypass.cache = true;
  const Result<FileInfo> info = fs.stat(context, path);
  if (info && options.create_new) return fail_at(ErrorCode::already_exists, path);
  if (info && info->is_dir()) return fail_at(ErrorCode::is_a_directory, path);
  return {};  // The write itself reports any other error.
}

// The content to write. All of it is available before the write begins, so a slow pipe holds no lock.
class WriteInput {
 public:
  Result<void> load(const WriteOptions& options, bool in_shell, const WriteTarget& target) {
    if (options.text) {
      text_ = *options.text;
      return {};
    }
    if (!options.from_file.empty()) {
      name_ = options.from_file;
      fd_ = ::open(name_.c_str(), O_RDONLY | O_CLOEXEC);
      if (fd_ < 0) return input_error(errno);
      opened_ = OwnedFd(PosixFiles::system(), fd_);
    } else if (in_shell) {
      return fail(ErrorCode::invalid_argument, "TEXT or --from FILE is required inside `ragfs shell`");
    }
    if (::fstat(fd_, &status_) != 0 || !S_ISREG(status_.st_mode)) return read_all(target);
    const off_t position = std::max<off_t>(::lseek(fd_, 0, SEEK_CUR), 0);
    const auto bytes = static_cast<uint64_t>(std::max<off_t>(status_.st_size - position, 0));
    RAGFS_RETURN_IF_ERROR(check_input_size(target, bytes));
    if (!target.may_stream) text_.reserve(bytes);  // growing would need up to three times as much
    if (!target.may_stream || bytes <= kMaxUnstreamedBytes || position != 0) return read_all(target);
    ::lseek(fd_, 0, SEEK_END);  // as if it had been read
    source_ = {static_cast<uint64_t>(status_.st_size),
               [this](uint64_t offset, uint64_t size) { return read_unchanged(offset, size); }};
    return {};
  }

  std::string_view text() const { return text_; }
  // True if the content is source() instead of text(). The source refers to this object.
  bool is_streamed() const { return static_cast<bool>(source_.read); }
  const DataSource& source() const { return source_; }

 private:
  std::unexpected<Error> input_error(int error_number) const {
    return fail(ErrorCode::io, fmt::format("{}: {}", name_, std::strerror(error_number)), error_number);
  }

  Result<void> check_input_size(const WriteTarget& target, uint64_t bytes) const {
    if (target.max_file_bytes && bytes > *target.max_file_bytes) {
      return fail(ErrorCode::invalid_operation, fmt::format("{}: input is larger than {}, the mount's max_file_bytes",
                                                            name_, format_bytes(*target.max_file_bytes)));
    }
    if (target.may_stream || bytes <= kMaxInputBytes) return {};
    return fail(ErrorCode::too_large,
                fmt::format("{}: input is larger than {}; write it in parts, or as a whole file to an unencrypted "
                            "localfs or s3fs mount",
                            name_, format_bytes(kMaxInputBytes)));
  }

  Result<void> read_all(const WriteTarget& target) {
    std::string buffer(1 << 20, '\0');
    for (uint64_t total = 0;;) {
      const ssize_t n = ::read(fd_, buffer.data(), buffer.size());
      if (n < 0 && errno == EINTR) continue;
      if (n < 0) return input_error(errno);
      if (n == 0) break;
      const bool was_small = total <= kMaxUnstreamedBytes;
      total += static_cast<uint64_t>(n);
      RAGFS_RETURN_IF_ERROR(check_input_size(target, total));
      if (was_small && total > kMaxUnstreamedBytes) RAGFS_RETURN_IF_ERROR(target.check_path());
      text_.append(buffer.data(), static_cast<size_t>(n));
      if (target.may_stream && (spool_.size() > 0 || text_.size() > kMaxUnstreamedBytes)) {
        RAGFS_RETURN_IF_ERROR(spool_.append(text_));
        text_.clear();
      }
    }
    if (spool_.size() > 0) source_ = source_of(spool_);
    return {};
  }

  Result<Bytes> read_unchanged(uint64_t offset, uint64_t size) const {
    ByteBuffer buffer(size);
    const ssize_t n = pread_fully(PosixFiles::system(), fd_, buffer.data(), size, static_cast<off_t>(offset));
    if (n < 0) return input_error(static_cast<int>(-n));
    struct stat after = {};
    if (::fstat(fd_, &after) != 0) return input_error(errno);
    if (static_cast<uint64_t>(n) == size && same_state(status_, after)) return std::move(buffer).take(size);
    return fail(ErrorCode::io, fmt::format("{}: changed while it was read; repeat the command", name_));
  }

  std::string name_ = "standard input";
  int fd_ = STDIN_FILENO;
  OwnedFd opened_;
  struct stat status_ = {};
  std::string text_;
  Spool spool_;
  DataSource source_;
};

Result<WriteResult> write_with_options(FileSystem& fs, const Context& context, PathView path, const WriteInput& input,
                                       const WriteOptions& options) {
  if (options.parents) {
    RAGFS_RETURN_IF_ERROR(create_missing_parents(fs, context, path));
  }
  const ScopedUmask umask(mask_of_host_path(options.from_file));
  if (input.is_streamed()) {
    return fs.write_from(context, path, input.source(), options.create_new ? WriteFlag::create_new : WriteFlag::create);
  }
  const std::string_view data = input.text();
  if (options.append) return append_or_create(fs, context, path, data);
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
  if (!options.from_file.empty()) {
    create_private_databases(session, options.path,
                             [&](const Config&) { return mask_of_host_path(options.from_file); });
  }
  return with_path(session, "write", options.path, [&](Instance& instance, const Context&, PathView path) {
    const Result<Mount> mount = instance.table().mount_of(path);
    const FileSystemTraits traits = mount ? mount->file_system->traits() : FileSystemTraits();
    const WriteTarget target{.may_stream = traits.costs.streams_writes && !options.append && !options.offset,
                             .max_file_bytes = traits.max_file_bytes,
                             .check_path = [&]() -> Result<void> {
                               RAGFS_RETURN_IF_ERROR(mount);
                               return check_writable_path(instance.fs(), session.context(), path, options);
                             }};
    const IndexGuard index(instance, options.accepted_risk);
    if (!options.text) {
      const std::string source = options.from_file.empty() ? "/dev/stdin" : options.from_file;
      const Result<void> allowed = index.check_import(session.context(), source, path);
      if (!allowed) return report_path_error(session, "write", path, allowed.error());
    }
    WriteInput input;
    if (const Result<void> loaded = input.load(options, session.in_shell(), target); !loaded) {
      return console.report("write", loaded.error());
    }
    const StopSignals signals;  // only now, because the wait for standard input leaves nothing to clean up
    const Context context = session.context();  // the timeout excludes the wait for standard input
    if (!options.append && !options.create_new) {
      const Result<void> allowed = index.check_replacement(context, path, options.offset.value_or(0));
      if (!allowed) return report_path_error(session, "write", path, allowed.error());
    }
    const auto result = write_with_options(instance.fs(), context, path, input, options);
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
          if (auto created = create_missing_parents(fs, context, path); !created) {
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
    Result<void> result = IndexGuard(instance, options.accepted_risk).check_removal(context, path, options.recursive);
    if (result) result = options.recursive ? fs.remove_all(context, path) : fs.remove(context, path);
    if (!result && options.force && result.error().code == ErrorCode::not_found) return ExitCode::ok;
    if (!result) return report_path_error(session, "rm", path, result.error());
    print_confirmation(session.console(), "removed", path);
    return ExitCode::ok;
  });
}

}  // namespace ragfs::cli
