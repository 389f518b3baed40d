// FileSystem: the interface to a tree of files. The CLI, HTTP server and Python module call it, and each layer (locks,
// mounts, statistics, encryption, cache) implements it on top of the next. Storage implements Backend (backend.h).
//
// - The semantics are those of upstream RAGFS, which OpenViking uses. Where its backends differ, this file decides.
// - Paths are normalized and relative to the file system's own root. Sizes and offsets are in bytes.
// - Arguments are borrowed for the duration of the call. Results belong to the caller unless stated otherwise.
// - Besides the errors that it lists, every method may return invalid_path, permission_denied, read_only, full, io,
//   network, timeout (ctx.deadline) and internal. A storage failure never appears as not_found or an empty result.
// - Error::effect says what a failed mutation has changed. After timeout or network, it may be applied later.
// - A backend, and any wrapper between a backend and the cache, must return ResultFlags (error.h). They tell the cache
//   that a path was aliased or that a mutation may still take effect. flags_of() and add_flags() access them.
// Thread safety: all methods may be called concurrently. A call blocks the caller's thread until it is complete.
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
#include "ragfs/call_options.h"
#include "ragfs/context.h"
#include "ragfs/durability.h"
#include "ragfs/error.h"
#include "ragfs/path.h"
#include "ragfs/traits.h"

namespace ragfs {

enum class FileKind : uint8_t {
  file = 0,
  directory = 1,
  other = 2,  // a symlink, socket or device; the cache never answers stat() for it from a listing
};

inline constexpr uint32_t kDefaultFileMode = 0644;
inline constexpr uint32_t kDefaultDirMode = 0755;

// A directory entry, or the result of stat().
struct FileInfo {
  std::string name;      // last component; "/" for the root
  uint64_t size = 0;     // bytes; backend-specific for directories
  uint32_t mode = 0;     // permission bits
  int64_t mtime_ns = 0;  // since 1970-01-01 UTC; may be negative
  FileKind kind = FileKind::file;
  ResultFlags flags = {};   // in a listing, `aliased` marks a file with hard links
  bool hides_file = false;  // in a listing: this directory hides a file of the same name (DirectoryModel::prefixes)
  // hash64() of a file's FileMeta::version; 0 if unknown.
  uint64_t version_hash = 0;
  bool is_dir() const { return kind == FileKind::directory; }
  bool is_cacheable() const { return !flags.aliased && !hides_file; }
  // Ignores version_hash, which users do not see.
  friend bool operator==(const FileInfo& a, const FileInfo& b) {
    return std::tie(a.name, a.size, a.mode, a.mtime_ns, a.kind, a.flags.aliased, a.hides_file) ==
           std::tie(b.name, b.size, b.mode, b.mtime_ns, b.kind, b.flags.aliased, b.hides_file);
  }
};

// Metadata of one state of a file.
struct FileMeta {
  uint64_t size = 0;  // bytes
  uint32_t mode = kDefaultFileMode;
  int64_t mtime_ns = 0;  // since 1970-01-01 UTC
  // Opaque; changes with the contents. Derived from inode and times, an ETag or a row version. Empty if unknown.
  std::string version;
  // False if these fields may not describe the data of the call, as after a concurrent change. It is then not cached.
  bool is_exact = true;
};

// The part of a file to read. The default is the whole file.
struct ReadRange {
  uint64_t offset = 0;
  uint64_t size = 0;                       // at most this many bytes; 0 = to the end
  std::string_view expected_version = {};  // FileMeta::version; empty accepts any. Not owned.
  // The caller ignores FileContent::meta, so a backend need not ensure that it matches the data.
  bool data_only = false;
  // The caller also reads FileContent::more, so cached blocks need not be copied into one buffer.
  bool may_split = false;
  // The caller may go on to read this many bytes of the same version. Unless a cache has them, it first ensures that
  // the backend still has that version.
  uint64_t following_bytes = 0;
  // The caller may skip parts of the file, as a reader of columns does, so the cache may also read ahead across gaps.
  bool may_skip = false;
  // The cache sets the last two fields for a backend, which may ignore them. Other callers leave them unset.
  // The cache has the content of this version, so the backend may reply with FileContent::is_unchanged. Not owned.
  std::string_view cached_version = {};
  // The path is known not to be a directory, so a missing file needs no further request.
  bool is_not_directory = false;
  bool is_whole() const { return offset == 0 && size == 0; }
};

// A file or a range of it, with the metadata of the whole file in the same state.
struct FileContent {
  Bytes data;
  FileMeta meta;
  std::vector<Bytes> more = {};  // the bytes that follow `data`; empty without ReadRange::may_split
  bool range_ignored = false;    // set by a backend whose storage has sent the whole file instead of the range
  ResultFlags flags = {};
  // The reply has no data, because the file seems to have the content of ReadRange::cached_version. Only an equal
  // `meta.version` proves that.
  bool is_unchanged = false;

