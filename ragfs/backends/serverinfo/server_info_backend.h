// ServerInfoBackend (serverinfofs): exposes the version and uptime of this process as read-only files.
//
// The files are /server_info (JSON), /uptime, /version, /stats and /README. Their content changes over time, so the
// mount is never cached.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <string>

#include "ragfs/backend.h"

namespace ragfs {

class ServerInfoBackend final : public Backend {
 public:
  explicit ServerInfoBackend(std::string version);

  Result<FileContent> read(const Context& ctx, PathView path, const ReadRange& range) override;
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override;
  Result<FileStatus> stat(const Context& ctx, PathView path) override;
  // Every mutation fails with read_only.
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints = {}) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options = {}) override;
  FlaggedResult<void> set_attributes(const Context& ctx, PathView path, const AttributeChange& change) override;
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to, RenameSource allowed,
                             const VersionCondition& condition = {}) override;

 private:
  // Errors: not_found.
  Result<std::string> content(PathView path) const;

  const std::string version_;
  const int64_t started_wall_ns_;
  const int64_t started_ns_;
};

}  // namespace ragfs
