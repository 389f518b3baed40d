#include "ragfs/cache/read/tree_walker.h"

#include <algorithm>
#include <optional>
#include <string>
#include <utility>

#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/cache/format/listing_codec.h"
#include "ragfs/cache/prefetch/prefetcher.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/search/glob.h"
#include "ragfs/fs/search/grep.h"
#include "ragfs/fs/search/parallel_search.h"
#include "ragfs/fs/walk.h"

namespace ragfs {
namespace {

// Holds references to all listings of a tree in this process's memory, without decoding them. It never blocks. pin()
// collects all listings before emit() produces any output, so that a miss leaves no partial output.
class PinnedTree {
 public:
  PinnedTree(MountCacheState& mount, ReadPath& reads, const TreeOptions& options)
      : mount_(mount), reads_(reads), options_(options) {}

  // False if a listing is not in memory or needs revalidation, or if the tree is too large.
  bool pin(PathView root) {
    std::vector<Level> levels;
    uint64_t nodes = 0;
    if (!enter(levels, Path(root))) return false;
    while (!levels.empty()) {
      Level& level = levels.back();
      const Listing& listing = listings_[level.listing];
      if (level.next == listing.view.size()) {
        levels.pop_back();
        continue;
      }
      const PackedEntry entry = listing.view.packed_entry(level.next++);
      if (options_.node_limit) {
        // The output stops at `node_limit` entries, so emit() needs no further listings.
        if (is_shown(entry) && ++nodes == *options_.node_limit) return true;
      } else if (entry.kind != FileKind::directory) {
        level.next = listing.view.size();  // directories are sorted first
      }
      if (!descends_into(entry, levels.size())) continue;
      Result<Path> child = Path::join(listing.dir, entry.name);
      if (!child || !enter(levels, *std::move(child))) return false;
    }
    return true;
  }

  void count_hits() const {
    for (const Listing& listing : listings_) {
      mount_.track_read(listing.dir, ObjectKind::listing);
      reads_.count_served_listing(listing.dir);
    }
  }

  // Passes the entries to `sink`. It visits the directories in the same order as pin(), so each directory that it
  // enters has the next element of listings_.
  void emit(const TreeSink& sink) const {
    uint64_t remaining = options_.node_limit.value_or(UINT64_MAX);
    size_t entered = 1;
    for (std::vector<Level> levels = {Level()}; !levels.empty();) {
      Level& level = levels.back();
      const Listing& listing = listings_[level.listing];
      if (level.next == listing.view.size()) {
        levels.pop_back();
        continue;
      }
      const PackedEntry entry = listing.view.packed_entry(level.next++);
      if (!is_shown(entry)) continue;
      const TreeNode node{listing.dir.text(), entry.name, entry.size, entry.mode, entry.mtime_ns, entry.kind};
      if (!sink(node) || --remaining == 0) return;
      if (descends_into(entry, levels.size())) levels.push_back({entered++, 0});
    }
  }

 private:
  // Limits the time that try_tree() takes, because its caller may hold Python's GIL.
  static constexpr size_t kMaxListings = 4096;
  // The same for the files that HardLinkCheck compares with the disk. A blocking walk also compares them faster.
  static constexpr uint64_t kMaxComparedEntries = 1024;

  struct Listing {
    Path dir;
    Bytes object;  // owns the memory of `view`
    ListingView view;
  };
  // The position in one directory between the root and the current entry.
  struct Level {
    size_t listing = 0;
    size_t next = 0;
  };

  bool is_shown(const PackedEntry& entry) const {
    if (is_internal_name(entry.name)) return false;
    return entry.kind == FileKind::directory || options_.show_hidden || !is_hidden_name(entry.name);
  }

  bool descends_into(const PackedEntry& entry, uint64_t depth) const {
    return entry.kind == FileKind::directory && !is_internal_name(entry.name) &&
           (!options_.level_limit || depth < *options_.level_limit);
  }

  bool enter(std::vector<Level>& levels, Path dir) {
    if (listings_.size() == kMaxListings || !mount_.serves(dir, ObjectKind::listing)) return false;
    const CachePath target = mount_.cache_path(dir);
    const auto compared = [&] { return target.hard_links == nullptr ? 0 : target.hard_links->compared_entries(); };
    const uint64_t compared_before = compared();
    std::optional<CacheHit> hit = reads_.try_find(target, ObjectKind::listing);
    compared_entries_ += compared() - compared_before;
    if (!hit || compared_entries_ > kMaxComparedEntries) return false;
    const std::optional<ListingView> view = ListingView::parse(hit->envelope.payload);
    if (!view) return false;
    entries_ += view->size();
    if (entries_ > options_.max_try_entries) return false;
    levels.push_back({listings_.size(), 0});
    listings_.push_back({std::move(dir), std::move(hit->object), *view});
    return true;
  }