  bool is_cacheable() const { return meta.is_exact && !flags.aliased; }
  // Of `data` and `more` together.
  uint64_t size_bytes() const {
    uint64_t bytes = data.size();
    for (const Bytes& piece : more) bytes += piece.size();
    return bytes;
  }
};

enum class WriteFlag : uint8_t {
  none,        // overwrite an existing file in place at `offset`; a gap is filled with zeros
  create,      // whole file: create or replace
  create_new,  // whole file: create, or fail with already_exists
  append,      // append to an existing file; `offset` is ignored
  truncate,    // whole file: replace an existing file
};

struct WriteResult {
  uint64_t bytes = 0;  // how many of the caller's bytes were written
  FileMeta meta;       // of the file as this write left it
  ResultFlags flags = {};
};

// Matches a value with a field for the ResultFlags of its call.
template <typename T>
concept HasResultFlags = std::same_as<decltype(T::flags), ResultFlags>;

// A Result that also has ResultFlags on success, for values that have no field for them. It converts to and from
// Result<T>, so code that does not need the flags can ignore this type.
template <typename T>
class FlaggedResult : public Result<T> {
  static_assert(!HasResultFlags<T>, "this type stores its own flags; use Result<T>");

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

// flags_of() returns the flags of a call, whether it succeeded or failed; add_flags() sets more of them. Converting a
// FlaggedResult<T> to Result<T> drops the flags of a success, so there are deliberately no overloads for such a result.
template <HasResultFlags T>
ResultFlags flags_of(const Result<T>& result) {
  return result ? result->flags : result.error().flags;
}
template <HasResultFlags T>
void add_flags(Result<T>& result, ResultFlags flags) {
  (result ? result->flags : result.error().flags) |= flags;
}
ResultFlags flags_of(const Result<Bytes>& result);  // none on success: the result of read() is never cached
ResultFlags flags_of(const std::vector<Result<WriteResult>>& results);  // the union
void add_flags(Result<Bytes>& result, ResultFlags flags);
void add_flags(std::vector<Result<WriteResult>>& results, ResultFlags flags);  // to each result

// Matches a temporary Path or string, so that a constructor can reject an argument whose view would dangle.
template <typename T>
concept TemporaryOwner = std::same_as<const T, const Path> || std::same_as<const T, const std::string>;

// One whole-file write of write_many(). Borrows the path and the data.
struct WriteItem {
  WriteItem(PathView target, std::string_view content) : path(target), data(content) {}
  WriteItem(TemporaryOwner auto&&, auto&&) = delete;
  WriteItem(auto&&, TemporaryOwner auto&&) = delete;

