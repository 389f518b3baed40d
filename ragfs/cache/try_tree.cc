// A tree out of this process's memory: no listing is unpacked, and nothing waits.
//
// First every listing is looked up, by the rules of any hit; then they are shown. What is looked up stays as it is: its
// bytes are pinned. One that is not there, or may not be served unasked, leaves the whole tree to tree().
#include <utility>
#include <vector>

#include "ragfs/cache/cached_file_system.h"
#include "ragfs/cache/cached_target.h"
#include "ragfs/cache/format/listing_codec.h"
#include "ragfs/cache/prefetch/read_ahead.h"
#include "ragfs/fs/names.h"

namespace ragfs {

class CachedFileSystem::ListingsAtOnce {
 public:
  ListingsAtOnce(CachedFileSystem& fs, const TreeOptions& options) : fs_(fs), options_(options) {}

  // Looks all listings up; false when one is missing.
  bool find(PathView root) {
    std::vector<Level> levels;
    if (!enter(levels, Path(root))) return false;
    while (!levels.empty()) {
      Level& level = levels.back();
      const Listing& listing = found_[level.listing];
      // Directories come first.
      const PackedEntry entry =
          level.next < listing.view.size() ? listing.view.packed_entry(level.next) : PackedEntry();
      if (entry.kind != FileKind::directory) {
        levels.pop_back();
        continue;
      }
      ++level.next;
      if (!is_entered(entry, levels.size())) continue;
      Result<Path> below = Path::join(listing.dir, entry.name);
      if (!below || !enter(levels, *std::move(below))) return false;
    }
    return true;
  }

  // In the same order, so that the next listing is that of the next directory.
  void show(const TreeSink& sink) const {
    uint64_t left = options_.node_limit.value_or(UINT64_MAX);
    size_t entered = 1;
    for (std::vector<Level> levels = {Level()}; !levels.empty();) {
      Level& level = levels.back();
      const Listing& listing = found_[level.listing];
      if (level.next == listing.view.size()) {
        levels.pop_back();
        continue;
      }
      const PackedEntry entry = listing.view.packed_entry(level.next++);
      const bool is_dir = entry.kind == FileKind::directory;
      if (is_internal_name(entry.name) || (!is_dir && !options_.show_hidden && is_hidden_name(entry.name))) continue;
      const TreeNode node{listing.dir.text(), entry.name, entry.size, entry.mode, entry.mtime_ns, entry.kind};
      if (!sink(node) || --left == 0) return;
      if (is_entered(entry, levels.size())) levels.push_back({entered++, 0});
    }
  }

  void count() const {
    fs_.counters_.add(CacheCounter::directory_hit, found_.size());
    for (const Listing& listing : found_) {
      fs_.note_hot(listing.dir, ObjectKind::listing);
      if (fs_.ahead_) fs_.ahead_->seen_listing_hit(listing.dir);
    }
  }

 private:
  static constexpr size_t kMax = 4096;  // who asks may hold a lock

  struct Listing {
    Path dir;
    Bytes object;  // keeps `view` alive
    ListingView view;
  };
  // A directory on the way from the root to where the walk stands.
  struct Level {
    size_t listing = 0;
    size_t next = 0;
  };

  bool is_entered(const PackedEntry& entry, uint64_t depth) const {
    return entry.kind == FileKind::directory && !is_internal_name(entry.name) &&
           (!options_.level_limit || depth < *options_.level_limit);
  }

  bool enter(std::vector<Level>& levels, Path dir) {
    if (found_.size() == kMax || !fs_.serves(dir)) return false;
    std::optional<CacheHit> hit = fs_.domain_->try_lookup(Target(fs_, dir).at, ObjectKind::listing);
    if (!hit || !fs_.serves_unasked(hit->envelope.info.filled_at_ns)) return false;
    const std::optional<ListingView> view = ListingView::parse(hit->envelope.payload, false);
    if (!view) return false;
    levels.push_back({found_.size(), 0});
    found_.push_back({std::move(dir), std::move(hit->object), *view});
    return true;
  }

  CachedFileSystem& fs_;
  const TreeOptions& options_;
  std::vector<Listing> found_;  // in the order of the tree
};

bool CachedFileSystem::try_tree(const Context& ctx, PathView path, const TreeOptions& options,
                                    const TreeSink& sink) {
  const bool is_empty = options.node_limit == uint64_t{0} || options.level_limit == uint64_t{0};
  if (!cached_walks_ || ctx.bypass_cache || is_empty) return false;
  ListingsAtOnce listings(*this, options);
  if (!listings.find(path)) return false;
  listings.count();
  listings.show(sink);
  return true;
}

}  // namespace ragfs
