// Backend: the interface to one kind of storage. To mount your own, set MountConfig::custom_backend;
// examples/custom_backend.h is a complete implementation.
//
// Seven methods are required. The others have defaults that are built on those; override one if the storage can do it
// atomically or with fewer requests. The library adds the cache, locks, encryption, statistics, tree, glob and grep.
//
// - A method has the semantics and errors of the FileSystem method with the same name, and the rules at the top of
//   file_system.h apply. Above all, a storage failure must never appear as not_found or as an empty result.
// - A backend receives a VersionCondition only if its traits declare that it checks it.
// - An exception fails the call with `internal`.
// Thread safety: all methods may be called concurrently. A call blocks the caller's thread until it is complete.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/file_system.h"

namespace ragfs {

// The result of Backend::stat().
struct FileStatus {
  FileInfo info;
  std::string version = {};  // FileMeta::version of a file; empty for a directory, or if unknown
};

ResultFlags flags_of(const Result<FileStatus>& result);
void add_flags(Result<FileStatus>& result, ResultFlags flags);

// The changes of set_attributes(). The library requests one change per call.
struct AttributeChange {
  std::optional<uint64_t> size = {};     // bytes; as FileSystem::truncate()
  std::optional<uint32_t> mode = {};     // as FileSystem::chmod()
  bool touch = false;                    // as FileSystem::touch(), which also creates a missing file
  std::optional<int64_t> mtime_ns = {};  // as FileSystem::set_mtime()
  VersionCondition condition = {};       // only with `size`
};

// The precondition of rename().
enum class RenameSource : uint8_t {
  any,
  file,  // fail with invalid_operation if the source is a directory, even if it is also the target
};

// One series of /metrics. The library adds the label `mount`.
struct BackendMetric {
  std::string name;  // the full Prometheus name; a counter's ends in "_total"
  double value = 0;  // of a histogram: the sum of the observations
  std::vector<std::pair<std::string, std::string>> labels = {};
  // Of a histogram: ascending upper bounds, each with its cumulative count. The last bound is infinity.
  std::vector<std::pair<double, uint64_t>> buckets = {};
};

class EpochStore;
class KeyLister;
class LocalRoot;
class ObjectLockSupport;

struct OutageStatus {
  // A path lock may have only 17 s left when an outage begins, so calls can fail from about this time on.
  static constexpr int64_t kLongMs = 15'000;

  bool is_ongoing = false;  // the last request has failed
  bool was_long = false;    // recently, the storage or one request has failed for kLongMs
};

// Features that only some kinds of storage have. Every member may be empty, and is valid as long as the backend. A
// backend that wraps another one copies the members that also hold for itself.
struct BackendServices {
  // These four interfaces are internal to the library.
  EpochStore* epoch_store = nullptr;          // keeps the caches of several hosts coherent
  KeyLister* key_lister = nullptr;            // revalidates many cached files per request
  LocalRoot* local_root = nullptr;            // the directory of this host that holds the data
  ObjectLockSupport* object_locks = nullptr;  // saves requests for the lock files in an object store

  // See FileSystem::proves_content().
  std::function<bool(std::string_view version, std::string_view data)> proves_content = {};
  // Whether rename(from, to) would finish an interrupted move, although `to` exists.
  std::function<Result<bool>(const Context& ctx, PathView from, PathView to)> is_unfinished_move = {};
  // Errors: config if the storage lacks the atomic operations that path-lock files need.
  std::function<Result<void>()> check_lock_files = {};
  // Problems to show to the operator, one sentence each. May send requests.
  std::function<std::vector<std::string>()> warnings = {};
  // For `ragfs doctor`: tests which conditional requests the storage enforces. Empty if it has never responded.
  std::function<Result<std::string>(const Context& ctx)> describe_conditions = {};
  // For a backend whose calls wait for the end of an outage. Sends no request.
  std::function<OutageStatus()> outage_status = {};
};

class Backend {
 public:
  virtual ~Backend() = default;
  Backend(const Backend&) = delete;
  Backend& operator=(const Backend&) = delete;

  const FileSystemTraits& traits() const { return traits_; }
  const BackendServices& services() const { return services_; }

  // Required.

  virtual Result<FileStatus> stat(const Context& ctx, PathView path) = 0;
  virtual FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                        const ReadDirOptions& options = {}) = 0;
  // As FileSystem::read_range(). It may ignore range.expected_version, which the library compares with the result.
  virtual Result<FileContent> read(const Context& ctx, PathView path, const ReadRange& range) = 0;
  // The library has checked that a whole-file write has the offset 0, except in a control file.
  virtual Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                                    WriteFlag flag, const WriteOptions& options = {}) = 0;
  virtual FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints = {}) = 0;
  virtual FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) = 0;
  virtual FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to, RenameSource allowed,
                                     const VersionCondition& condition = {}) = 0;

  // Optional.

  virtual FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode);
  // The default removes the entries one by one.
  virtual FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {});
  // The default reads all of `source` into memory. The library has checked that `flag` writes a whole file.
  virtual Result<WriteResult> write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag,
                                         const WriteOptions& options = {});
  // As FileSystem::compare_and_write(); without a replacement, it removes the file. Path-lock files need it. The
  // default fails with not_supported.
  virtual FlaggedResult<bool> compare_and_swap(const Context& ctx, PathView path, std::string_view expected,
                                               std::optional<std::string_view> replacement,
                                               const VersionCondition& condition = {});
  // The default stores no modes or given times. It rewrites the file, so it can undo a write by another process.
  virtual FlaggedResult<void> set_attributes(const Context& ctx, PathView path, const AttributeChange& change);
  // The default succeeds only if traits().guarantees.durability is `sync`.
  virtual Result<void> sync(const Context& ctx, PathView path);
  // Needed if the storage has symlinks.
  virtual Result<Path> resolve(const Context& ctx, PathView path);

  // Batches. The defaults process the items one by one.

  virtual std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths);
  virtual std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths);
  virtual std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx, std::span<const PathView> paths);
  // Needed with traits().costs.lists_subtrees.
  virtual FlaggedResult<std::vector<DirectoryListing>> read_dirs_below(const Context& ctx, PathView path,
                                                                       const ListingRange& range);
  // The library has checked that the paths are distinct.
  virtual std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items);
  // Called only with traits().costs.batched_removals, for distinct paths. A path that the batch cannot include gets
  // not_supported, and the library then calls remove() for it. The default returns that for all paths.
  virtual std::vector<FlaggedResult<void>> remove_many(const Context& ctx, std::span<const PathView> paths);
  // A single copy is a batch of one. The default reads each file into memory and writes it.
  virtual std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items);

  // Monitoring.

  // Checks that the storage works, cheaply enough for periodic probes. The default is a stat() of the root.
  // Errors: those of the storage; read_only if only writes would fail.
  virtual Result<void> health(Deadline deadline);
  // Must not block or throw.
  virtual std::vector<BackendMetric> metrics() const;

 protected:
  Backend() = default;
  explicit Backend(FileSystemTraits traits) : traits_(std::move(traits)) {}

  // The implementation sets these before the backend is used, and never changes them afterwards.
  FileSystemTraits traits_;
  BackendServices services_;
};

}  // namespace ragfs