  MountCacheState& mount_;
  ReadPath& reads_;
  const TreeOptions& options_;
  std::vector<Listing> listings_;  // in depth-first order
  size_t entries_ = 0;             // the total number of directory entries in listings_
  uint64_t compared_entries_ = 0;
};

}  // namespace

// Supplies a walk with listings through the cache. If the backend is an object store (costs.lists_subtrees), one
// recursive request fetches many missing listings together.
class TreeWalker::CachedSource : public WalkSource {
 public:
  CachedSource(TreeWalker& walker, const Context& ctx)
      : WalkSource(walker.cached_, ctx), walker_(walker), mount_(walker.mount_) {}

  Result<std::vector<FileInfo>> list(PathView dir) override {
    return walker_.reads_.read_dir(ctx(), dir, /*triggers_prefetch=*/false);
  }

  // If the listing of `root` is not cached, this may list the subtree recursively instead of listing only `root`.
  Result<Listings> prefetch_root(PathView root, WalkReach reach, WalkExtent extent) override {
    // A grep begins with a recursive listing, which may use at most this many requests. In a larger tree, the walk
    // fetches the remaining directories later.
    constexpr size_t kGrepRequests = 2;
    const bool is_grep = reach == WalkReach::all_files;
    if (!fs().traits().costs.lists_subtrees) return Listings();
    // Except for grep, list recursively only in the first walk of `root`. Later walks find most listings in the cache.
    if (!is_grep && !(reach == WalkReach::all_listings && begins_first_walk(root))) return Listings();
    if (Listings cached = cached_listings({&root, 1}); !cached.empty()) {
      mount_.track_read(root, ObjectKind::listing);
      return cached;
    }
    if (!is_grep && !may_be_directory(root)) return Listings();
    return fetch_below(root, {.max_requests = is_grep && extent == WalkExtent::unlimited ? kGrepRequests : 1});
  }

  Result<Listings> prefetch_siblings(std::span<const PathView> dirs) override { return cached_listings(dirs); }

  Result<Listings> prefetch_page(PathView dir, std::string_view first_child) override {
    return fetch_below(dir, {.max_requests = 1, .first_child = first_child});
  }

  bool has_pages(WalkReach /*reach*/) const override { return fs().traits().costs.lists_subtrees; }
  size_t max_siblings() const override { return fs().traits().costs.lists_subtrees ? SIZE_MAX : 0; }

 protected:
  TreeWalker& walker_;
  MountCacheState& mount_;

 private:
  // True if the walk uses the cache and is the first walk of `root`. Records the walk, so later calls return false.
  bool begins_first_walk(PathView root) {
    if (ctx().bypass.cache || !mount_.serves(root, ObjectKind::listing)) return false;
    const CachePath target = mount_.cache_path(root);
    const uint64_t key = hash64(target.path.text(), ~target.backend->absence_seed);
    if (walker_.hints_.get(key) != 0) return false;
    walker_.hints_.set(key, 1);
    return true;
  }

  bool may_be_directory(PathView path) {
    const CachedStat info = walker_.reads_.stat_from_cache(ctx(), mount_.cache_path(path)).answer;
    return !info || (*info && (*info)->is_dir());
  }

  Listings cached_listings(std::span<const PathView> dirs) {
    std::vector<std::optional<std::vector<FileInfo>>> cached = walker_.batches_.cached_listings(ctx(), dirs);
    Listings listings;
    for (size_t i = 0; i < dirs.size(); ++i) {
      if (cached[i]) {
        listings.push_back({Path(dirs[i]), *std::move(cached[i])});
      } else if (auto rechecked = walker_.fills_.recheck_listing(ctx(), mount_, mount_.cache_path(dirs[i]))) {
        mount_.counters().add(rechecked->waited ? CacheCounter::directory_miss : CacheCounter::directory_hit);
        listings.push_back({Path(dirs[i]), std::move(rechecked->entries)});
      }
    }
    return listings;
  }

