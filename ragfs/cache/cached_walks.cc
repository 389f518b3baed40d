// tree, glob and grep over what is cached. Walking is done here, by the same code that walks for a backend: the results
// are the same.
//
// Where the backend is a store far away, what the cache lacks is asked for together: a page of a flat listing tells of
// many directories, and a search's files are read side by side before their turn.
#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include "ragfs/base/pause_point.h"
#include "ragfs/cache/cached_file_system.h"
#include "ragfs/cache/cached_target.h"
#include "ragfs/fs/glob.h"
#include "ragfs/fs/grep.h"
#include "ragfs/fs/search_ahead.h"
#include "ragfs/fs/walk.h"

namespace ragfs {

// The listings of one walk, and the files of one search.
class CachedFileSystem::Walk {
 public:
  // `searches`: it is asked for the same listings again, and for the files.
  Walk(CachedFileSystem& fs, const Context& ctx, bool searches = false)
      : fs_(fs), ctx_(ctx), far_(fs.traits().recursive_listing), searches_(searches) {}

  DirectorySource source() {
    if (!far_) return {[this](PathView dir) { return fs_.entries_of(ctx_, dir); }, {}};
    return {[this](PathView dir) { return list(dir); }, [this](std::span<const Path> dirs) { announce(dirs); }};
  }

  // Finds out which files a search will ask for, one after the other.
  Result<void> plan_search(PathView root, const GrepOptions& options);
  // Bytes of a file of the search. Errors: as CachedFileSystem::read().
  Result<Bytes> read(PathView file, uint64_t offset, uint64_t size);

 private:
  // Directories that the walk will enter one after the other, all in one.
  struct Group {
    std::vector<Path> dirs;
    bool fetched = false;
  };
  void announce(std::span<const Path> dirs) { groups_.push_back({{dirs.begin(), dirs.end()}, false}); }
  Result<std::vector<FileInfo>> list(PathView dir);
  void fetch(const Group& group);
  void fetch_below(PathView dir, size_t max_requests);

  CachedFileSystem& fs_;
  const Context& ctx_;
  const bool far_;
  const bool searches_;
  std::vector<Group> groups_;  // those of the directories above the present one
  std::map<std::string, std::vector<FileInfo>, std::less<>> known_;

