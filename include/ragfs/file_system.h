// FileSystem: the one interface of the tree. Backends implement it, wrappers (statistics, locks, cache, mounts)
// implement it around another one, interfaces (CLI, HTTP, Python) call it.
//
// Semantics follow RAGFS as OpenViking uses it; where its backends disagree, the rule written here holds for ours.
// Paths are normalised and relative to the file system's own root. All methods may be called from any thread at any
// time; a call runs on the caller's thread. Errors every method may return besides those it names: invalid_path, io,
// permission_denied, timeout, read_only, full, internal. A failure to ask is never not_found and never an empty answer.
#pragma once

#include <concepts>
#include <cstdint>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "ragfs/bytes.h"
#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/path.h"
#include "ragfs/durability.h"

namespace ragfs {

enum class FileKind : uint8_t {
  file = 0,
  directory = 1,
  other = 2,  // a symlink, a socket, a device: listed, and not answered for from a listing
};

inline constexpr uint32_t kDefaultFileMode = 0644;
inline constexpr uint32_t kDefaultDirMode = 0755;

struct FileInfo {
  std::string name;      // last component; "/" for a root
  uint64_t size = 0;     // bytes; what the backend says for directories
  uint32_t mode = 0;     // permission bits
  int64_t mtime_ns = 0;  // since 1970-01-01 UTC, may be negative
  FileKind kind = FileKind::file;
  bool aliased = false;  // has hard links, or stat() followed a symlink: another path may change it
  // hash64() of the file's version, where a listing tells it by the way (traits().listings_tell_versions); 0 = unknown.
  uint64_t version_hash = 0;
  bool is_dir() const { return kind == FileKind::directory; }
  // What users see of it.
  friend bool operator==(const FileInfo& a, const FileInfo& b) {
    return std::tie(a.name, a.size, a.mode, a.mtime_ns, a.kind, a.aliased) ==
           std::tie(b.name, b.size, b.mode, b.mtime_ns, b.kind, b.aliased);
  }
};

// What a backend knows of a file's state besides its bytes.
struct FileMeta {
  uint64_t size = 0;
  uint32_t mode = kDefaultFileMode;
  int64_t mtime_ns = 0;
  // Opaque and equal only for equal content (made of a file's times and inode, an ETag, a row version); "" = unknown.
  std::string version;
  // False for what is reached through a symlink or has more than one hard link: another path may change it.
  bool cacheable = true;
};

// A whole file and its meta as one snapshot: the length of data is meta.size.
struct FileContent {
  Bytes data;
  FileMeta meta;
};

enum class WriteFlag : uint8_t {
  none,        // file must exist: overwrite in place at offset, zero-filling a gap
  create,      // create or replace the whole content; offset must be 0
  create_new,  // create, fail with already_exists when it is there; offset must be 0
  append,      // file must exist: append; offset is ignored
  truncate,    // file must exist: replace the whole content; offset must be 0
};

struct WriteResult {
  uint64_t bytes = 0;  // of the caller's data that are in the file now
  FileMeta meta;       // of the file after the write, from the same descriptor or answer
  ResultFlags flags = {};
};

// A Result that also has ResultFlags on success, for values that have no field for them. It converts to and from
// Result<T>, so code that does not need the flags can ignore this type. Use flags_of() and add_flags().
template <typename T>
class FlaggedResult : public Result<T> {
  static_assert(!std::same_as<T, WriteResult> && !std::same_as<T, FileContent> && !std::same_as<T, FileInfo>,
                "these types store their own flags; use Result<T>");

 public:
  FlaggedResult() = default;
  // NOLINTBEGIN(google-explicit-constructor): the same conversions as Result<T>
  FlaggedResult(Result<T> result) : Result<T>(std::move(result)) {}
  FlaggedResult(std::unexpected<Error> error) : Result<T>(std::move(error)) {}
  template <std::convertible_to<T> U>
  FlaggedResult(U&& from) : Result<T>(std::in_place, std::forward<U>(from)) {}
  // NOLINTEND(google-explicit-constructor)

  // Not for T = bool (use has_value()): std::expected<bool> would convert this object to bool instead of copying it.
  explicit operator bool() const noexcept
    requires(!std::same_as<T, bool>)
  {
    return this->has_value();
  }

