#include "ragfs/cache/tree_walker.h"

#include <map>
#include <optional>
#include <string>
#include <utility>

#include "ragfs/base/hash.h"
#include "ragfs/cache/format/listing_codec.h"
#include "ragfs/cache/prefetch/read_ahead.h"
#include "ragfs/fs/glob.h"
#include "ragfs/fs/grep.h"
#include "ragfs/fs/grep_prefetcher.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/walk.h"

namespace ragfs {
namespace {

// All listings of a tree, pinned in this process's memory and still in their stored encoding. Never blocks. pin()
// collects them before emit() starts, so that a miss leaves no partial output.
class PinnedTree {
 public:
  PinnedTree(MountState& mount, ReadPath& reads, const TreeOptions& options)
      : mount_(mount), reads_(reads), options_(options) {}

  // False if a listing is not in memory or needs revalidation, or if the tree is too large.
  bool pin(PathView root) {
    std::vector<Level> levels;
    if (!enter(levels, Path(root))) return false;
    while (!levels.empty()) {
      Level& level = levels.back();
      const Listing& listing = listings_[level.listing];
      // Directories are sorted first.
      const PackedEntry entry =
          level.next < listing.view.size() ? listing.view.packed_entry(level.next) : PackedEntry();
      if (entry.kind != FileKind::directory) {
        levels.pop_back();
        continue;
      }
      ++level.next;
      if (!descends_into(entry, levels.size())) continue;
      Result<Path> child = Path::join(listing.dir, entry.name);
      if (!child || !enter(levels, *std::move(child))) return false;
    }
    return true;
  }

  void count_hits() const {
    for (const Listing& listing : listings_) {
      mount_.track_read(listing.dir, ObjectKind::listing);
      reads_.count_listing_hit(listing.dir);
    }
  }

  // Visits the directories in the same order as pin(), so the next directory has the next listing.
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
      const bool is_dir = entry.kind == FileKind::directory;
      if (is_internal_name(entry.name) || (!is_dir && !options_.show_hidden && is_hidden_name(entry.name))) continue;
      const TreeNode node{listing.dir.text(), entry.name, entry.size, entry.mode, entry.mtime_ns, entry.kind};
      if (!sink(node) || --remaining == 0) return;
      if (descends_into(entry, levels.size())) levels.push_back({entered++, 0});
    }
  }

 private:
  static constexpr size_t kMaxListings = 4096;  // bounds the time, because the caller may hold Python's GIL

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

  bool descends_into(const PackedEntry& entry, uint64_t depth) const {
    return entry.kind == FileKind::directory && !is_internal_name(entry.name) &&
           (!options_.level_limit || depth < *options_.level_limit);
  }

  bool enter(std::vector<Level>& levels, Path dir) {
    if (listings_.size() == kMaxListings || !mount_.serves(dir)) return false;
    std::optional<CacheHit> hit = reads_.try_find(MountPath(mount_, dir), ObjectKind::listing);
    if (!hit) return false;
    const std::optional<ListingView> view = ListingView::parse(hit->envelope.payload);
    if (!view) return false;
    entries_ += view->size();
    if (entries_ > options_.max_try_entries) return false;
    levels.push_back({listings_.size(), 0});
    listings_.push_back({std::move(dir), std::move(hit->object), *view});
    return true;
  }

  MountState& mount_;
  ReadPath& reads_;
  const TreeOptions& options_;
  std::vector<Listing> listings_;  // in depth-first order
  size_t entries_ = 0;             // in all of listings_
};

}  // namespace

// Supplies the listings of one walk. For an object store (the trait recursive_listing: one slow request can list many
// directories) it fetches sibling directories together. The walk announces them through DirectorySource::upcoming.
// A listing waits in fetched_ until the walk asks for it.
class TreeWalker::ListingSource {
 public:
  // `keeps_listings`: keep each listing after returning it. grep() may walk the tree twice: to collect the files to
  // prefetch, and to search them.
  ListingSource(TreeWalker& walker, const Context& ctx, bool keeps_listings = false)
      : walker_(walker), ctx_(ctx), keeps_listings_(keeps_listings) {}

