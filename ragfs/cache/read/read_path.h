// ReadPath: reads, listings and stats of single paths in one cached mount.
//
// A read tries this process's memory, then the provider, then the negative cache and AncestorListings, and finally the
// backend. validate_entry() judges each entry, and this class acts on the result: it serves the entry, serves it and
// queues a background revalidation, or revalidates it before serving it. This class also counts hits and misses.
// The entry of a large file has only its attributes, and the BlockReader supplies the content of that version.
// If the mount checks the content of files, ContentChecker answers each read that no recent check covers. It also
// answers each such stat of a path that the cached listings lack. EarlyChecker sends a request's checks together, and
// is told the results of reads, stats and listings. Thread-safety: all methods may be called from any thread.
#pragma once

#include <optional>
#include <vector>

#include "ragfs/cache/coherence/cache_reader.h"
#include "ragfs/cache/mount_cache_state.h"
#include "ragfs/cache/read/ancestor_listings.h"
#include "ragfs/cache/read/content_checker.h"
#include "ragfs/cache/read/early_checker.h"
#include "ragfs/cache/read/fill_coordinator.h"
#include "ragfs/cache/read/range_loader.h"
#include "ragfs/cache/read/reply_checker.h"

namespace ragfs {

class BlockReader;
class Prefetcher;

// Only the first of these needs a check of the file's content (`content_revalidate_ms`).
enum class ReadPurpose : uint8_t {
  content,
  known_version,  // a further part of an open file, whose first read was checked
  search,
};

class ReadPath {
 public:
  // Found and FoundStat are the results of blocking lookups.
  // - `waited` is true if the lookup waited for the backend, to check a version or to read the epoch record. The call
  //   then counts as a miss, even if an entry answers it.
  // - `error` is set if the version check has timed out, or has found that an object store no longer has the file. The
  //   caller must fail with this error, because loading the file would only wait for the same result again.
  struct Found {
    std::optional<CacheHit> entry;  // if set, the entry may be served
    bool waited = false;
    std::optional<Error> error = {};
  };
  struct FoundStat {
    CachedStat answer;
    bool waited = false;
    std::optional<Error> failure = {};  // of the revalidation; a second request would only fail again
    bool needs_check = false;           // a stat must use check_missing() instead of `answer`
  };

  // `prefetcher` may be nullptr.
  ReadPath(MountCacheState& mount, CacheReader& reader, FillCoordinator& fills, PathHints& hints,
           KnownDirectories& directories, ReplyChecker& replies, BlockReader& blocks, Prefetcher* prefetcher)
      : mount_(mount),
        reader_(reader),
        fills_(fills),
        directories_(directories),
        ancestors_(mount, reader, fills, hints, directories),
        ranges_(mount, fills, hints, ancestors_, replies, blocks),
        checks_(mount, fills, ancestors_, ranges_, replies, blocks),
        replies_(replies),
        blocks_(blocks),
        prefetcher_(prefetcher),
        early_(mount, reader, checks_) {}

