// Decides whether OpenViking's bundled module, the lender, sees the same files in a local directory as RAGFS does.
//
// If it does not, it must commit a private copy of the files instead (python/ragfs_python/_snapshot_copy.py).
// Thread safety: the functions have no state, and do not need the GIL.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace ragfs::python {

// Returns whether a component of `path` is a lock, marker or temporary file of our backends that the lender does not
// know. A user's file with a similar name, such as `.ragfs-s3-notes`, does not match.
bool is_own_file(std::string_view path);

struct ScannedFile {
  std::string path;    // relative to the account
  uint64_t stamp = 0;  // differs in a later scan if the content may have changed
  int64_t mtime_ns = 0;
  int64_t ctime_ns = 0;
};

// Returns the files at and below `paths`, which are relative to the directory `account` of `local_dir`. A symlink to a
// file has the stamp of its target.
// Returns nullopt if the lender would read something else than we show. It follows symlinks to directories and out of
// `local_dir`, waits on a FIFO, takes a file that it may not examine for deleted, and skips or confuses unusual names.
std::optional<std::vector<ScannedFile>> scan_for_lender(const std::string& local_dir, const std::string& account,
                                                        const std::vector<std::string>& paths);

}  // namespace ragfs::python