  // Lists the subtree of `dir` recursively, and fills the cache. Ignores errors: list() reports them.
  Listings fetch_below(PathView dir, const ListingRange& range) {
    Listings listings = walker_.fills_.read_dirs_below(ctx(), mount_, dir, range);
    for (const DirectoryListing& listing : listings) {
      if (!ctx().bypass.cache && mount_.serves(listing.path, ObjectKind::listing))
        mount_.counters().add(CacheCounter::directory_miss);
    }
    return listings;
  }
};

// The source for glob and grep, which need only the names and kinds of entries.
//
// In a local directory, a listing for the cache costs one stat call per entry, which is several times the cost of the
// names. So a directory is cached only if it is walked again soon, and has not changed in between.
class TreeWalker::NameSource : public CachedSource {
 public:
  using CachedSource::CachedSource;

  Result<std::vector<FileInfo>> list(PathView dir) override {
    CachePath target = mount_.cache_path(dir);
    const bool is_watched = target.hard_links != nullptr && walker_.expects_memory_hits_;
    if (!is_watched || ctx().bypass.cache || !mount_.serves(dir, ObjectKind::listing)) return CachedSource::list(dir);
    target.hard_links = nullptr;  // a write through another hard link changes no name
    if (const std::optional<CacheHit> hit = walker_.reads_.try_find(target, ObjectKind::listing)) {
      if (const std::optional<ListingView> view = ListingView::parse(hit->envelope.payload)) {
        mount_.track_read(dir, ObjectKind::listing);
        walker_.reads_.count_served_listing(dir);
        return view->entries();
      }
    }
    if (is_worth_caching(target)) return CachedSource::list(dir);
    mount_.counters().add(CacheCounter::directory_miss);
    return mount_.backend().read_dir(ctx(), dir, {.names_only = true});
  }

 private:
  // Records this miss of the listing `dir`. The hint has the low bits of its time and of its position in the log. If
  // one of them has wrapped around, the answer may be wrong, which affects only the speed.
  bool is_worth_caching(const CachePath& dir) {
    constexpr uint16_t kSoonSeconds = 10;
    if (!dir.make_current(ctx().deadline)) return false;
    const uint64_t key = mix64(dir.absence_id() + kSoonSeconds);
    const uint32_t hint = walker_.hints_.get(key);
    const Stamp now = dir.view().now();
    const auto second = static_cast<uint16_t>(Clock::system().monotonic_ns() / kNsPerSec);
    const Stamp previous{now.epoch, now.position - static_cast<uint16_t>(now.position - hint)};
    const bool is_soon = hint != 0 && static_cast<uint16_t>(second - (hint >> 16)) <= kSoonSeconds;
    const bool is_worthwhile = is_soon && dir.check_entry(ObjectKind::listing, previous) == Validity::valid;
    walker_.hints_.set(key, is_worthwhile ? 0 : uint32_t{second} << 16 | static_cast<uint16_t>(now.position));
    return is_worthwhile;
  }
};

// The source for grep. Besides listings, it supplies the contents of files, possibly to several threads at once.
class TreeWalker::SearchSource final : public NameSource {
 public:
  enum class Mode : uint8_t {
    fill,
    // Uses the files that are already in memory. Adds only small ones, and only with `grep_keeps_small_files`.
    memory,
    // Uses the cache neither for files nor for listings. Lists only names, which saves a stat call per entry.
    uncached,
  };

  SearchSource(TreeWalker& walker, const Context& ctx, Mode mode) : NameSource(walker, ctx), mode_(mode) {
    ++walker_.running_greps_;
  }
  ~SearchSource() override { --walker_.running_greps_; }

  Result<std::vector<FileInfo>> list(PathView dir) override {
    if (mode_ != Mode::uncached) return NameSource::list(dir);
    return mount_.backend().read_dir(ctx(), dir, {.names_only = true});
  }

  Result<Bytes> read(PathView file, uint64_t offset, uint64_t size) override {
    return read_file(ctx(), file, offset, size);
  }

  std::vector<Result<Bytes>> read_many(std::span<const PathView> files) override {
    return walker_.batches_.read_many(ctx(), files, ReadPurpose::search);
  }

  ReadBatching read_batching(const GrepOptions& options) const override {
    if (!reads_batches_) return {};
    // Keep the first batch small if the number of matches is limited, because each file that is read after the last
    // wanted match is a wasted request.
    const size_t first_files = std::clamp<uint64_t>(options.node_limit.value_or(UINT64_MAX), 16, 48);
    return {
        .first_files = first_files, .max_files = 256, .max_file_bytes = mount_.policy().config().max_file_size_bytes};
  }