  PathView path;
  std::string_view data;
  CreationHints hints = {};
};

// The contents of a file that may be too large for memory. Reading must be fast and repeatable, as from a local file,
// because the path is locked meanwhile.
struct DataSource {
  uint64_t size = 0;  // bytes
  // Returns exactly `size` bytes at `offset`. The range lies within the contents. Runs on the caller's thread.
  std::function<Result<Bytes>(uint64_t offset, uint64_t size)> read;
};

// One copy of copy_many(). Borrows the paths.
struct CopyItem {
  CopyItem(PathView source, PathView target) : from(source), to(target) {}
  CopyItem(TemporaryOwner auto&&, auto&&) = delete;
  CopyItem(auto&&, TemporaryOwner auto&&) = delete;

  PathView from;
  PathView to;
  CreationHints hints = {};  // about `to`
};

// Receives the path of each file or directory below the root of a walk that is skipped for lack of permission. The path
// is absolute in the file system that was called, and valid until the sink returns. Runs on the caller's thread.
using UnreadableSink = std::function<void(PathView)>;

struct TreeEntry {
  std::string path;      // absolute in the file system that was called
  std::string rel_path;  // relative to the root of the walk
  FileInfo info;
};

// Returns true if `a` comes before `b`, another entry of the same directory. Must be a strict weak ordering.
using SiblingOrder = std::function<bool(const FileInfo& a, const FileInfo& b)>;

struct TreeOptions {
  bool show_hidden = false;             // include hidden files; hidden directories are always included
  std::optional<uint64_t> node_limit;   // maximum number of entries
  std::optional<uint64_t> level_limit;  // maximum depth; 1 = direct children
  UnreadableSink on_unreadable;         // if empty, an unreadable directory ends the walk with permission_denied
  size_t max_try_entries = SIZE_MAX;    // try_tree() gives up if the directories to walk have more entries in total
  // If set, tree() passes each entry here instead of returning it, so that memory does not grow with the tree. Returns
  // false to stop. Runs on the caller's thread.
  std::function<bool(TreeEntry&&)> on_entry = {};
  SiblingOrder sibling_order = {};  // if set, it takes precedence over the order of sort_entries()
};

// An entry of try_tree(). The views are valid only until the sink returns.
struct TreeNode {
  std::string_view dir;  // parent directory, absolute in the file system that was called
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
// Receives the entries of try_tree(); returns false to stop.
using TreeSink = std::function<bool(const TreeNode&)>;

// The part of a subtree that read_dirs_below() lists.
struct ListingRange {
  size_t max_requests = 1;  // to the storage
  // The name of a subdirectory. The storage may skip everything that it lists before that one. Not owned.
  std::string_view first_child = {};
};

struct DirectoryListing {
  Path path;
  std::vector<FileInfo> entries;  // as returned by read_dir()
};

struct GlobEntry {
  std::string path;      // absolute in the file system that was called
  std::string rel_path;  // relative to the root of the search
  std::string name;
  bool is_dir = false;
};

struct GlobOptions {
  bool show_hidden = false;
  std::optional<uint64_t> page_size;    // entries per page, at least 1; unset = one page with all entries
  std::optional<uint64_t> level_limit;  // maximum depth; 1 = direct children
  std::string token;                    // GlobPage::next_token of the previous page; empty for the first
  UnreadableSink on_unreadable;         // as in TreeOptions; several pages may report the same path
  // As in TreeOptions. If it stops the search, GlobPage::next_token is empty.
  std::function<bool(GlobEntry&&)> on_entry = {};
};

struct GlobPage {
  std::vector<GlobEntry> entries;
  std::string next_token;  // empty on the last page
};

// Selects the files below the root of a search, in the same way on every backend. Binary files are always skipped.
struct GrepFilter {
  bool hidden = false;     // also search names that start with '.'; ".abstract.md" and ".overview.md" always are
  bool no_ignore = false;  // also search the paths that .gitignore and .ignore files exclude
};

struct GrepDecoder;
struct GlobalIgnore;

struct GrepOptions {
  std::string pattern;  // a regular expression in ripgrep's syntax
  bool recursive = false;
  bool case_insensitive = false;
  std::optional<uint64_t> node_limit;   // maximum number of matches
  std::optional<uint64_t> level_limit;  // maximum depth; 1 = direct children
  std::string exclude_path;             // subtree to skip, absolute in the file system that is called; empty = none
  uint64_t before_context = 0;          // lines
  uint64_t after_context = 0;           // lines
  // As in TreeOptions, but also for files. With `ripgrep_semantics`, they are skipped even if this is empty.
  UnreadableSink on_unreadable;
  // If unset, Ragfs::fs() uses the default filter, and a backend follows upstream; see `ripgrep_semantics`.
  std::optional<GrepFilter> filter = {};
  bool first_match_only = false;  // of each file
  // Set by the library, for the Python module. Without a filter, ignore files have no effect if this is false.
  bool obeys_ignore_files = true;
  // Set by the library: if not empty, the search covers these files below its root, in this order, instead of the tree.
  // Other entries and missing files are skipped, and so are files that cannot be decrypted. Not owned.
  std::span<const PathView> files = {};
  // Set by the library: the decryption of the files, and the user's global ignore file for the Python module. Not
  // owned. A wrapper passes them on; other callers leave them null.
  const GrepDecoder* decoder = nullptr;
  const GlobalIgnore* global_ignore = nullptr;
};

struct GrepLine {
  uint64_t line = 0;  // starts at 1
  std::string content;
};

struct GrepMatch {
  std::string file;     // relative to the root of the search; "." if the root is a file
  uint64_t line = 0;    // starts at 1
  std::string content;  // the line without its terminator
  std::vector<GrepLine> before;
  std::vector<GrepLine> after;
  uint64_t file_size = 0;  // of the whole file
};

// Receives each match as it is found; returns false to stop.
using GrepSink = std::function<bool(GrepMatch&&)>;

// The blocking call that try_not_found() replaces.
enum class ReadCall : uint8_t { read, stat, read_dir, tree };

class FileSystem {
 public:
  virtual ~FileSystem() = default;