  friend ResultFlags flags_of(const FlaggedResult& result) {
    return result.has_value() ? result.flags_ : result.error().flags;
  }
  friend void add_flags(FlaggedResult& result, ResultFlags flags) {
    (result.has_value() ? result.flags_ : result.error().flags) |= flags;
  }

 private:
  ResultFlags flags_;  // on success; an Error has its own
};

// flags_of() returns the flags of a call, whether it succeeded or failed; add_flags() sets more of them. There are no
// overloads for a FlaggedResult that was converted to a plain Result, because that conversion drops the flags.
ResultFlags flags_of(const Result<Bytes>& result);  // none on success: the result of read() is never cached
ResultFlags flags_of(const Result<FileContent>& result);
ResultFlags flags_of(const Result<FileInfo>& result);
ResultFlags flags_of(const Result<WriteResult>& result);
ResultFlags flags_of(const std::vector<Result<WriteResult>>& results);  // the union
void add_flags(Result<Bytes>& result, ResultFlags flags);
void add_flags(Result<FileContent>& result, ResultFlags flags);
void add_flags(Result<FileInfo>& result, ResultFlags flags);
void add_flags(Result<WriteResult>& result, ResultFlags flags);
void add_flags(std::vector<Result<WriteResult>>& results, ResultFlags flags);  // to each

// Matches a forwarded argument that owns its text and is a temporary: a stored view of it would dangle.
template <typename T>
concept TemporaryOwner = std::same_as<const T, const Path> || std::same_as<const T, const std::string>;

// A whole-file write of write_many(). Path and data are borrowed for the call.
struct WriteItem {
  WriteItem(PathView target, std::string_view content) : path(target), data(content) {}
  WriteItem(TemporaryOwner auto&&, auto&&) = delete;
  WriteItem(auto&&, TemporaryOwner auto&&) = delete;

  PathView path;
  std::string_view data;
};

// A copy of copy_many(). Paths are borrowed for the call.
struct CopyItem {
  CopyItem(PathView source, PathView target) : from(source), to(target) {}
  CopyItem(TemporaryOwner auto&&, auto&&) = delete;
  CopyItem(auto&&, TemporaryOwner auto&&) = delete;

  PathView from;
  PathView to;
};

struct TreeOptions {
  bool show_hidden = false;  // hidden files are dropped, hidden directories always kept
  std::optional<uint64_t> node_limit;
  std::optional<uint64_t> level_limit;
};

struct TreeEntry {
  std::string path;      // absolute in the file system that was asked
  std::string rel_path;  // relative to the query root
  FileInfo info;
};

// The same, borrowed by whoever is shown it for the time of that.
struct TreeNode {
  std::string_view dir;  // the directory that it is in, absolute in the file system that was asked
  std::string_view name;
  uint64_t size = 0;
  uint32_t mode = 0;
  int64_t mtime_ns = 0;
  FileKind kind = FileKind::file;
  bool is_dir() const { return kind == FileKind::directory; }
  FileInfo info() const {
    return {.name = std::string(name), .size = size, .mode = mode, .mtime_ns = mtime_ns, .kind = kind};
  }
};
// False ends the tree.
using TreeSink = std::function<bool(const TreeNode&)>;

// A directory with its entries.
struct DirectoryListing {
  Path path;
  std::vector<FileInfo> entries;  // as read_dir() gives them
};

struct GlobOptions {
  bool show_hidden = false;
  std::optional<uint64_t> page_size;  // 0 is an error; absent = everything, no token
  std::optional<uint64_t> level_limit;
  std::string token;  // of the page before; "" = first page
};

struct GlobEntry {
  std::string path;
  std::string rel_path;
  std::string name;
  bool is_dir = false;
};

struct GlobPage {
  std::vector<GlobEntry> entries;
  std::string next_token;  // "" on the last page
};

struct GrepOptions {
  std::string pattern;  // RE2 syntax
  bool recursive = false;
  bool case_insensitive = false;
  std::optional<uint64_t> node_limit;  // most matches
  std::optional<uint64_t> level_limit;
  std::string exclude_path;  // absolute in the file system that is asked; "" = none
  uint64_t before_context = 0;
  uint64_t after_context = 0;
  // Called on the caller's thread for each file or directory that is skipped for lack of permission.
  std::function<void(const Error&)> on_unreadable;
};

struct GrepLine {
  uint64_t line = 0;  // from 1
  std::string content;
};

struct GrepMatch {
  std::string file;  // relative to the query root, "." when the root is a file
  uint64_t line = 0;
  std::string content;  // the line without its terminator
  std::vector<GrepLine> before;
  std::vector<GrepLine> after;
};

// Receives matches as they are found; false stops the search.
using GrepSink = std::function<bool(GrepMatch&&)>;

// What the layers above may rely on. Constant for the life of the file system.
struct FileSystemTraits {
  std::string type;      // "localfs", "memfs", ...
  std::string identity;  // names the stored data itself, not the mount: equal only for the same data; "" = never cache
  bool control = false;  // queuefs, serverinfofs: reading has effects or answers change by themselves
  bool listings_prove_absence = false;  // a name that is not in a listing does not exist
  bool directory_times = false;         // a directory's size or times change with its members
  bool symlinks = false;                // a path may lead through a link to what has another path, too
  bool implicit_directories = false;    // directories exist while something is below them
  bool case_insensitive = false;
  bool greps_as_rg = false;  // grep leaves out what rg does: hidden, ignored and binary files
  // Each question is a round trip to a store far away, and one tells of many directories: read_dirs_below().
  bool lists_below = false;
  bool listings_tell_versions = false;
  bool reads_whole = false;    // read() of a part costs what the whole file does: who wants all parts reads it once
  bool process_local = false;  // no other process can reach the data, and it ends with this one
  // After a mutation that timed out: how long it may still take effect. 0 = it cannot.
  int64_t late_apply_bound_ms = 0;
  Durability durability = Durability::none;  // of every acknowledged mutation
  std::string durability_limit = {};         // why the storage provides less than was configured; "" = unknown
};

class FileSystem {
 public:
  virtual ~FileSystem() = default;