  size_t search_threads() const override {
    if (reads_batches_ && !walker_.expects_memory_hits_) return 1;
    return std::max<size_t>(1, max_search_threads() / walker_.running_greps_);
  }

  std::optional<Bytes> read_concurrently(const Context& context, PathView file, uint64_t size) override {
    if (mode_ == Mode::fill) {
      if (std::optional<Bytes> hit = walker_.try_read_for_grep(context, file)) return std::move(*hit).slice(0, size);
    }
    // Do not read an uncached file on this search thread, but leave it for a later batch of reads. A batch sends many
    // requests at once, whereas the search threads could send only one request per CPU.
    if (reads_batches_) return std::nullopt;
    Result<Bytes> data = read_file(context, file, 0, size);
    return data ? std::optional(*std::move(data)) : std::nullopt;
  }

 private:
  // A hit saves the system calls of a read. For a larger file, they cost little compared with the search.
  static constexpr uint64_t kMaxKeptBytes = 32 << 10;

  Result<Bytes> read_file(const Context& context, PathView file, uint64_t offset, uint64_t size) {
    if (mode_ == Mode::fill) return walker_.read_for_grep(context, file, offset, size);
    if (mode_ == Mode::memory) {
      std::optional<Bytes> hit = walker_.try_read_for_grep(context, file);
      if (hit) return std::move(*hit).slice(offset, size == 0 ? SIZE_MAX : size);
      if (walker_.grep_keeps_small_files_ && offset == 0 && mount_.serves(file, ObjectKind::file)) {
        return walker_.fills_.read_for_search(context, mount_, mount_.cache_path(file), size, kMaxKeptBytes);
      }
      mount_.counters().add(CacheCounter::bypass);
    }
    return mount_.backend().read(context, file, offset, size);
  }

  const Mode mode_;
  const bool reads_batches_ = fs().traits().costs.at_least(CallCost::round_trip) && !fs().traits().ripgrep_semantics;
};

TreeWalker::TreeWalker(FileSystem& cached, MountCacheState& mount, ReadPath& reads, BatchReader& batches,
                       FillCoordinator& fills, PathHints& hints, const MountCacheConfig& config, bool has_memory_tier,
                       Prefetcher* prefetcher)
    : cached_(cached),
      mount_(mount),
      reads_(reads),
      batches_(batches),
      fills_(fills),
      hints_(hints),
      cached_grep_(config.cached_grep),
      cached_encrypted_grep_(config.cached_encrypted_grep),
      grep_keeps_small_files_(config.grep_keeps_small_files),
      expects_memory_hits_(has_memory_tier && config.is_long_running),
      prefetcher_(prefetcher) {}

Result<std::vector<TreeEntry>> TreeWalker::tree(const Context& ctx, PathView path, const TreeOptions& options) {
  // If the cache is off, use a database backend's own traversal, which lists sibling directories in one statement.
  if (!mount_.enabled() && mount_.backend().traits().costs.batched_reads) {
    return mount_.backend().tree(ctx, path, options);
  }
  CachedSource source(*this, ctx);
  // The Prefetcher will load the summary files (.abstract.md) of the first `wanted` directories of the result.
  const size_t wanted = prefetcher_ != nullptr && !ctx.bypass.cache ? prefetcher_->begin_tree(path) : 0;
  if (wanted == 0) return walk_tree(source, path, options);
  std::vector<Path> directories;
  const auto note = [&](const TreeEntry& entry) {
    if (entry.info.is_dir() && directories.size() < wanted) directories.emplace_back(PathView::from_normal(entry.path));
  };
  TreeOptions noting = options;
  if (options.on_entry) {
    noting.on_entry = [&](TreeEntry&& entry) {
      note(entry);
      return options.on_entry(std::move(entry));
    };
  }
  Result<std::vector<TreeEntry>> entries = walk_tree(source, path, noting);
  if (!entries) return entries;
  for (const TreeEntry& entry : *entries) note(entry);
  prefetcher_->on_tree(std::move(directories));
  return entries;
}

Result<void> TreeWalker::walk(const Context& ctx, PathView root, const WalkRules& rules, const WalkVisitor& visit) {
  CachedSource source(*this, ctx);
  return ragfs::walk(source, root, rules, visit);
}

bool TreeWalker::try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink) {
  const bool is_empty = options.node_limit == uint64_t{0} || options.level_limit == uint64_t{0};
  if (ctx.bypass.cache || is_empty || options.sibling_order) return false;
  PinnedTree tree(mount_, reads_, options);
  if (!tree.pin(path)) return false;
  tree.count_hits();
  const size_t wanted = prefetcher_ != nullptr ? prefetcher_->begin_tree(path) : 0;
  if (wanted == 0) {
    tree.emit(sink);
    return true;
  }
  std::vector<Path> directories;
  tree.emit([&](const TreeNode& node) {
    if (node.is_dir() && directories.size() < wanted) {
      if (Result<Path> dir = Path::join(PathView::from_normal(node.dir), node.name)) {
        directories.push_back(*std::move(dir));
      }
    }
    return sink(node);
  });
  prefetcher_->on_tree(std::move(directories));
  return true;
}

