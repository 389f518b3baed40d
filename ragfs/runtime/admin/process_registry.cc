#include "ragfs/runtime/admin/process_registry.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>

#include "ragfs/base/file_io.h"
#include "ragfs/base/random.h"
#include "ragfs/json/json.h"
#include "ragfs/runtime/admin/control_wire.h"

namespace ragfs {
namespace {

// systemd creates it for a service with RuntimeDirectory=ragfs. Unlike /tmp, it is visible despite PrivateTmp.
constexpr std::string_view kServiceDirectory = "/run/ragfs";
constexpr std::string_view kRecordSuffix = ".json";
constexpr off_t kMaxRecordBytes = 16 << 20;

std::string record_path_of(const std::string& base) { return base + std::string(kRecordSuffix); }

// Returns the status of a directory in which only its owner can create files. It must not be a symlink.
std::optional<struct stat> private_directory(const std::string& directory) {
  struct stat info{};
  if (::lstat(directory.c_str(), &info) != 0 || !S_ISDIR(info.st_mode) || (info.st_mode & 022) != 0) return {};
  return info;
}

// Returns the `base` of each live process in `directory`, and removes the files of the others.
std::vector<std::string> live_entries(const std::string& directory) {
  std::vector<std::string> live;
  std::error_code error;
  for (std::filesystem::directory_iterator at(directory, error), end; !error && at != end; at.increment(error)) {
    if (at->path().extension() != kRecordSuffix) continue;
    const std::string base = std::filesystem::path(at->path()).replace_extension();
    const Result<OwnedFd> connection = connect_to(socket_path_of(base));
    if (!connection && (connection.error().sys_errno == ECONNREFUSED || connection.error().sys_errno == ENOENT)) {
      remove_registry_entry(base);
    } else {
      live.push_back(base);
    }
  }
  return live;
}

std::optional<ProcessRecord> read_process_record(const std::string& base) {
  PosixFiles& files = PosixFiles::system();
  const OwnedFd fd(files, ::open(record_path_of(base).c_str(), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
  struct stat info{};
  if (!fd || ::fstat(fd.get(), &info) != 0 || info.st_size > kMaxRecordBytes) return std::nullopt;
  std::string text(static_cast<size_t>(info.st_size), '\0');
  if (pread_fully(files, fd.get(), text.data(), text.size(), 0) < 0) return std::nullopt;
  try {
    const Json json = parse_json(text);
    const auto field = [](const Json& object, const char* name) { return object.at(name).get<std::string>(); };
    ProcessRecord record{json.at("pid").get<int64_t>(), field(json, "program"), field(json, "config_file"), {}};
    for (const Json& mount : json.at("mounts")) {
      record.mounts.push_back(
          {field(mount, "path"), field(mount, "type"), field(mount, "detail"), field(mount, "identity")});
    }
    return record;
  } catch (const Json::exception&) {
    return std::nullopt;
  }
}

}  // namespace

std::vector<std::string> registry_directories() {
  std::vector<std::string> directories;
  // `su` passes on the variable of the previous user.
  if (const char* runtime = std::getenv("XDG_RUNTIME_DIR"); runtime != nullptr && runtime[0] == '/') {
    struct stat info{};
    if (::stat(runtime, &info) == 0 && info.st_uid == ::geteuid()) {
      directories.push_back(std::string(runtime) + "/ragfs");
    }
  }
  if (private_directory(std::string(kServiceDirectory))) directories.emplace_back(kServiceDirectory);
  // Not $TMPDIR, which often differs between a service and a shell. A read-only container can still write /dev/shm.
  for (const char* parent : {"/tmp", "/dev/shm"}) {
    directories.push_back(fmt::format("{}/ragfs-{}", parent, ::geteuid()));
  }
  return directories;
}

Result<std::string> new_registry_entry(const std::string& directory) {
  if (::mkdir(directory.c_str(), 0700) != 0 && errno != EEXIST) {
    return std::unexpected(error_from_errno(errno, directory));
  }
  if (const auto info = private_directory(directory); !info || info->st_uid != ::geteuid()) {
    return fail(ErrorCode::permission_denied, directory + " is not a private directory of this user");
  }
  (void)live_entries(directory);
  // The process ID is not enough: a process can have several clients, and containers can share the directory.
  return fmt::format("{}/{}-{:08x}", directory, ::getpid(), static_cast<uint32_t>(random_u64()));
}

std::string socket_path_of(const std::string& base) { return base + ".sock"; }

Result<void> write_process_record(const std::string& base, const ProcessRecord& record) {
  Json mounts = Json::array();
  for (const RecordedMount& mount : record.mounts) {
    mounts.push_back(
        {{"path", mount.path}, {"type", mount.type}, {"detail", mount.detail}, {"identity", mount.identity}});
  }
  const std::string text = dump({{"pid", record.pid},
                                 {"program", record.program},
                                 {"config_file", record.config_file},
                                 {"mounts", std::move(mounts)}});
  PosixFiles& files = PosixFiles::system();
  const std::string temporary = fmt::format("{}.{:016x}", base, random_u64());
  const OwnedFd fd(files, ::open(temporary.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
  int error = fd ? -write_fully(files, fd.get(), text).error : errno;
  if (error == 0 && ::rename(temporary.c_str(), record_path_of(base).c_str()) != 0) error = errno;
  if (error == 0) return {};
  ::unlink(temporary.c_str());
  return std::unexpected(error_from_errno(error, record_path_of(base)));
}

bool is_registered(const std::string& base) {
  struct stat info{};
  return ::lstat(socket_path_of(base).c_str(), &info) == 0 && ::lstat(record_path_of(base).c_str(), &info) == 0;
}

void remove_registry_entry(const std::string& base) {
  ::unlink(socket_path_of(base).c_str());
  ::unlink(record_path_of(base).c_str());
}

std::vector<RunningProcess> running_processes() {
  const uid_t user = ::geteuid();
  std::vector<std::string> directories = registry_directories();
  directories.push_back(fmt::format("/run/user/{}/ragfs", user));  // cron and sudo do not set XDG_RUNTIME_DIR
  std::vector<RunningProcess> running;
  std::set<std::pair<dev_t, ino_t>> seen;
  for (const std::string& directory : directories) {
    const auto info = private_directory(directory);
    if (!info || !seen.emplace(info->st_dev, info->st_ino).second) continue;
    // Any user could claim to serve a tree. Root trusts the owner of the directory that only root can have created.
    if (info->st_uid != user && (user != 0 || directory != kServiceDirectory)) continue;
    for (const std::string& base : live_entries(directory)) {
      if (auto record = read_process_record(base)) {
        running.push_back({*std::move(record), socket_path_of(base), info->st_uid});
      }
    }
  }
  std::ranges::sort(running, {},
                    [](const RunningProcess& each) { return std::tie(each.record.pid, each.socket_path); });
  return running;
}

std::string canonical_config_file(const std::string& file) {
  std::error_code error;
  return std::filesystem::is_regular_file(file, error) ? std::filesystem::canonical(file, error).string() : "";
}

}  // namespace ragfs