  virtual const FileSystemTraits& traits() const = 0;

  // Creates an empty file.
  // Errors: already_exists, not_found (parent), not_a_directory (parent).
  virtual FlaggedResult<void> create(const Context& ctx, PathView path) = 0;
  // Creates one directory. kDefaultDirMode selects the backend's default; any other mode is applied exactly.
  // Errors: already_exists, not_found (parent), not_a_directory (parent), not_supported (a backend without modes).
  virtual FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints = {}) = 0;
  // Creates all missing ancestors of `path`, but not `path` itself. Succeeds if they exist or are created concurrently.
  // Errors: not_a_directory (an ancestor is a file), not_supported (as mkdir()).
  virtual FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode);
  // Removes a file or an empty directory.
  // Errors: not_found, directory_not_empty, invalid_operation (the root).
  virtual FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) = 0;
  // Removes a file, or a directory and everything below it. The root is emptied but not removed. Not atomic.
  // Errors: not_found.
  virtual FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) = 0;

  // Reads up to `size` bytes at `offset`; `size == 0` reads to the end. The result is empty past the end of the file.
  // It may share the cache's buffer and stays valid after eviction.
  // Errors: not_found, is_a_directory.
  virtual Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) = 0;
  // Non-blocking read() of the whole file, for event loops. Returns nullopt if the read would fail or would have to
  // wait for a disk, the network or a long-held lock; the caller then uses read() on another thread.
  virtual std::optional<Bytes> try_read(const Context& ctx, PathView path);
  // Like read(), but returns the range and the metadata of the whole file as one consistent snapshot. To read a file in
  // parts, pass the version of the first part as range.expected_version for the others. The cache may then return
  // that version without asking the backend whether it is still the latest.
  // Errors: not_found, is_a_directory, stale_handle (another version), io (also if it changed during every attempt).
  virtual Result<FileContent> read_range(const Context& ctx, PathView path, const ReadRange& range) = 0;
  // read_range() of the whole file: data.size() equals meta.size.
  Result<FileContent> read_file(const Context& ctx, PathView path) { return read_range(ctx, path, {}); }
  // Writes `data` as `flag` specifies. A whole-file write is atomic: readers see the old or the new contents.
  // Errors: not_found, is_a_directory, already_exists (create_new), invalid_operation (a whole-file write with a
  // nonzero offset).
  virtual Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                                    WriteFlag flag, const WriteOptions& options = {}) = 0;
  // A whole-file write() of the contents of `source`. If `source` fails, the file is unchanged. Without
  // traits().costs.streams_writes, all of `source` is read into memory first.
  // Errors: those of write() and of `source`; invalid_operation (`flag` is none or append).
  virtual Result<WriteResult> write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag,
                                         const WriteOptions& options = {});
  // Atomically replaces the contents if they equal `expected`. Returns false if they differ or the file is missing.
  // Errors: would_block (a concurrent compare-and-swap; retry), not_supported.
  virtual FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                                std::string_view replacement, const VersionCondition& condition = {});
  // Like compare_and_write(), but removes the file.
  virtual FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected,
                                                 const VersionCondition& condition = {});
  // Sets the size of a file, extending it with zeros if needed.
  // Errors: not_found, is_a_directory.
  virtual FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size,
                                       const VersionCondition& condition = {}) = 0;
  // Sets the modification time to now, or creates an empty file.
  // Errors: not_found (parent).
  virtual FlaggedResult<void> touch(const Context& ctx, PathView path) = 0;
  // Sets the modification time of a file or directory, in nanoseconds since 1970-01-01 UTC.
  // Errors: not_found, not_supported (the storage chooses the times, as S3 does).
  virtual FlaggedResult<void> set_mtime(const Context& ctx, PathView path, int64_t mtime_ns);
  // Sets the permission bits.
  // Errors: not_found, not_supported (a backend without modes).
  virtual FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) = 0;
  // Makes the current contents and name of `path` survive a power failure, regardless of the configured durability.
  // Errors: not_found, not_supported (no stable storage).
  virtual Result<void> sync(const Context& ctx, PathView path);

  // Returns the direct children of a directory, in unspecified order.
  // Errors: not_found, not_a_directory.
  virtual FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                        const ReadDirOptions& options = {}) = 0;
  // Non-blocking read_dir(); see try_read(). Also returns nullopt if the directory exceeds options.max_entries.
  virtual std::optional<std::vector<FileInfo>> try_read_dir(const Context& ctx, PathView path,
                                                            const ReadDirOptions& options);
  // Like read_dir(), but bypasses the cache and includes internal names such as lock files.
  virtual Result<std::vector<FileInfo>> read_internal_dir(const Context& ctx, PathView path,
                                                          const ReadDirOptions& options = {});
  // Returns the attributes of a file or directory, following symlinks.
  // Errors: not_found.
  virtual Result<FileInfo> stat(const Context& ctx, PathView path) = 0;
  // Non-blocking stat(); see try_read(). Also returns nullopt if the path does not exist.
  virtual std::optional<FileInfo> try_stat(const Context& ctx, PathView path);
  // Returns true if `call` would fail with not_found, and then counts as that call. Never blocks; see try_read().
  virtual bool try_not_found(const Context& ctx, PathView path, ReadCall call);
  // Returns false only if the path is known not to exist. A failed lookup is an error.
  virtual Result<bool> exists(const Context& ctx, PathView path);

  // Batch forms of read() (whole files), stat() and read_dir(). They return one result per path, in input order; a path
  // may be repeated. Each result was valid at some time during the call, but the batch is not a snapshot.
  virtual std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths);
  virtual std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths);
  virtual std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx, std::span<const PathView> paths);
  // Prefetches listings for a tree walk: returns as many complete directories at or below `path` as `range`
  // covers. The backend chooses them, and bounds their total size. Returns none unless
  // traits().costs.lists_subtrees is set. Errors: as read_dir().
  virtual FlaggedResult<std::vector<DirectoryListing>> read_dirs_below(const Context& ctx, PathView path,
                                                                       const ListingRange& range);
  // Writes each item with WriteFlag::create and returns one result per item, in order. A failure does not stop the
  // other items. Not atomic: readers may see some items before others.
  // Errors: as write(); invalid_operation for all items if a path is repeated.
  virtual std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items);
  // Batch form of remove(), with one result per path. The paths are removed in any order, so a directory may not be
  // empty yet although the batch has all its entries. A failure does not stop the other paths.
  // Errors: as remove(); invalid_operation for all paths if one is repeated.
  virtual std::vector<FlaggedResult<void>> remove_many(const Context& ctx, std::span<const PathView> paths);

  // Returns the current FileMeta::version of a file; empty if unknown.
  // Errors: not_found, is_a_directory.
  virtual FlaggedResult<std::string> version(const Context& ctx, PathView path);

  // Returns true if a file with `version` certainly contains `data`, however recently it was changed. This requires a
  // version that is a content hash or is never reused; timestamps are not enough.
  virtual bool proves_content(std::string_view version, std::string_view data) const;

  // Returns `path` with all symlinks resolved. A backend without symlinks returns `path` unchecked.
  // Errors: not_found, permission_denied (a symlink leaves the root).
  virtual Result<Path> resolve(const Context& ctx, PathView path);

  // Moves a file or a directory. A file replaces an existing file, and a directory replaces an empty directory.
  // Renaming a path to itself does nothing.
  // Errors: not_found; directory_not_empty, is_a_directory, not_a_directory (`to` cannot be replaced);
  // invalid_operation (a directory into itself).
  virtual FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to,
                                     const VersionCondition& condition = {}) = 0;
  // Like rename(), for files only.
  // Errors: not_found, invalid_operation (`from` is a directory), is_a_directory (`to`).
  virtual FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to);
  // Copies a file, replacing `to` atomically and creating its missing ancestors.
  // Errors: not_found, is_a_directory.
  virtual Result<WriteResult> copy(const Context& ctx, PathView from, PathView to);
  // Batch form of copy(), with the effect of copying the items in order. A failure does not stop the other items.
  virtual std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items);

  // Returns the entries below `path`, depth first, each directory in the order of sort_entries().
  // Errors: not_found, not_a_directory.
  virtual Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options);
  // Non-blocking tree() that passes the entries to `sink`; see try_read(). Returns false, without calling `sink`, if it
  // cannot produce the whole result.
  virtual bool try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink);
  // Returns one page of the entries below `path` that match `pattern`.
  // Errors: invalid_operation (invalid pattern, page size or token), and those of read_dir().
  virtual Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                                const GlobOptions& options);
  // Searches the file `path`, or the files below it, and passes each matching line to `sink`.
  // Errors: not_found, invalid_operation (invalid pattern).
  virtual Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink);
};

// Checks that a backend with `traits` provides at least the `wanted` durability. Errors: config.
Result<void> check_durability(const FileSystemTraits& traits, Durability wanted);

// For backends that store no modes and always report `fixed`. Errors: not_supported if `mode` differs from it.
Result<void> check_fixed_mode(const FileSystemTraits& traits, PathView path, uint32_t mode, uint32_t fixed);

// Errors: stale_handle if `range` expects a version other than `version`.
Result<void> check_expected_version(PathView path, const ReadRange& range, std::string_view version);

// Errors: invalid_operation unless `flag` writes a whole file.
Result<void> check_whole_file(PathView path, WriteFlag flag);

// Errors: invalid_operation if two items have the same path.
Result<void> check_distinct(std::span<const WriteItem> items);
Result<void> check_distinct(std::span<const PathView> paths);

// Returns true if the copies can run in any order: no target is also another target, a source, or an ancestor of
// either.
bool are_independent(std::span<const CopyItem> items);

// Sorts a listing: directories first, then by lower-case name, then by name.
void sort_entries(std::vector<FileInfo>& entries);

}  // namespace ragfs
