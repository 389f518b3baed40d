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

// The lender trims such a path. Its white space is Unicode's, to which Python's str.strip() adds four separators.
bool ends_with_white_space(std::string_view path);

struct DirectoryScan {
  struct Change {
    std::string path;  // relative to the account
    int64_t mtime_ns = 0;
  };
  std::vector<Change> changes;  // the files whose contents may differ from those at the time of the earlier record
  std::string record;           // for the next scan (docs/internals/formats.md#snapshots)
  int64_t latest_ctime_ns = 0;
};

// Scans the files at and below `paths`, which are relative to the directory `account` of `local_dir`. A symlink
// stands for its target. A file that `earlier_record` lacks counts as changed, so that record may be damaged.
// Returns nullopt if the lender would read something else than we show. It follows symlinks in a loop and out of
// `local_dir`, waits on a FIFO, takes a file that it may not examine for deleted, and skips or confuses unusual names.
std::optional<DirectoryScan> scan_for_lender(const std::string& local_dir, const std::string& account,
                                             const std::vector<std::string>& paths, std::string_view earlier_record);

}  // namespace ragfs::python