  virtual const FileSystemTraits& traits() const = 0;

  // An empty file. Errors: already_exists, not_found (parent), not_a_directory (parent).
  virtual FlaggedResult<void> create(const Context& ctx, PathView path) = 0;
  // One directory. kDefaultDirMode selects the backend's default; any other mode is applied exactly.
  // Errors: already_exists, not_found (parent), not_a_directory (parent), not_supported (a backend without modes).
  virtual FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode) = 0;
  // All missing ancestors of `path`, not `path` itself. Existing directories are fine; concurrent callers all succeed.
  // Errors: not_a_directory when an ancestor is a file.
  virtual FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode);
  // A file or an empty directory. Errors: not_found, directory_not_empty, invalid_operation (the root).
  virtual FlaggedResult<void> remove(const Context& ctx, PathView path) = 0;
  // A file, or a directory with everything below it. The root itself stays, emptied. Errors: not_found.
  // On an error part of it may be gone.
  virtual FlaggedResult<void> remove_all(const Context& ctx, PathView path) = 0;

  // Bytes from `offset`; size 0 = to the end; past the end = empty. Errors: not_found, is_a_directory.
  virtual Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) = 0;
  // What read() of the whole file would give, when that needs no wait for a disk, a peer or a long-held lock; nothing
  // otherwise, for whatever reason. For threads that must not be held up: ask this first, then read() on another.
  virtual std::optional<Bytes> try_read(const Context& ctx, PathView path);
  // The whole file with its meta, as one snapshot. Errors: not_found, is_a_directory, io when it kept changing.
  virtual Result<FileContent> read_file(const Context& ctx, PathView path) = 0;
  // Whole-file flags replace atomically: a reader sees the old bytes or the new ones.
  // Errors: not_found, is_a_directory, already_exists (create_new), invalid_operation (offset with a whole-file flag).
  virtual Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                                    WriteFlag flag) = 0;
  // Replaces the content if it equals `expected`; false when missing or different. Errors: would_block, not_supported.
  virtual FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                                std::string_view replacement);
  virtual FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected);
  // Grows with zeros or cuts. Errors: not_found, is_a_directory.
  virtual FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size) = 0;
  // Creates an empty file, or sets the modification time to now. Errors: not_found (parent).
  virtual FlaggedResult<void> touch(const Context& ctx, PathView path) = 0;
  // Errors: not_found, not_supported (a backend without modes).
  virtual FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) = 0;
  // Makes the current contents and name of `path` survive a power cut, whatever the configured durability.
  // Errors: not_found, not_supported (no stable storage).
  virtual Result<void> sync(const Context& ctx, PathView path);

  // Direct children, in no order. Errors: not_found, not_a_directory.
  virtual FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path) = 0;
  // The same for internal readers (locks): never from a cache, internal names included.
  virtual Result<std::vector<FileInfo>> read_internal_dir(const Context& ctx, PathView path);
  // Errors: not_found.
  virtual Result<FileInfo> stat(const Context& ctx, PathView path) = 0;
  // What stat() would give of something that is there, when that needs no wait; see try_read().
  virtual std::optional<FileInfo> try_stat(const Context& ctx, PathView path);
  // False only for a true not_found; errors are errors.
  virtual Result<bool> exists(const Context& ctx, PathView path);

  // Many paths in one call, asked together where that is cheaper: one answer a path, in their order; each is what the
  // single call (read() of the whole file, stat(), read_dir(), exists()) could have answered at some moment of this
  // one. A path may come twice.
  virtual std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths);
  virtual std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths);
  virtual std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx, std::span<const PathView> paths);
  // Directories at and below `path` with their entries, as many as so few questions to the store bring. Which ones is
  // up to the backend; none where traits().lists_below is false. For walks. Errors: as read_dir().
  virtual FlaggedResult<std::vector<DirectoryListing>> read_dirs_below(const Context& ctx, PathView path,
                                                                       size_t most_questions);
  std::vector<Result<bool>> exists_many(const Context& ctx, std::span<const PathView> paths);
  // write() with WriteFlag::create for each item, in their order; each is tried whatever became of those before.
  // Readers may see some of them before the others. A path may come once only (invalid_operation for all otherwise).
  virtual std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items);

  // The backend's version of a file (FileMeta::version); "" = unknown. Errors: not_found, is_a_directory.
  virtual FlaggedResult<std::string> version(const Context& ctx, PathView path);

  // Whether a file whose version is now `version` is sure to hold `data`, however shortly before it was changed. True
  // only for versions that come from the content itself (an MD5), or once in all time.
  virtual bool proves_content(std::string_view version, std::string_view data) const;

  // Where `path` leads when every symlink on the way is followed; the path itself where a backend has none.
  // Errors: not_found, permission_denied (a link leaves the root).
  virtual Result<Path> resolve(const Context& ctx, PathView path);

  // A file or a directory. One rule on every backend: an existing file is replaced by a file; an existing empty
  // directory by a directory; anything else fails: directory_not_empty, is_a_directory, not_a_directory,
  // invalid_operation (into itself). Onto itself succeeds and does nothing. Errors: not_found.
  virtual FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to) = 0;
  // Moves a file over another or none. Errors: not_found, invalid_operation (from is a directory), is_a_directory (to).
  virtual FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to);
  // Copies a file over another or none, creating missing parents; the target appears whole or not at all.
  // Errors: not_found, is_a_directory.
  virtual Result<WriteResult> copy(const Context& ctx, PathView from, PathView to);
  // copy() for each item, as if in their order; each is tried whatever became of those before.
  virtual std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items);

  // Depth first, each directory sorted (directories first, then lower-case name, then name); the root is not listed.
  virtual Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options);
  // What tree() would give, shown to `sink` in its order, when that needs no wait; see try_read(). False, and
  // nothing was shown, otherwise.
  virtual bool try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink);
  // Errors: invalid_operation for a bad pattern, page size or token.
  virtual Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                                const GlobOptions& options);
  // Errors: not_found, invalid_operation for a bad pattern.
  virtual Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink);
};

// Errors: config if a backend with `traits` provides less than `wanted`.
Result<void> check_durability(const FileSystemTraits& traits, Durability wanted);

// For backends that store no modes and always report `fixed`. Errors: not_supported if `mode` differs from it.
Result<void> check_fixed_mode(const FileSystemTraits& traits, PathView path, uint32_t mode, uint32_t fixed);

// Errors: invalid_operation when two items name one path.
Result<void> check_distinct(std::span<const WriteItem> items);

// No target is another one, a source, or above any of the paths: the order of `items` makes no difference.
bool are_independent(std::span<const CopyItem> items);

// The order of listings: directories first, then lower-case name, then name.
void sort_entries(std::vector<FileInfo>& entries);

}  // namespace ragfs
