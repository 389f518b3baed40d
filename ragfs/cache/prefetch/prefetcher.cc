#include "ragfs/cache/prefetch/prefetcher.h"

#include <algorithm>
#include <deque>
#include <iterator>
#include <utility>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/cache/format/listing_codec.h"

namespace ragfs {
namespace {

constexpr std::string_view kAbstract = ".abstract.md";
constexpr std::string_view kOverview = ".overview.md";
constexpr int64_t kUnreadForMs = 600'000;  // a prefetch that stays unread for this long counts as waste
constexpr uint64_t kMinHotReads = 2;       // the number of reads that makes a key worth prefetching
constexpr int64_t kSweepEveryMs = 60'000;
constexpr int64_t kMaxRevalidationWaitMs = 1'000;
// The listings of up to this many directories are prefetched on each side of the directory whose files are being read.
constexpr size_t kListingsAhead = 2;

std::optional<Path> child_path(PathView directory, std::string_view name) {
  Result<Path> path = Path::join(directory, name);
  return path ? std::optional(*std::move(path)) : std::nullopt;
}

bool is_plain_directory(const FileInfo& entry) { return entry.kind == FileKind::directory && entry.is_cacheable(); }
bool is_readable_file(const FileInfo& entry) { return entry.kind == FileKind::file && entry.is_cacheable(); }

// The position of `name` as a whole word in `text`, or npos.
size_t find_name(std::string_view text, std::string_view name) {
  const auto is_part = [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' || c == '-';
  };
  for (size_t at = text.find(name); at != std::string_view::npos; at = text.find(name, at + 1)) {
    const size_t end = at + name.size();
    if ((at == 0 || !is_part(text[at - 1])) && (end == text.size() || !is_part(text[end]))) return at;
  }
  return std::string_view::npos;
}

}  // namespace

Prefetcher::Prefetcher(MountCacheState& mount, const CacheClock& clock, CacheTiers& tiers, CacheReader& reader,
                       FillCoordinator& fills, ReplyChecker& replies, PathHints& hints, PrefetchExecutor& executor)
    : mount_(mount),
      clock_(clock),
      tiers_(tiers),
      reader_(reader),
      fills_(fills),
      replies_(replies),
      hints_(hints),
      executor_(executor),
      predicts_(predicts(mount, executor.config())),
      predicts_all_(predicts_ && !executor.config().defaults_only),
      predicts_siblings_(predicts_ && mount.backend().traits().costs.at_least(CallCost::high_latency)),
      cooldown_(executor.config().cooldown_ms) {}

// All mounts share the executor, which identifies the tasks of a mount by the address of that mount's counters.
Prefetcher::~Prefetcher() {
  (void)stop(Deadline::never());
  executor_.remove_owner(mount_.counters());
}

bool Prefetcher::stop(Deadline deadline) {
  stop_.request();
  return executor_.stop(mount_.counters(), deadline);
}

bool Prefetcher::can_fill() const {
  const BreakerState state = tiers_.provider().state();
  const BackendCacheState& backend = *mount_.identity();
  const bool has_log = !backend.shared.load(std::memory_order_relaxed) && backend.coordinator->view().now().epoch != 0;
  return has_log && !backend.coordinator->is_in_upgrade_period() && state != BreakerState::open;
}

bool Prefetcher::may_read(PathView path, ObjectKind kind) const {
  // If each read asks the backend, a prefetch would save no round trip, and would only double the requests.
  if (kind == ObjectKind::file && mount_.checks_content(path) && mount_.content_age_ns() == 0) return false;
  const CacheOp op = kind == ObjectKind::listing ? CacheOp::list : CacheOp::read;
  return mount_.serves(path, kind) && mount_.policy().cache_policy(path, op, Context()).may_prefetch;
}

bool Prefetcher::try_trigger(Trigger trigger, PathView path) {
  if (!predicts_ || throttled() || !can_fill()) return false;
  // The kind of access (`trigger`) is the seed of the hash, so that each kind has its own cooldown: the period in which
  // it starts no further prefetch for the same path.
  if (!cooldown_.try_admit(hash64(path.text(), static_cast<uint64_t>(trigger) << 8), now_ms())) {
    count(CacheCounter::prefetch_cooldown);
    return false;
  }
  count(CacheCounter::prefetch_triggered);
  return true;
}

void Prefetcher::submit(PrefetchPriority priority, std::function<void()> task) {
  executor_.submit(mount_.counters(), priority, [this, task = std::move(task)] {
    const InterruptScope scope(stop_);  // a stalled backend must not delay the shutdown
    // As a job, the task needs no check of an abstract, so it loads abstracts and may share a reader's running request.
    ClientRequest job(ClientRequest::Kind::job);
    const RequestScope job_scope(job);
    task();
  });
}

// --- Triggers ---

void Prefetcher::count_use(PathView path, UnreadPrefetches::Note note, bool may_trigger) {
  count(CacheCounter::prefetch_hit);
  yield_.record_use(note.reason);
  if (note.marked && may_trigger) continue_sequence(path);
  if (may_trigger && note.reason == static_cast<uint8_t>(Reason::sibling)) {
    detect_siblings(path, /*was_prefetched=*/true);
  }
}

void Prefetcher::on_miss(PathView path, bool may_trigger) {
  // If this file was prefetched, the miss shows that it was changed or evicted before its first read. Count that
  // prefetch as wasted.
  count_waste(path, ObjectKind::file);
  // The heuristic that prefetches `.abstract.md` files predicts that they will be read, so count this read as a success
  // of the heuristic. Counting only hits would be too strict: a read that has to wait for a running prefetch of its
  // file is a miss too.
  if (may_trigger && path.name() == kAbstract) yield_.record_use(static_cast<size_t>(Reason::abstract));
  if (may_trigger && predicts_siblings_) detect_siblings(path, /*was_prefetched=*/false);
  if (!may_trigger || !predicts_all_ || throttled()) return;
  detect_sequence(path);
  enter_scope(path);
}

void Prefetcher::on_listing_hit(PathView path) {
  if (const auto note = unread_.take(id_of(path, ObjectKind::listing))) count_use(path, *note, /*may_trigger=*/false);
}

void Prefetcher::on_listing(PathView path, const SharedListing& listing, const ReadDirOptions& options) {
  if (!predicts_ || throttled()) return;
  if (predicts_siblings_) {
    siblings_.on_listing(id_of(path, ObjectKind::listing));
    detect_sibling_listings(path, *listing);
  }
  if (predicts_all_) enter_scope(path);
  if (!options.prefetch_abstracts) return;
  if (std::ranges::none_of(*listing, is_plain_directory) || !may_read(path, ObjectKind::listing)) return;
  if (!try_trigger(Trigger::listing, path)) return;
  const auto listed = std::make_shared<const Listed>(Path(path), listing);
  submit(PrefetchPriority::high,
         [this, listed] { read_items(items_below(*listed, /*urgent=*/true), PrefetchPriority::high); });
  if (!predicts_all_) return;
  submit(PrefetchPriority::low,
         [this, listed] { read_items(items_below(*listed, /*urgent=*/false), PrefetchPriority::low); });
}

size_t Prefetcher::begin_tree(PathView root) {
  if (!may_read(root, ObjectKind::listing) || !try_trigger(Trigger::tree, root)) return 0;
  return executor_.config().max_objects * kCandidatesPerObject;
}

void Prefetcher::on_tree(std::vector<Path> directories) {
  if (directories.empty()) return;
  submit(PrefetchPriority::high, [this, directories = std::move(directories)] {
    if (!is_worthwhile(Reason::abstract)) return;
    std::vector<Item> items;
    for (const Path& directory : directories) {
      if (auto path = child_path(directory, kAbstract)) {
        items.push_back({*std::move(path), ObjectKind::file, Reason::abstract});
      }
    }
    read_items(items, PrefetchPriority::high);
  });
}

void Prefetcher::on_overview(PathView path, const Bytes& payload) {
  if (!predicts_all_ || throttled()) return;
  const PathView directory = path.parent();
  if (!may_read(directory, ObjectKind::listing) || !try_trigger(Trigger::overview, directory)) return;
  submit(PrefetchPriority::normal, [this, at = Path(directory), text = payload] { read_below_overview(at, text); });
}

void Prefetcher::detect_sequence(PathView path) {
  if (path.is_root() || path.name().starts_with('.')) return;
  const PathView directory = path.parent();
  std::string before = sequences_.record(id_of(directory, ObjectKind::listing), path.name());
  if (before.empty() || !may_read(path, ObjectKind::file) || !try_trigger(Trigger::sequence, path)) return;
  submit(PrefetchPriority::high, [this, at = Path(directory), before = std::move(before),
                                  name = std::string(path.name())] { read_sequence(at, before, name); });
}

void Prefetcher::detect_siblings(PathView path, bool was_prefetched) {
  if (path.is_root() || path.name().starts_with('.')) return;
  const PathView directory = path.parent();
  const auto stride = static_cast<uint32_t>(executor_.config().max_objects / 2);
  const bool is_due = siblings_.on_read(id_of(directory, ObjectKind::listing), id_of(path, ObjectKind::file),
                                        was_prefetched, stride, now_ms());
  if (!is_due || !may_read(path, ObjectKind::file) || !try_trigger(Trigger::sibling, path)) return;
  submit(PrefetchPriority::high, [this, at = Path(path)] { read_around(at, ObjectKind::file, Reason::sibling); });
  if (directory.is_root() || !siblings_.was_listed(id_of(directory.parent(), ObjectKind::listing))) return;
  submit(PrefetchPriority::normal, [this, at = Path(directory)] {
    read_first_file_after(at);
    read_around(at, ObjectKind::listing, Reason::listing);
  });
}

// The subdirectories of a directory are counted apart from its files, under the complement of its ID.
void Prefetcher::detect_sibling_listings(PathView path, const std::vector<FileInfo>& entries) {
  const uint64_t id = id_of(path, ObjectKind::listing);
  if (!entries.empty() && entries.front().is_dir()) siblings_.on_listing(~id);  // directories are sorted first
  if (path.is_root()) return;
  const auto stride = static_cast<uint32_t>(executor_.config().max_objects / 2);
  const uint64_t parent = ~id_of(path.parent(), ObjectKind::listing);
  if (!siblings_.on_read(parent, id, /*was_prefetched=*/false, stride, now_ms())) return;
  if (!try_trigger(Trigger::sibling, path)) return;
  submit(PrefetchPriority::normal, [this, at = Path(path)] { read_around(at, ObjectKind::listing, Reason::sequence); });
}

void Prefetcher::continue_sequence(PathView path) {
  if (!may_read(path, ObjectKind::file) || !try_trigger(Trigger::sequence, path)) return;
  submit(PrefetchPriority::high,
         [this, at = Path(path.parent()), name = std::string(path.name())] { read_sequence(at, "", name); });
}

// This method may run on every miss, so the cheap tests come first.
void Prefetcher::enter_scope(PathView path) {
  if (!mount_.tracks_hot_keys() || !may_read(path, ObjectKind::file) || !can_fill()) return;
  const CachePath target = mount_.cache_path(path);
  const std::string_view scope = target.path.text().substr(0, scope_length(target.path));
  if (!cooldown_.try_admit(hash64(scope, static_cast<uint64_t>(Trigger::scope) << 8), now_ms())) return;
  submit(PrefetchPriority::normal, [this, at = Path(PathView::from_normal(scope))] { read_hot(at); });
}

std::vector<Prefetcher::Item> Prefetcher::items_of(const std::vector<HotKey>& keys, Reason reason) const {
  std::vector<Item> items;
  for (const HotKey& key : keys) items.push_back({Path(PathView::from_normal(key.path)), key.kind, reason});
  return items;
}

void Prefetcher::warm(const std::vector<HotKey>& keys) {
  std::vector<Item> all = items_of(keys, Reason::warm);
  const size_t batch_size = executor_.config().max_objects;
  for (size_t from = 0; from < all.size(); from += batch_size) {
    const size_t to = std::min(all.size(), from + batch_size);
    std::vector<Item> batch(std::make_move_iterator(all.begin() + static_cast<ptrdiff_t>(from)),
                            std::make_move_iterator(all.begin() + static_cast<ptrdiff_t>(to)));
    submit(PrefetchPriority::warm, [this, items = std::move(batch)] { read_items(items, PrefetchPriority::warm); });
  }
}

// --- Tasks ---

bool Prefetcher::is_worthwhile(Reason reason) {
  if (yield_.should_prefetch(static_cast<size_t>(reason))) return true;
  count(CacheCounter::prefetch_low_yield);
  return false;
}

SharedListing Prefetcher::cached_listing(const CachePath& target) {
  const LookupKey key{&target, ObjectKind::listing};
  const auto found = reader_.lookup_many({&key, 1}, Deadline::never(), NearCopy::prefetch);
  if (!found.front().hit) return nullptr;
  const auto view = ListingView::parse(found.front().hit->envelope.payload);
  return view ? std::make_shared<const std::vector<FileInfo>>(view->entries()) : nullptr;
}

SharedListing Prefetcher::listing_of(const Path& directory, Reason reason) {
  if (!may_read(directory, ObjectKind::listing)) return nullptr;
  const CachePath target = mount_.cache_path(directory);
  if (SharedListing listing = cached_listing(target)) return listing;
  if (!executor_.may_continue(mount_.counters())) return nullptr;
  if (!read_item({directory, ObjectKind::listing, reason}, target)) return nullptr;
  return cached_listing(target);
}

std::vector<Prefetcher::Item> Prefetcher::items_below(const Listed& listed, bool urgent) {
  const bool abstracts = urgent && is_worthwhile(Reason::abstract);
  const bool overviews = !urgent && is_worthwhile(Reason::overview);
  const bool listings = !urgent && is_worthwhile(Reason::listing);
  std::vector<Item> items;
  if (!abstracts && !overviews && !listings) return items;
  const size_t limit = executor_.config().max_objects * kCandidatesPerObject;
  for (const FileInfo& entry : *listed.entries) {
    if (items.size() + 2 > limit) break;
    const std::optional<Path> child =
        is_plain_directory(entry) ? child_path(listed.directory, entry.name) : std::optional<Path>();
    if (!child) continue;
    const auto add = [&](std::string_view name, Reason reason) {
      if (auto path = child_path(*child, name)) items.push_back({*std::move(path), ObjectKind::file, reason});
    };
    if (abstracts) add(kAbstract, Reason::abstract);
    if (overviews) add(kOverview, Reason::overview);
    if (listings) items.push_back({*child, ObjectKind::listing, Reason::listing});
  }
  return items;
}

void Prefetcher::read_hot(const Path& scope) {
  std::vector<HotKey> hot = mount_.identity()->hot.of_scope(scope, executor_.config().max_objects);
  std::erase_if(hot, [](const HotKey& key) { return key.reads < kMinHotReads; });
  if (hot.empty() || !is_worthwhile(Reason::hot)) return;
  count(CacheCounter::prefetch_triggered);
  read_items(items_of(hot, Reason::hot), PrefetchPriority::normal);
}

void Prefetcher::read_sequence(const Path& directory, const std::string& before, const std::string& name) {
  if (!is_worthwhile(Reason::sequence)) return;
  const SharedListing listing = listing_of(directory, Reason::sequence);
  if (listing == nullptr) return;
  std::vector<const FileInfo*> files;
  for (const FileInfo& entry : *listing) {
    if (is_readable_file(entry) && !entry.name.starts_with('.')) files.push_back(&entry);
  }
  const auto at = std::ranges::find_if(files, [&](const FileInfo* file) { return file->name == name; });
  if (at == files.end()) return;
  if (!before.empty() && (at == files.begin() || (*std::prev(at))->name != before)) return;
  std::vector<Item> items;
  for (auto next = std::next(at); next != files.end() && items.size() < executor_.config().max_objects; ++next) {
    if ((*next)->size > mount_.policy().config().max_file_size_bytes) continue;
    if (auto path = child_path(directory, (*next)->name)) {
      items.push_back({*std::move(path), ObjectKind::file, Reason::sequence});
    }
  }
  // Mark the middle file. Reading it starts the next prefetch, before the reader has reached the last of these files.
  if (!items.empty()) items[items.size() / 2].marked = true;
  read_items(items, PrefetchPriority::high);
}

// Prefetches the neighbors on both sides of `path`, because some programs, such as ripgrep, read a directory backward.
// The side that the program has already read is cached, so it causes no backend reads.
void Prefetcher::read_around(PathView path, ObjectKind kind, Reason reason) {
  if (!is_worthwhile(reason)) return;
  const SharedListing listing = listing_of(Path(path.parent()), reason);
  if (listing == nullptr) return;
  const auto at = static_cast<size_t>(std::ranges::find(*listing, path.name(), &FileInfo::name) - listing->begin());
  const bool wants_files = kind == ObjectKind::file;
  std::vector<Item> items;
  const auto add = [&](const FileInfo& entry) {
    const bool is_small_file = is_readable_file(entry) && entry.size <= mount_.policy().config().max_file_size_bytes;
    if (entry.name.starts_with('.') || !(wants_files ? is_small_file : is_plain_directory(entry))) return;
    if (auto sibling = child_path(path.parent(), entry.name)) items.push_back({*std::move(sibling), kind, reason});
  };
  const size_t reach = reason == Reason::listing ? kListingsAhead : executor_.config().max_objects;
  for (size_t distance = 1; distance <= reach && at < listing->size(); ++distance) {
    if (at + distance < listing->size()) add((*listing)[at + distance]);
    if (distance <= at) add((*listing)[at - distance]);
  }
  read_items(items, wants_files ? PrefetchPriority::high : PrefetchPriority::normal);
}

// The first read of that file then prefetches its siblings, while the program is still busy with it. Only a directory
// that the program has already listed is likely to be its next.
void Prefetcher::read_first_file_after(PathView directory) {
  const SharedListing above = cached_listing(mount_.cache_path(directory.parent()));
  if (above == nullptr) return;
  auto next = std::ranges::find(*above, directory.name(), &FileInfo::name);
  if (next == above->end() || ++next == above->end() || !is_plain_directory(*next)) return;
  const std::optional<Path> dir = child_path(directory.parent(), next->name);
  if (!dir || !siblings_.was_listed(id_of(*dir, ObjectKind::listing))) return;
  const SharedListing listing = cached_listing(mount_.cache_path(*dir));
  if (listing == nullptr) return;
  const auto first = std::ranges::find_if(
      *listing, [](const FileInfo& entry) { return is_readable_file(entry) && !entry.name.starts_with('.'); });
  std::optional<Path> file = first == listing->end() ? std::nullopt : child_path(*dir, first->name);
  if (!file || !is_worthwhile(Reason::sibling)) return;
  read_items({{*std::move(file), ObjectKind::file, Reason::sibling}}, PrefetchPriority::normal);
}

void Prefetcher::read_below_overview(const Path& directory, const Bytes& overview) {
  if (!is_worthwhile(Reason::named)) return;
  const SharedListing listing = listing_of(directory, Reason::named);
  if (listing == nullptr) return;
  // Prefetch only the files and subdirectories that the text of `.overview.md` mentions, in the order in which it
  // mentions them. For a subdirectory, prefetch its own `.overview.md`.
  std::vector<std::pair<size_t, Item>> named;
  for (const FileInfo& entry : *listing) {
    const bool is_file = is_readable_file(entry) && entry.size <= mount_.policy().config().max_file_size_bytes;
    if (entry.name.starts_with('.') || (!is_file && entry.kind != FileKind::directory)) continue;
    const size_t at = find_name(overview.view(), entry.name);
    std::optional<Path> path = at == std::string_view::npos ? std::nullopt : child_path(directory, entry.name);
    if (path && !is_file) path = child_path(*path, kOverview);
    if (path) named.emplace_back(at, Item{*std::move(path), ObjectKind::file, Reason::named});
  }
  std::ranges::stable_sort(named, {}, &std::pair<size_t, Item>::first);
  std::vector<Item> items;
  for (auto& [at, item] : named) items.push_back(std::move(item));
  read_items(items, PrefetchPriority::normal);
}

bool Prefetcher::is_futile(const Item& item) {
  const PathView path = item.path;
  if (path.is_root()) return false;
  const CachePath parent = mount_.cache_path(path.parent());
  const std::optional<CacheHit> listing =
      item.kind == ObjectKind::file ? reader_.try_lookup(parent, ObjectKind::listing) : std::nullopt;
  const std::optional<ListingView> view = listing ? ListingView::parse(listing->envelope.payload) : std::nullopt;
  if (!view) return hints_.get(hint_key(path, item.kind)) != 0;
  const std::optional<FileInfo> entry = view->find(path.name());
  return !entry || entry->is_dir() || entry->size > mount_.policy().config().max_file_size_bytes;
}

bool Prefetcher::is_ready(const CachePath& target, ObjectKind kind) {
  const std::optional<CacheHit> entry = reader_.peek(target, kind, Reach::memory, Deadline::never());
  return entry && is_servable(entry->validity);
}

// The files and listings that a prefetch task must look up in the cache. All three members have one element for each of
// them.
struct Prefetcher::Candidates {
  std::vector<const Item*> items;
  std::deque<CachePath> targets;  // a deque, because `keys` points into it
  std::vector<LookupKey> keys;
};

void Prefetcher::select_candidates(const std::vector<Item>& items, Candidates& candidates) {
  const size_t limit = executor_.config().max_objects * kCandidatesPerObject;
  for (const Item& item : items) {
    if (candidates.items.size() >= limit) break;
    if (!may_read(item.path, item.kind)) continue;
    const CachePath& target = candidates.targets.emplace_back(mount_.cache_path(item.path));
    if (is_ready(target, item.kind) || is_futile(item)) {
      candidates.targets.pop_back();
      continue;
    }
    candidates.items.push_back(&item);
    candidates.keys.push_back({&target, item.kind});
  }
}

std::vector<Prefetcher::Item> Prefetcher::select_missing(const Candidates& candidates,
                                                         const std::vector<LookupResult>& found, Deadline deadline) {
  const size_t limit = executor_.config().max_objects;
  std::vector<Item> missing;
  for (size_t i = 0; i < candidates.items.size(); ++i) {
    const Item& item = *candidates.items[i];
    if (found[i].hit) {
      // The lookup may have copied the entry from a remote provider to the near cache in this process's memory. Count
      // that as a prefetch, because it saves a later reader the round trip to the provider.
      if (found[i].copied_to_near) count_fill(item, found[i].hit->envelope.payload.size());
      continue;
    }
    if (missing.size() >= limit) break;
    if (item.kind == ObjectKind::file && reader_.is_known_absent(candidates.targets[i], deadline)) continue;
    const bool is_old_file = item.kind == ObjectKind::file && found[i].unconfirmed;
    // A valid listing of the directory revalidates its files without a request (ReadPath::listed_version()).
    const bool is_listed = is_old_file && mount_.backend().traits().guarantees.listings_include_versions &&
                           is_ready(mount_.cache_path(item.path.view().parent()), ObjectKind::listing);
    if (is_listed) continue;
    missing.push_back(item);
    if (is_old_file) missing.back().old = found[i].unconfirmed;
  }
  return missing;
}

void Prefetcher::read_items(const std::vector<Item>& items, PrefetchPriority priority) {
  expire_unread();
  if (!can_fill()) return count(CacheCounter::prefetch_dropped);
  Candidates candidates;
  select_candidates(items, candidates);
  if (candidates.items.empty()) return;

  const Context ctx;
  // Give up if this process's view of the log cannot be brought up to date, because the new entries would have no valid
  // stamp.
  if (!candidates.targets.front().make_current(ctx.deadline)) return;
  const NearCopy near_copy = priority == PrefetchPriority::warm ? NearCopy::yes : NearCopy::prefetch;
  const std::vector<LookupResult> found = reader_.lookup_many(candidates.keys, ctx.deadline, near_copy);
  RAGFS_PAUSE_POINT("prefetch.looked_up");

  const auto reads = std::make_shared<Reads>();
  reads->items = select_missing(candidates, found, ctx.deadline);
  const size_t threads =
      mount_.backend().traits().costs.at_least(CallCost::round_trip) ? executor_.config().concurrency : 1;
  for (size_t i = 1; i < std::min(threads, reads->items.size()); ++i) {
    submit(priority, [this, reads] { read_remaining(*reads); });
  }
  read_remaining(*reads);
}

void Prefetcher::read_remaining(Reads& reads) {
  for (size_t i = reads.next++; i < reads.items.size(); i = reads.next++) {
    if (!executor_.may_continue(mount_.counters())) return;
    const Item& item = reads.items[i];
    const CachePath target = mount_.cache_path(item.path);
    // Test again whether the entry is still needed, because a reader may have cached it since the lookup.
    if (!may_read(item.path, item.kind) || is_ready(target, item.kind)) continue;
    if (item.old) {
      revalidate_item(item, target);
    } else {
      (void)read_item(item, target);
    }
  }
}

void Prefetcher::revalidate_item(const Item& item, const CachePath& target) {
  auto running = revalidations_.enter(revalidation_key(item.path), Stamp(), clock_.now_ns(), INT64_MAX,
                                      [](Stamp /*stamp*/) { return true; });
  if (!running.lead) return;
  const Result<Revalidation> checked = replies_.revalidate(Context(), target, *item.old);
  if (!checked) {
    count(CacheCounter::prefetch_failed);
  } else if (*checked == Revalidation::renewed) {
    count_fill(item, item.old->envelope.payload.size());
  } else if (*checked == Revalidation::rejected && item.old->has_content()) {
    // Use a new CachePath, so that the fill's stamp includes the mark that the revalidation has appended.
    (void)read_item(item, mount_.cache_path(item.path));
  }
  running.lead->publish(true);
}

bool Prefetcher::await_revalidation(PathView path, Deadline deadline) {
  const Deadline until = Deadline::earlier(deadline, Deadline::in_ms(kMaxRevalidationWaitMs));
  return revalidations_.await_present_flight(revalidation_key(path), until) != nullptr;
}

bool Prefetcher::read_item(const Item& item, const CachePath& target) {
  RAGFS_PAUSE_POINT("prefetch.before_read");
  // The items of warm() restore entries that were in use, and are not guesses. They are therefore stored as ordinary
  // entries, and not as speculative ones, which are evicted first.
  const FillKind fill_kind = item.reason == Reason::warm ? FillKind::ordinary : FillKind::speculative;
  const Result<Prefetched> loaded = fills_.prefetch(Context(), mount_, target, item.kind, fill_kind);
  if (!loaded) {
    const ErrorCode code = loaded.error().code;
    if (code != ErrorCode::not_found) count(CacheCounter::prefetch_failed);
    if (is_absence(code) || code == ErrorCode::is_a_directory || code == ErrorCode::permission_denied) {
      hints_.set(hint_key(item.path, item.kind), 1);
      yield_.record_prefetch(static_cast<size_t>(item.reason));
    }
    return false;
  }
  if (!loaded->filled) return true;  // another caller is already reading this entry
  executor_.spend(loaded->bytes);    // counts toward the limit of prefetched bytes per second
  count_fill(item, loaded->bytes);
  return true;
}

void Prefetcher::count_fill(const Item& item, uint64_t bytes) {
  const uint64_t limit = item.kind == ObjectKind::file ? mount_.policy().config().max_file_size_bytes
                                                       : mount_.policy().config().max_listing_bytes;
  if (bytes > limit) return hints_.set(hint_key(item.path, item.kind), 1);  // too large to be cached
  count(CacheCounter::prefetch_filled);
  yield_.record_prefetch(static_cast<size_t>(item.reason));
  const UnreadPrefetches::Note note{static_cast<uint8_t>(item.reason), item.marked};
  const size_t wasted = unread_.add(id_of(item.path, item.kind), note, now_ms());
  if (wasted > 0) count(CacheCounter::prefetch_waste, wasted);
}

void Prefetcher::expire_unread() {
  const int64_t now = now_ms();
  int64_t swept = swept_ms_.load(std::memory_order_relaxed);
  if (now - swept < kSweepEveryMs || !swept_ms_.compare_exchange_strong(swept, now)) return;
  const size_t wasted = unread_.remove_older_than(now - kUnreadForMs);
  if (wasted > 0) count(CacheCounter::prefetch_waste, wasted);
}

}  // namespace ragfs