  DirectorySource source() {
    if (!walker_.mount_.backend().traits().recursive_listing)
      return {[this](PathView dir) { return list_one(dir); }, {}};
    return {[this](PathView dir) { return list(dir); },
            [this](std::span<const Path> dirs) { groups_.push_back({{dirs.begin(), dirs.end()}, false}); }};
  }
  // Discards the announced directories, so that those of a finished walk do not affect another walk.
  void forget_upcoming() { groups_.clear(); }
  // Discards the listings that a grep no longer needs when it has reached `file`.
  void forget_before(PathView file) {
    const auto is_passed = [&](const auto& dir) { return is_searched_before(PathView::from_normal(dir.first), file); };
    std::erase_if(fetched_, is_passed);
    std::erase_if(requests_below_, is_passed);
  }
  // Call before a walk that needs all listings below `root`, an existing directory. If the listing of `root` is not
  // cached, lists the subtree recursively, which saves the separate request for `root`.
  void expect_subtree(PathView root) {
    constexpr size_t kMaxRequests = 2;  // in a larger tree, the walk fetches the other directories later
    if (auto cached = walker_.batches_.cached_listings(ctx_, {&root, 1}); cached.front()) {
      walker_.mount_.track_read(root, ObjectKind::listing);
      fetched_.emplace(root.text(), *std::move(cached.front()));
    } else {
      fetch_below(root, kMaxRequests);
    }
  }
  // Call before a tree or glob that will enter the subdirectories of `root`, which may not exist. If the listing of
  // `root` is not cached, sends one recursive request instead of listing only `root`. It does so only in the first walk
  // of `root`, because later walks find most listings below it in the cache.
  void expect_descent(PathView root) {
    MountState& mount = walker_.mount_;
    if (!mount.backend().traits().recursive_listing || ctx_.bypass_cache || !mount.serves(root)) return;
    const MountPath target(mount, root);
    const uint64_t key = hash64(target.at.path.text(), ~target.at.backend->absence_seed);
    if (walker_.hints_.get(key) != 0) return;
    walker_.hints_.set(key, 1);
    if (auto cached = walker_.batches_.cached_listings(ctx_, {&root, 1}); cached.front()) {
      mount.track_read(root, ObjectKind::listing);
      fetched_.emplace(root.text(), *std::move(cached.front()));
      return;
    }
    const CachedStat info = walker_.reads_.stat_from_cache(ctx_, target);
    if (!info || (*info && (*info)->is_dir())) fetch_below(root, 1);
  }

 private:
  // Sibling directories that the walk will enter.
  struct Group {
    std::vector<Path> dirs;
    bool fetched = false;
  };

  Result<std::vector<FileInfo>> list_one(PathView dir) {
    return walker_.reads_.read_dir(ctx_, dir, /*triggers_read_ahead=*/false);
  }

  // The first visit to a directory of a group fetches the whole group.
  Result<std::vector<FileInfo>> list(PathView dir) {
    // The walk is depth-first, so it has finished the groups of other parents.
    while (!groups_.empty() && groups_.back().dirs.front().view().parent() != dir.parent()) {
      // A recursive listing also returns directories that the walk does not enter.
      const PathView finished = groups_.back().dirs.front().view().parent();
      if (!keeps_listings_ && !dir.is_within(finished)) forget_below(finished);
      groups_.pop_back();
    }
    auto found = fetched_.find(dir.text());
    if (found == fetched_.end() && !groups_.empty() && !groups_.back().fetched) {
      groups_.back().fetched = true;
      fetch(groups_.back());
      found = fetched_.find(dir.text());
    }
    if (found == fetched_.end()) {
      Result<std::vector<FileInfo>> entries = list_one(dir);
      if (entries && keeps_listings_) fetched_.emplace(dir.text(), *entries);
      return entries;
    }
    if (keeps_listings_) return found->second;
    return std::move(fetched_.extract(found).mapped());
  }

  // Takes the cached listings first, then lists the others recursively. That is limited to one request per missing
  // directory, so even if it fails, the total is at most twice the cost of listing them one by one.
  void fetch(const Group& group) {
    std::vector<PathView> wanted;
    for (const Path& dir : group.dirs) {
      if (!fetched_.contains(dir.text())) wanted.push_back(dir);
    }
    std::vector<std::optional<std::vector<FileInfo>>> cached = walker_.batches_.cached_listings(ctx_, wanted);
    std::vector<PathView> missing;
    for (size_t i = 0; i < wanted.size(); ++i) {
      if (cached[i]) {
        fetched_.emplace(wanted[i].text(), *std::move(cached[i]));
      } else {
        missing.push_back(wanted[i]);
      }
    }
    // The one request that the directory needs anyway may also return its descendants.
    if (missing.size() == 1) fetch_below(missing.front(), 1);
    // Listing everything below the parent pays off only if at least half of the group is missing.
    if (missing.size() > 1 && missing.size() * 2 >= group.dirs.size()) {
      fetch_below(missing.front().parent(), missing.size());
    }
  }

  void forget_below(PathView dir) {
    const std::string text(dir.text());
    fetched_.erase(fetched_.lower_bound(text + '/'), fetched_.lower_bound(text + '0'));  // '0' follows '/'
  }