Result<GlobPage> TreeWalker::glob(const Context& ctx, PathView path, std::string_view pattern,
                                  const GlobOptions& options) {
  // If the cache is off, use the backend's own glob. It lists only names, which is faster than the complete listings
  // that the cache needs.
  if (!mount_.enabled()) return mount_.backend().glob(ctx, path, pattern, options);
  NameSource source(*this, ctx);
  return walk_glob(source, path, pattern, options);
}

Result<void> TreeWalker::grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) {
  const FileSystemTraits& traits = mount_.backend().traits();
  // If the cache cannot be used, prefer a database's own grep. It reads files in batches, whereas reading through the
  // cache takes one statement per file.
  const bool prefers_backend =
      traits.costs.batched_reads && (ctx.bypass.cache || !mount_.serves(path, ObjectKind::listing));
  if ((options.decoder != nullptr ? cached_encrypted_grep_ : cached_grep_) && !prefers_backend) {
    SearchSource source(*this, ctx, SearchSource::Mode::fill);
    return walk_grep(source, path, options, sink);
  }
  if (!traits.ripgrep_semantics) return mount_.backend().grep(ctx, path, options, sink);
  // The backend is a local directory. If files are likely to be in this process's memory, let grep use those, because
  // each hit saves one read from the directory.
  const bool uses_hits = expects_memory_hits_ && !ctx.bypass.cache && mount_.enabled();
  SearchSource source(*this, ctx, uses_hits ? SearchSource::Mode::memory : SearchSource::Mode::uncached);
  return walk_grep(source, path, options, sink);
}

std::optional<Bytes> TreeWalker::try_read_for_grep(const Context& ctx, PathView path) {
  if (ctx.bypass.cache || !mount_.may_hit(path)) return std::nullopt;
  const CachePath target = mount_.cache_path(path);
  std::optional<Bytes> payload = reads_.try_payload(target);
  if (payload) reads_.count_served_file(path, *payload, /*waited=*/false, /*triggers_prefetch=*/false);
  return payload;
}

Result<Bytes> TreeWalker::read_for_grep(const Context& ctx, PathView path, uint64_t offset, uint64_t size) {
  const CachePath target = mount_.cache_path(path);
  // If the caller wants only the start of the file, look up the file's size, because a small file is read and cached as
  // a whole. The size usually comes from the cached listing in which grep has found the file.
  const auto stat = offset == 0 && size != 0 ? reads_.stat_from_cache(ctx, target) : ReadPath::FoundStat();
  if (stat.failure) return std::unexpected(*stat.failure);
  const CachedStat& info = stat.answer;
  const bool is_small_file =
      info && *info && (*info)->kind == FileKind::file && (*info)->size <= mount_.policy().config().max_file_size_bytes;
  if (!is_small_file) return reads_.read(ctx, path, offset, size, ReadPurpose::search);
  std::optional<Bytes> payload = reads_.try_payload(target);
  ReadPath::Found found;
  if (!payload) found = reads_.find_file(ctx, target);
  if (found.error) return std::unexpected(*std::move(found.error));
  if (found.entry) payload = std::move(*found.entry).payload();
  if (payload) {
    reads_.count_served_file(path, *payload, stat.waited || found.waited, /*triggers_prefetch=*/false);
    return std::move(*payload).slice(0, size);
  }
  reads_.count_miss(path, /*triggers_prefetch=*/false);
  RAGFS_ASSIGN_OR_RETURN(Bytes data, reads_.load_file(ctx, target));
  return std::move(data).slice(0, size);
}

}  // namespace ragfs
