// FileSystemTraits: how a backend describes its storage to the layers above it.
//
// Every default is safe: a backend that sets nothing but `type` and `identity` is cached correctly, only less
// efficiently. A wrong guarantee can cause stale reads or lost writes. A wrong cost only wastes time or memory.
// Thread safety: value types. The traits of a file system are constant for its lifetime.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "ragfs/durability.h"
#include "ragfs/path.h"

namespace ragfs {

enum class FileModel : uint8_t {
  stored,     // a file holds what was written to it
  generated,  // a control file whose content changes without a write
  consumed,   // a control file of a queue: a read may consume data, so grep() searches nothing
};

// When directories exist, and what changes their attributes.
enum class DirectoryModel : uint8_t {
  // mkdir() creates a directory, but any mutation may also change the attributes or the existence of all its ancestors.
  unspecified,
  posix,    // a directory's size or times change with its own entries
  records,  // a directory, including the root, changes only through a mutation of it or of an ancestor
  // A directory is a common prefix of keys. Its attributes are constant, it vanishes with its last key, and a file may
  // have the same name.
  prefixes,
  // A directory exists while there are keys below it. mkdir() creates an empty file, and a rename does not replace its
  // target.
  flat_keys,
};

// What FileMeta::version guarantees, besides changing with the content.
enum class VersionKind : uint8_t {
  opaque,
  content,  // it is derived from the stored bytes, as an ETag is
  unique,   // every write gives a file a version that it never had before
};

// The calls that check a VersionCondition atomically with the change. The library refuses a condition on the others.
enum class ConditionSupport : uint8_t {
  none,
  files,            // write(), write_from(), truncate(), remove() and compare-and-swap
  files_and_trees,  // also remove_all() and rename()
};

// Properties on which the correctness of higher layers depends. The defaults promise nothing.
struct StorageGuarantees {
  bool no_aliases = false;         // a file has only one path: there are no symlinks or hard links
  bool atomic_mutations = false;   // the storage orders conflicting mutations; only localfs may rename in steps
  bool stores_attributes = false;  // modes and given modification times are kept
  // The backend sets Error::effect. Otherwise the library reports Effect::unknown, unless the code is a refusal.
  bool reports_effects = false;
  bool listings_include_versions = false;  // listings set FileInfo::version_hash
  bool listings_prove_absence = false;     // a name that is not in a listing does not exist
  // The exceptions to `listings_prove_absence`: true for a path that the backend rejects or never lists. May be empty.
  std::function<bool(PathView)> unlistable_paths = {};
  VersionKind versions = VersionKind::opaque;
  ConditionSupport conditions = ConditionSupport::none;
  // How long a mutation that got no response may still be applied after the call returned; 0 if it cannot. The path
  // bypasses the cache for that time.
  int64_t late_apply_bound_ms = 120'000;
  Durability durability = Durability::none;  // of every acknowledged mutation
  std::string durability_limit = {};         // why the storage provides less than configured; empty if unknown

  bool has_content_versions() const { return versions == VersionKind::content; }
  bool checks_file_conditions() const { return conditions != ConditionSupport::none; }
  bool checks_tree_conditions() const { return conditions == ConditionSupport::files_and_trees; }
};

// What one call costs, in ascending order.
enum class CallCost : uint8_t {
  system_call,   // microseconds, as in memory or in a local directory
  local_query,   // tens of microseconds, as in SQLite
  round_trip,    // a request to a nearby server, such as a database
  high_latency,  // a call mostly waits, as in an object store, so parallel and speculative calls save time
};

// How an append, or a write at an offset, changes a file.
enum class PartialWrite : uint8_t {
  unspecified,
  in_place,      // its cost does not depend on the size of the file
  rewrites_file  // the whole file is stored again
};

// Hints with which higher layers choose between equivalent ways to call the backend.
struct StorageCosts {
  CallCost call = CallCost::system_call;
  size_t background_requests = 2;  // that one background task may run at once without delaying other calls; at least 1
  size_t bulk_calls = 8;           // that work on a whole tree, such as a restore, runs at once; at least 1
  bool lists_subtrees = false;     // one request lists many nested directories; see read_dirs_below()
  bool batched_reads = false;      // one request reads many files, or lists many sibling directories
  bool reads_whole = false;        // a range read costs as much as reading the whole file
  bool streams_writes = false;     // write_from() does not hold the whole file in memory
  bool conditional_reads = false;  // read() uses ReadRange::cached_version; otherwise a stat() compares the version
  bool batched_removals = false;   // one request removes many files; see Backend::remove_many()
  PartialWrite partial_write = PartialWrite::unspecified;

  bool at_least(CallCost cost) const { return call >= cost; }
};

struct FileSystemTraits {
  std::string type;  // "localfs", "memfs", ...; for messages, not for decisions
  // Identifies the stored data, not the mount: equal only for the same data. Empty disables caching, which is necessary
  // if names ignore case.
  std::string identity;
  FileModel files = FileModel::stored;
  DirectoryModel directories = DirectoryModel::unspecified;
  bool process_local = false;      // the data is private to this process and is lost when it exits
  bool access_policies = false;    // credentials may cover only some paths; others give EACCES even if absent
  bool ripgrep_semantics = false;  // grep() without a filter skips hidden, ignored and binary files
  bool encrypted = false;          // set by the library: listed sizes and versions are those of the ciphertext
  std::optional<uint64_t> max_file_bytes = {};  // a configured limit on the size of a file
  StorageGuarantees guarantees = {};
  StorageCosts costs = {};

  bool is_control() const { return files != FileModel::stored; }
  bool may_have_aliases() const { return !guarantees.no_aliases; }
  bool is_unlistable(PathView path) const { return guarantees.unlistable_paths && guarantees.unlistable_paths(path); }
  bool has_prefix_directories() const { return directories == DirectoryModel::prefixes; }
  // True if a directory needs no mkdir(), and exists while there are entries below it.
  bool has_implicit_directories() const { return has_prefix_directories() || directories == DirectoryModel::flat_keys; }
};

}  // namespace ragfs
