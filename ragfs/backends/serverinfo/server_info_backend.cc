#include "ragfs/backends/serverinfo/server_info_backend.h"

#include <fmt/format.h>
#include <time.h>

#include <array>
#include <nlohmann/json.hpp>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/base/time_text.h"
#include "ragfs/clock.h"
#include "ragfs/fs/byte_range.h"
#include "ragfs/json/json.h"

namespace ragfs {
namespace {

constexpr uint32_t kFileMode = 0444;
constexpr uint32_t kDirMode = 0555;
constexpr std::array<std::string_view, 5> kNames = {"README", "server_info", "stats", "uptime", "version"};

constexpr const char* kReadme =
    "ServerInfoFS: read-only information about this process.\n\n"
    "  /server_info  version, uptime and start time, as JSON\n"
    "  /uptime       time since the start\n"
    "  /version      the RAGFS version\n"
    "  /stats        uptime statistics, as JSON\n"
    "  /README       this text\n";

std::unexpected<Error> read_only() {
  return fail_client_safe(ErrorCode::read_only, "operation not permitted: serverinfofs is read-only");
}

std::string uptime_text(int64_t secs) {
  constexpr int64_t kMinute = 60;
  constexpr int64_t kHour = 60 * kMinute;
  if (secs < kMinute) return fmt::format("{}s", secs);
  if (secs < kHour) return fmt::format("{}m{}s", secs / kMinute, secs % kMinute);
  return fmt::format("{}h{}m{}s", secs / kHour, secs % kHour / kMinute, secs % kMinute);
}

}  // namespace

ServerInfoBackend::ServerInfoBackend(std::string version)
    : Backend(FileSystemTraits{.type = "serverinfofs",
                               .files = FileModel::generated,
                               .guarantees = {.no_aliases = true, .reports_effects = true}}),
      version_(std::move(version)),
      started_wall_ns_(Clock::system().wall_ns()),
      started_ns_(Clock::system().monotonic_ns()) {}

Result<std::string> ServerInfoBackend::content(PathView path) const {
  const int64_t secs = (Clock::system().monotonic_ns() - started_ns_) / kNsPerSec;
  const std::string_view name = path.depth() == 1 ? path.name() : std::string_view{};
  if (name == "README") return std::string(kReadme);
  if (name == "version") return version_ + "\n";
  if (name == "uptime") return uptime_text(secs) + "\n";
  if (name == "stats") return dump({{"uptime_seconds", secs}, {"uptime", uptime_text(secs)}}, 2) + "\n";
  if (name == "server_info") {
    const Json info = {{"version", version_},
                       {"uptime", uptime_text(secs)},
                       {"start_time", format_rfc3339(started_wall_ns_, TimeFraction::never)}};
    return dump(info, 2) + "\n";
  }
  return fail(ErrorCode::not_found, std::string(path.text()));
}

Result<FileContent> ServerInfoBackend::read(const Context& /*ctx*/, PathView path, const ReadRange& range) {
  if (path.is_root()) return fail(ErrorCode::is_a_directory, "/");
  RAGFS_ASSIGN_OR_RETURN(auto text, content(path));
  FileMeta meta{.size = text.size(), .mode = kFileMode, .mtime_ns = Clock::system().wall_ns(), .is_exact = false};
  return FileContent{byte_range(Bytes::from_string(std::move(text)), range.offset, range.size), std::move(meta)};
}

Result<FileStatus> ServerInfoBackend::stat(const Context& /*ctx*/, PathView path) {
  const int64_t now_ns = Clock::system().wall_ns();
  if (path.is_root()) {
    return FileStatus{{.name = "/", .mode = kDirMode, .mtime_ns = now_ns, .kind = FileKind::directory}};
  }
  RAGFS_ASSIGN_OR_RETURN(const auto text, content(path));
  return FileStatus{{.name = std::string(path.name()), .size = text.size(), .mode = kFileMode, .mtime_ns = now_ns}};
}

FlaggedResult<std::vector<FileInfo>> ServerInfoBackend::read_dir(const Context& ctx, PathView path,
                                                                 const ReadDirOptions& /*options*/) {
  if (!path.is_root()) return fail(ErrorCode::not_a_directory, std::string(path.text()));
  std::vector<FileInfo> entries;
  for (const std::string_view name : kNames) {
    RAGFS_ASSIGN_OR_RETURN(auto child, Path::join(path, name));
    RAGFS_ASSIGN_OR_RETURN(auto status, stat(ctx, child));
    entries.push_back(std::move(status.info));
  }
  return entries;
}

FlaggedResult<void> ServerInfoBackend::mkdir(const Context& /*ctx*/, PathView /*path*/, uint32_t /*mode*/,
                                             CreationHints /*hints*/) {
  return read_only();
}
FlaggedResult<void> ServerInfoBackend::remove(const Context& /*ctx*/, PathView /*path*/,
                                              const VersionCondition& /*condition*/) {
  return read_only();
}
FlaggedResult<void> ServerInfoBackend::remove_all(const Context& /*ctx*/, PathView /*path*/,
                                                  const VersionCondition& /*condition*/) {
  return read_only();
}
Result<WriteResult> ServerInfoBackend::write(const Context& /*ctx*/, PathView /*path*/, std::string_view /*data*/,
                                             uint64_t /*offset*/, WriteFlag /*flag*/, const WriteOptions& /*options*/) {
  return read_only();
}
FlaggedResult<void> ServerInfoBackend::set_attributes(const Context& /*ctx*/, PathView /*path*/,
                                                      const AttributeChange& /*change*/) {
  return read_only();
}
FlaggedResult<void> ServerInfoBackend::rename(const Context& /*ctx*/, PathView /*from*/, PathView /*to*/,
                                              RenameSource /*allowed*/, const VersionCondition& /*condition*/) {
  return read_only();
}

}  // namespace ragfs