  // Lists the subtree of `dir` recursively into fetched_ and the cache. Ignores errors: list_one() reports them.
  void fetch_below(PathView dir, size_t max_requests) {
    if (keeps_listings_) {
      size_t& earlier_requests = requests_below_[std::string(dir.text())];
      if (max_requests <= earlier_requests) return;  // it would return the same directories again
      earlier_requests = max_requests;
    }
    for (DirectoryListing& listing : walker_.fills_.read_dirs_below(ctx_, walker_.mount_, dir, max_requests)) {
      const bool is_new = fetched_.try_emplace(listing.path.text(), std::move(listing.entries)).second;
      if (is_new && !ctx_.bypass_cache && walker_.mount_.serves(listing.path))
        walker_.mount_.counters().add(CacheCounter::directory_miss);
    }
  }

  TreeWalker& walker_;
  const Context& ctx_;
  const bool keeps_listings_;
  std::vector<Group> groups_;  // one per level above the current directory
  std::map<std::string, std::vector<FileInfo>, std::less<>> fetched_;
  std::map<std::string, size_t> requests_below_;  // the largest `max_requests` of fetch_below(), by directory
};

TreeWalker::TreeWalker(MountState& mount, ReadPath& reads, BatchReader& batches, FillCoordinator& fills,
                       PathHints& hints, const CachedMountConfig& config, bool has_memory_tier, ReadAhead* read_ahead)
    : mount_(mount),
      reads_(reads),
      batches_(batches),
      fills_(fills),
      hints_(hints),
      cached_walks_(config.cached_walks),
      cached_grep_(config.cached_grep),
      has_memory_tier_(has_memory_tier),
      read_ahead_(read_ahead) {}

Result<std::vector<TreeEntry>> TreeWalker::tree(const Context& ctx, PathView path, const TreeOptions& options) {
  if (!cached_walks_) return mount_.backend().tree(ctx, path, options);
  ListingSource listings(*this, ctx);
  if (options.level_limit.value_or(UINT64_MAX) > 1 && options.node_limit != uint64_t{0}) listings.expect_descent(path);
  // ReadAhead prefetches the abstracts of the first `wanted` directories of the result.
  const size_t wanted = read_ahead_ != nullptr && !ctx.bypass_cache ? read_ahead_->begin_tree(path) : 0;
  if (wanted == 0) return walk_tree(ctx, path, options, listings.source());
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
  Result<std::vector<TreeEntry>> entries = walk_tree(ctx, path, noting, listings.source());
  if (!entries) return entries;
  for (const TreeEntry& entry : *entries) note(entry);
  read_ahead_->on_tree(std::move(directories));
  return entries;
}

Result<void> TreeWalker::walk(const Context& ctx, PathView root, const WalkRules& rules, const WalkVisitor& visit) {
  return ragfs::walk(ctx, root, rules, ListingSource(*this, ctx).source(), visit);
}

bool TreeWalker::try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink) {
  const bool is_empty = options.node_limit == uint64_t{0} || options.level_limit == uint64_t{0};
  if (!cached_walks_ || ctx.bypass_cache || is_empty) return false;
  PinnedTree tree(mount_, reads_, options);
  if (!tree.pin(path)) return false;
  tree.count_hits();
  const size_t wanted = read_ahead_ != nullptr ? read_ahead_->begin_tree(path) : 0;
  if (wanted == 0) {
    tree.emit(sink);
    return true;
  }
  std::vector<Path> directories;
  tree.emit([&](const TreeNode& node) {
    if (node.is_dir() && directories.size() < wanted) {
      if (Result<Path> dir = Path::join(PathView::from_normal(node.dir), node.name))
        directories.push_back(*std::move(dir));
    }
    return sink(node);
  });
  read_ahead_->on_tree(std::move(directories));
  return true;
}

Result<GlobPage> TreeWalker::glob(const Context& ctx, PathView path, std::string_view pattern,
                                  const GlobOptions& options) {
  // Without the cache the backend's glob is faster, because it needs only names.
  if (!cached_walks_ || !mount_.enabled()) return mount_.backend().glob(ctx, path, pattern, options);
  ListingSource listings(*this, ctx);
  if (pattern.starts_with("**/") && options.level_limit.value_or(UINT64_MAX) > 1) listings.expect_descent(path);
  return walk_glob(ctx, path, pattern, options, listings.source());
}

