// copy_tree(): the parallel, recursive copy behind `cp -r`, `import` and `export`. A Copier supplies the two ends.
//
// The copy is depth first and begins before the source has been listed completely. It keeps only the listings of the
// directories in progress, and one batch of files per thread.
// Thread safety: call copy_tree() on the session's thread. It calls the Copier from several threads.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "ragfs/cli/session.h"
#include "ragfs/file_system.h"

namespace ragfs::cli {

// A batch has at most this many bytes, unless it is a single file.
inline constexpr uint64_t kCopyBatchBytes = 4 << 20;
inline constexpr size_t kDefaultCopyJobs = 8;

struct CopyEntry {
  Path from;
  Path to;
  FileInfo info;                     // of `from`
  std::optional<FileInfo> existing;  // of `to`, if Copier::open_target() listed it; it has the same kind as `info`
  // The permissions that the copy must not get although the umask and its directory allow them (copy_privacy.h).
  mode_t mask = 0;
  mode_t inherited_mask = 0;  // the permissions that the umask or a directory above the copy already withholds
};

struct CopiedFile {
  uint64_t bytes = 0;
  bool skipped = false;  // the target already had the content
};

// Why an entry is not copied.
struct IgnoreReason {
  std::string_view text = {};  // empty if the entry is copied
  bool is_user_data = false;   // ignoring it makes the exit code nonzero
};

inline constexpr IgnoreReason kSpecialFileReason{"it is a symlink or a special file", /*is_user_data=*/true};

// Whether RAGFS has created this internal file. Other entries with an internal name are another program's data.
bool is_own_file(const FileInfo& info);

class Copier {
 public:
  virtual ~Copier() = default;

  virtual Result<std::vector<FileInfo>> list_source(PathView dir) = 0;
  // Prepares the directory `dir.to` to receive `children`. Returns the entries that it already has, as far as the
  // Copier needs them. Sets `dir.existing` if it finds that the directory exists.
  virtual Result<std::vector<FileInfo>> open_target(CopyEntry& dir, std::span<const FileInfo> children) = 0;
  // Copies each file atomically. Returns one result per file.
  virtual std::vector<Result<CopiedFile>> copy(std::span<const CopyEntry> files) = 0;
  // Returns why an entry of the source is left out, if it is.
  virtual IgnoreReason reason_to_ignore(PathView path, const FileInfo& info) = 0;
};

struct CopyCounts {
  uint64_t files = 0;  // copied
  uint64_t bytes = 0;  // of `files`
  uint64_t directories = 0;
  uint64_t skipped = 0;  // files that the target already had
  uint64_t ignored = 0;  // see Copier::reason_to_ignore()
  uint64_t failed = 0;
  bool stopped = false;          // a failure that concerns all files ended the copy early
  ExitCode code = ExitCode::ok;  // of the first failure
};

struct TreeCopyOptions {
  std::string command;  // for messages
  std::string label;    // for the progress bar
  size_t jobs = 1;      // threads
  // Set if each entry's copy must be as private as its mode says. The Copier then applies CopyEntry::mask to
  // directories, and copy_tree() applies it to files.
  bool keeps_privacy = false;
};

// Whether `path` is in a local directory. Elsewhere, the modes do not keep users from the stored files.
bool is_on_local_disk(const Instance& instance, PathView path);
// Returns the mode with which to create the copy of the directory `dir` in the tree.
uint32_t mode_for_directory(const CopyEntry& dir);

// Returns the number of threads that should write below `target` in the tree.
size_t default_write_jobs(const Instance& instance, PathView target);

// Copies the directory `root.from` onto `root.to`. Shows the progress, reports each failure, and continues with the
// other entries unless the failure concerns them too.
CopyCounts copy_tree(Session& session, const Context& context, Copier& copier, CopyEntry root,
                     const TreeCopyOptions& options);

// Returns the path that the error of a copy should name. A copy locks only its target.
PathView path_to_blame(const Error& error, PathView from, PathView to);

}  // namespace ragfs::cli