  std::optional<SearchAhead> ahead_;
};

Result<std::vector<FileInfo>> CachedFileSystem::Walk::list(PathView dir) {
  while (!groups_.empty() && groups_.back().dirs.front().view().parent() != dir.parent()) groups_.pop_back();
  auto known = known_.find(dir.text());
  if (known == known_.end() && !groups_.empty() && !groups_.back().fetched) {
    groups_.back().fetched = true;
    fetch(groups_.back());
    known = known_.find(dir.text());
  }
  if (known == known_.end()) {
    Result<std::vector<FileInfo>> entries = fs_.entries_of(ctx_, dir);
    if (entries && searches_) known_.emplace(dir.text(), *entries);
    return entries;
  }
  if (searches_) return known->second;
  return std::move(known_.extract(known).mapped());
}

// One look-up for all of them. What is not cached costs at most twice the questions that it would cost one by one.
void CachedFileSystem::Walk::fetch(const Group& group) {
  std::vector<PathView> wanted;
  for (const Path& dir : group.dirs) {
    if (!known_.contains(dir.text())) wanted.push_back(dir);
  }
  std::vector<std::optional<std::vector<FileInfo>>> cached = fs_.cached_listings(ctx_, wanted);
  std::vector<PathView> missing;
  for (size_t i = 0; i < wanted.size(); ++i) {
    if (cached[i]) {
      known_.emplace(wanted[i].text(), *std::move(cached[i]));
    } else {
      missing.push_back(wanted[i]);
    }
  }
  if (missing.size() == 1) fetch_below(missing.front(), 1);
  // A few among many that are cached are not worth the pages of all.
  if (missing.size() > 1 && missing.size() * 2 >= group.dirs.size()) {
    fetch_below(missing.front().parent(), missing.size());
  }
}

// A fill of many listings: it begins before the backend is asked, so each is refused where a mutation came between.
void CachedFileSystem::Walk::fetch_below(PathView dir, size_t max_requests) {
  std::optional<CoherenceDomain::Fill> fill = fs_.domain_->begin_fill();
  if (!fs_.serves(dir)) fill.reset();
  const Result<CoherenceDomain::DirectRead> place = fs_.domain_->enter_direct_read(ctx_.deadline);
  if (!place) return;
  RAGFS_PAUSE_POINT("walk.before_backend_list");
  FlaggedResult<std::vector<DirectoryListing>> found = fs_.backend_->read_dirs_below(ctx_, dir, max_requests);
  RAGFS_PAUSE_POINT("walk.after_backend_list");
  if (!found) return;  // who asks for them one by one learns why
  if (flags_of(found).aliased) fill.reset();
  for (DirectoryListing& listing : *found) {
    tidy_listing(listing.entries);
    if (fill && fs_.serves(listing.path)) {
      fs_.store_listing(ctx_, Target(fs_, listing.path), *fill, listing.entries);
    }
    known_.try_emplace(listing.path.text(), std::move(listing.entries));
  }
}

Result<void> CachedFileSystem::Walk::plan_search(PathView root, const GrepOptions& options) {
  Result<std::vector<SearchedFile>> files = files_to_search(ctx_, root, options, source());
  if (!files) return std::unexpected(std::move(files.error()));
  groups_.clear();
  ahead_.emplace(fs_, ctx_, *std::move(files), fs_.policy_.config().max_file_size_bytes);
  return {};
}

Result<Bytes> CachedFileSystem::Walk::read(PathView file, uint64_t offset, uint64_t size) {
  if (ahead_) {
    if (std::optional<Result<Bytes>> piece = ahead_->read(file, offset, size)) return *std::move(piece);
  }
  return fs_.read_for_grep(ctx_, file, offset, size);
}

Result<std::vector<TreeEntry>> CachedFileSystem::tree(const Context& ctx, PathView path, const TreeOptions& options) {
  if (!cached_walks_) return backend_->tree(ctx, path, options);
  return walk_tree(ctx, path, options, Walk(*this, ctx).source());
}

Result<GlobPage> CachedFileSystem::glob(const Context& ctx, PathView path, std::string_view pattern,
                                        const GlobOptions& options) {
  // Its own way may be shorter where nothing is cached: names alone are enough for it.
  if (!cached_walks_ || !enabled()) return backend_->glob(ctx, path, pattern, options);
  return walk_glob(ctx, path, pattern, options, Walk(*this, ctx).source());
}

Result<void> CachedFileSystem::grep(const Context& ctx, PathView path, const GrepOptions& options,
                                    const GrepSink& sink) {
  if (!cached_grep_) return grep_past_cache(ctx, path, options, sink);
  Walk search(*this, ctx, true);
  const GrepStyle style = traits().ripgrep_semantics ? GrepStyle::local() : GrepStyle::everything();
  bool planned = !traits().recursive_listing || traits().ripgrep_semantics;
  GrepSource source;
  source.directories = search.source();
  source.stat = [&](PathView file) { return stat(ctx, file); };
  source.read = [&](PathView file, uint64_t offset, uint64_t size) -> Result<Bytes> {
    if (!planned && file != path) {
      planned = true;
      if (Result<void> done = search.plan_search(path, options); !done) return std::unexpected(done.error());
    }
    return search.read(file, offset, size);
  };
  return walk_grep(ctx, path, options, style, source, sink);
}

// A walk of ours over a local directory costs what the backend's own does, and what is in memory need not be read.
Result<void> CachedFileSystem::grep_past_cache(const Context& ctx, PathView path, const GrepOptions& options,
                                               const GrepSink& sink) {
  const bool spares_reads =
      cached_walks_ && traits().ripgrep_semantics && domain_->answers_at_once() && !ctx.bypass_cache;
  if (!spares_reads || !enabled()) return backend_->grep(ctx, path, options, sink);
  GrepSource source;
  Walk search(*this, ctx);
  source.directories = search.source();
  source.stat = [&](PathView file) { return stat(ctx, file); };
  source.read = [&](PathView file, uint64_t offset, uint64_t size) -> Result<Bytes> {
    std::optional<Bytes> payload;
    if (serves(file)) payload = try_payload(Target(*this, file));
    if (!payload) {
      counters_.add(CacheCounter::bypass);
      return backend_->read(ctx, file, offset, size);
    }
    count_hit(file, *payload, false);
    return std::move(*payload).slice(offset, size == 0 ? SIZE_MAX : size);
  };
  return walk_grep(ctx, path, options, GrepStyle::local(), source, sink);
}

Result<Bytes> CachedFileSystem::read_for_grep(const Context& ctx, PathView path, uint64_t offset, uint64_t size) {
  FileInfo info;
  // The listing that led here is cached, as a rule, and tells the size.
  const bool whole = offset == 0 && stat_from_cache(ctx, path, info) == Known::present && info.kind == FileKind::file &&
                     info.size <= policy_.config().max_file_size_bytes;
  if (!whole) return read(ctx, path, offset, size);
  const Target target(*this, path);
  if (std::optional<Bytes> payload = find_payload(ctx, target)) {
    count_hit(path, *payload, false);
    return std::move(*payload).slice(0, size);
  }
  count_miss(path, false);
  Result<FileContent> content = read_through(ctx, target);
  if (!content) return std::unexpected(std::move(content.error()));
  return std::move(content->data).slice(0, size);
}

}  // namespace ragfs