Result<void> TreeWalker::grep(const Context& ctx, FileSystem& cached, PathView path, const GrepOptions& options,
                              const GrepSink& sink) {
  const FileSystemTraits& traits = mount_.backend().traits();
  // A database's own search reads many files per statement, so it is faster if the cache cannot be used.
  const bool prefers_backend = is_database(traits) && (ctx.bypass_cache || !mount_.serves(path));
  if (!cached_grep_ || prefers_backend) return grep_without_filling(ctx, path, options, sink);
  ListingSource listings(*this, ctx, /*keeps_listings=*/true);
  // For a remote backend, a second walk runs ahead of the search and finds the next files, to read them in batches.
  // It plans a limited number of files at a time, and runs again when the search has passed `last_planned`.
  const bool reads_in_batches = is_remote(traits) && !traits.ripgrep_semantics;
  std::optional<GrepPrefetcher> batched;
  std::optional<Path> last_planned;
  GrepSource source;
  source.directories = listings.source();
  source.stat = [&](PathView file) {
    Result<FileInfo> info = reads_.stat(ctx, file);
    const bool descends = options.recursive && options.level_limit.value_or(UINT64_MAX) > 1;
    if (traits.recursive_listing && descends && info && info->is_dir()) listings.expect_subtree(file);
    return info;
  };
  source.read_unordered = [&](PathView file, uint64_t offset, uint64_t size) {
    return read_for_grep(ctx, file, offset, size);
  };
  source.read = [&](PathView file, uint64_t offset, uint64_t size) -> Result<Bytes> {
    // If `file` is `path`, the search covers a single file and there is nothing to prefetch.
    if (reads_in_batches && file != path && (!last_planned || is_searched_before(*last_planned, file))) {
      batched.reset();
      listings.forget_upcoming();
      listings.forget_before(file);
      Result<std::vector<SearchedFile>> files = files_to_search(ctx, path, options, source, file);
      if (!files) return std::unexpected(std::move(files.error()));
      listings.forget_upcoming();
      last_planned = files->empty() ? Path(file) : files->back().path;
      batched.emplace(cached, ctx, *std::move(files), mount_.policy().config().max_file_size_bytes);
    }
    if (batched) {
      if (std::optional<Result<Bytes>> part = batched->read(file, offset, size)) return *std::move(part);
    }
    return read_for_grep(ctx, file, offset, size);
  };
  const GrepStyle style = traits.ripgrep_semantics ? GrepStyle::local() : GrepStyle::everything();
  return walk_grep(ctx, path, options, style, source, sink);
}

// For a local backend (the trait ripgrep_semantics), this function walks the tree itself. That costs as much as the
// backend's own walk and avoids reading the files that are in memory. Other backends run their own grep().
Result<void> TreeWalker::grep_without_filling(const Context& ctx, PathView path, const GrepOptions& options,
                                              const GrepSink& sink) {
  FileSystem& backend = mount_.backend();
  const bool saves_reads = cached_walks_ && backend.traits().ripgrep_semantics && has_memory_tier_ && !ctx.bypass_cache;
  if (!saves_reads || !mount_.enabled()) return backend.grep(ctx, path, options, sink);
  ListingSource listings(*this, ctx);
  GrepSource source;
  source.directories = listings.source();
  source.stat = [&](PathView file) { return reads_.stat(ctx, file); };
  source.read = [&](PathView file, uint64_t offset, uint64_t size) -> Result<Bytes> {
    std::optional<Bytes> payload;
    const MountPath target(mount_, file);
    if (mount_.serves(file)) payload = reads_.try_payload(target);
    if (!payload) {
      mount_.counters().add(CacheCounter::bypass);
      return backend.read(ctx, file, offset, size);
    }
    reads_.count_hit(target, *payload, /*triggers_read_ahead=*/false);
    return std::move(*payload).slice(offset, size == 0 ? SIZE_MAX : size);
  };
  return walk_grep(ctx, path, options, GrepStyle::local(), source, sink);
}

Result<Bytes> TreeWalker::read_for_grep(const Context& ctx, PathView path, uint64_t offset, uint64_t size) {
  const MountPath target(mount_, path);
  // The size usually comes from the cached listing that led to this file.
  const CachedStat info = offset == 0 ? reads_.stat_from_cache(ctx, target) : std::nullopt;
  const bool is_small_file =
      info && *info && (*info)->kind == FileKind::file && (*info)->size <= mount_.policy().config().max_file_size_bytes;
  if (!is_small_file) return reads_.read(ctx, path, offset, size);
  std::optional<Bytes> payload = reads_.try_payload(target);
  if (!payload) {
    if (std::optional<CacheHit> hit = reads_.find_file(ctx, target)) payload = std::move(*hit).payload();
  }
  if (payload) {
    reads_.count_hit(target, *payload, /*triggers_read_ahead=*/false);
    return std::move(*payload).slice(0, size);
  }
  reads_.count_miss(path, /*triggers_read_ahead=*/false);
  Result<Bytes> data = reads_.load_file(ctx, target);
  if (!data) return data;
  return std::move(*data).slice(0, size);
}

}  // namespace ragfs