  // The following methods behave like the FileSystem methods of the same names.
  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size,
                     ReadPurpose purpose = ReadPurpose::content);
  Result<FileContent> read_range(const Context& ctx, PathView path, const ReadRange& range);
  std::optional<Bytes> try_read(const Context& ctx, PathView path, uint64_t offset = 0, uint64_t size = 0,
                                ReadPurpose purpose = ReadPurpose::content);
  Result<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path, bool triggers_prefetch,
                                         const ReadDirOptions& options = {});
  std::optional<std::vector<FileInfo>> try_read_dir(const Context& ctx, PathView path, const ReadDirOptions& options);
  Result<FileInfo> stat(const Context& ctx, PathView path);
  std::optional<FileInfo> try_stat(const Context& ctx, PathView path);
  bool try_not_found(const Context& ctx, PathView path, ReadCall call);
  Result<bool> exists(const Context& ctx, PathView path);

  // Stops the listings of large directories that run in the background in order to answer later stats
  // (AncestorListings). No such listing starts afterwards.
  void stop_listings() { ancestors_.stop(); }
  EarlyChecker& early_checker() { return early_; }

  // The remaining public methods are the individual steps of the calls above. Batches, tree traversals and the cache's
  // warm-up use them.

  // Non-blocking lookups in this process's memory. They miss if the entry needs revalidation. try_payload() returns
  // only a file's content, and is faster than try_find(), which also returns the metadata. The caller of any lookup
  // checks the mount's policy first, and counts the hit or miss with the count_*() methods.
  std::optional<Bytes> try_payload(const CachePath& target);
  std::optional<CacheHit> try_find(const CachePath& target, ObjectKind kind);
  // Looks up a file and may block. Call it after a non-blocking lookup has missed. It returns no entry for a large file
  // that is cached in blocks.
  Found find_file(const Context& ctx, const CachePath& target);
  // True if a read of `path` must use read_checked(), instead of accept() and the methods that follow it.
  bool needs_check(PathView path, ReadPurpose purpose) const {
    return mount_.checks_content(path) && purpose == ReadPurpose::content;
  }
  // Reads a file whose content must be checked, and counts the hit or miss. `lookup` is the lookup of its entry.
  // A read that has `waited` for an early check counts as a miss.
  Result<FileContent> read_checked(const Context& ctx, const CachePath& target, const ReadRange& range,
                                   LookupResult lookup, bool triggers_prefetch, bool waited = false);
  // Returns the entry that `lookup` has found if it may be served, after revalidating it if necessary.
  Found accept(const Context& ctx, const CachePath& target, LookupResult lookup);
  // True if the negative cache holds the path. Counts that as a negative hit.
  bool is_known_absent(const Context& ctx, const CachePath& target);
  // True if the listing of an ancestor proves that the path is absent. In that case, it increments the counter
  // `negative_hit`. It increments the counter that is passed as `miss` instead if the call had to wait for the backend,
  // either here or earlier (`waited`).
  bool is_unlisted(const Context& ctx, const CachePath& target, bool waited,
                   CacheCounter miss = CacheCounter::file_miss);
  // Reads the backend after a miss, and fills the cache. The caller counts the miss.
  Result<Bytes> load_file(const Context& ctx, const CachePath& target);
  // Lists the directory in the backend after a miss, and fills the cache. It skips the backend's listing if an
  // ancestor's listing proves that the directory is absent, or if its invalidated listing is still correct. Unlike
  // load_file(), it counts the hit or miss itself.
  Result<SharedListing> load_listing(const Context& ctx, const CachePath& target);

  // Answers a stat from the file's own entry, or else from an ancestor's listing. May block. The caller counts the hit
  // or miss.
  FoundStat stat_from_cache(const Context& ctx, const CachePath& target);
  static FileInfo stat_from_file(PathView path, const CacheHit& file);
  CachedStat stat_from_listing(PathView path, const CacheHit& parent_listing) const {
    return ancestors_.stat_from_parent(path, parent_listing);
  }
  // True if `listed`, the answer of a cached listing, is an absence that a stat may not report without check_missing().
  bool needs_check(const CachePath& target, const CachedStat& listed) const {
    return listed && !*listed && !trusts_missing(target);
  }
  // Answers such a stat from the backend. Counts the miss.
  Result<FileInfo> check_missing(const Context& ctx, const CachePath& target);
  // Answers a stat from the backend, possibly by listing an ancestor. Counts the miss.
  Result<FileInfo> load_stat(const Context& ctx, PathView path);
  // True if the cache shows that `path` is a directory, so that a mutation need not create it. An entry that needs a
  // revalidation is first checked with a stat in the backend. Always false if the backend is a local directory, where a
  // stat is as cheap as a lookup.
  bool is_known_directory(const Context& ctx, PathView path);

  // The count_*() methods update the counters and notify the Prefetcher. `triggers_prefetch` allows the Prefetcher to
  // start a prefetch, and is false for batches and tree traversals. "Served" means that an entry answered the call.
  // Such a call counts as a hit only if it has not `waited` for the backend.
  void count_served_file(PathView path, const Bytes& payload, bool waited, bool triggers_prefetch);
  void count_miss(PathView path, bool triggers_prefetch);
  void count_served_listing(PathView path, bool waited = false);
  void count_served_stat(bool waited) {
    mount_.counters().add(waited ? CacheCounter::stat_miss : CacheCounter::stat_hit);
  }

 private:
  // These do the work of read_blocking(), read_dir() and stat(), which pass the result to EarlyChecker.
  Result<FileContent> fetch_file(const Context& ctx, PathView path, const ReadRange& range, ReadPurpose purpose);
  Result<std::vector<FileInfo>> fetch_entries(const Context& ctx, PathView path, bool triggers_prefetch,
                                              const ReadDirOptions& options);
  Result<FileInfo> find_or_load_stat(const Context& ctx, PathView path);
  void report_stat_error(const Context& ctx, PathView path, ErrorCode code);
  Result<FileContent> read_bypassing(const Context& ctx, const CachePath& target, ReadRange range);
  // If the Prefetcher is revalidating the file that `lookup` has found, waits for that instead of sending the same
  // request, repeats the lookup, and returns true.
  bool await_prefetch(const Context& ctx, const CachePath& target, LookupResult& lookup);
  struct ListedVersion {
    uint64_t version_hash = 0;
    ReadStart start;  // the stamp and time of the listing that has this version
  };

  // Performs a read that this process's memory could not answer. It may wait for the provider and the backend.
  Result<FileContent> read_blocking(const Context& ctx, PathView path, const ReadRange& range, ReadPurpose purpose);
  // Returns the file's entry if it is in this process's memory and a recent check covers it. Never blocks.
  std::optional<CacheHit> try_find_checked(PathView path);
  // Like that, for a read that may need no check. It tells EarlyChecker about the entry.
  std::optional<CacheHit> try_find_file(PathView path, ReadPurpose purpose);
  Result<FileContent> read_uncached(const Context& ctx, const CachePath& target, const ReadRange& range);
  Found find_for_read(const Context& ctx, const CachePath& target, const ReadRange& range);
  // serve() answers from the entry of a small file, and read_blocks() from the blocks of a large file. Both count the
  // hit or miss.
  FileContent serve(PathView path, Found found, const ReadRange& range);
  Result<FileContent> read_blocks(const Context& ctx, const CachePath& target, const Found& found,
                                  const ReadRange& range);
  bool is_version_gone(const Context& ctx, const CachePath& target, std::string_view version);
  Result<SharedListing> list(const Context& ctx, PathView path);
  Found find(const Context& ctx, const CachePath& target, ObjectKind kind);
  Found revalidate(const Context& ctx, const CachePath& target, CacheHit entry);
  // The file's version according to its parent's cached listing, if that is known. Revalidation uses it to avoid one
  // backend call per file.
  std::optional<ListedVersion> listed_version(const Context& ctx, const CachePath& target);
  bool trusts_missing(const CachePath& target) const {
    return !mount_.checks_content(target.path) || checks_.is_checked_missing(target);
  }
  // Answers a stat by listing an ancestor, if that is worth its cost. The answer may be any error of the check that an
  // absence needs.
  CachedStat fetch_stat(const Context& ctx, const CachePath& target);
  // True if cached entries may tell this call whether `path` exists as an object of this kind.
  bool may_describe(const Context& ctx, PathView path, ObjectKind kind) const {
    return (!path.is_root() || directories_.includes_root()) && !ctx.bypass.cache && mount_.serves(path, kind);
  }
  bool may_answer_stat(const Context& ctx, PathView path) const { return may_describe(ctx, path, ObjectKind::file); }

  MountCacheState& mount_;
  CacheReader& reader_;
  FillCoordinator& fills_;
  KnownDirectories& directories_;
  AncestorListings ancestors_;
  RangeLoader ranges_;
  ContentChecker checks_;
  ReplyChecker& replies_;
  BlockReader& blocks_;
  Prefetcher* const prefetcher_;
  EarlyChecker early_;  // declared last, because its threads use the other members
};

}  // namespace ragfs
