#include "ragfs/fs/tree_compare.h"

#include <algorithm>
#include <memory>
#include <new>
#include <string>
#include <utility>
#include <vector>

#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/file_reader.h"
#include "ragfs/fs/listing_stream.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/walk.h"

namespace ragfs {
namespace {

constexpr uint64_t kCompareChunkBytes = 4 << 20;

// A version that is derived from a time can be reused until the storage's clock has ticked (the "racy git" problem).
// That clock may be another machine's, so the margin is the largest skew that S3 accepts.
bool is_settled(int64_t mtime_ns) {
  constexpr int64_t kMaxClockSkewNs = 900'000'000'000;
  return mtime_ns < Clock::system().wall_ns() - kMaxClockSkewNs;
}

// Returns a source with the same contents, which calls `on_digest` once they have been read from start to end.
DataSource with_digest(const DataSource& source, const std::function<void(uint64_t)>& on_digest) {
  struct State {
    XXH3_state_t hash;
    uint64_t offset;
  };
  const auto state = std::make_shared<State>();
  XXH3_64bits_reset(&state->hash);
  if (source.size == 0) on_digest(hash64(""));
  return {source.size, [=](uint64_t offset, uint64_t size) {
            Result<Bytes> chunk = source.read(offset, size);
            if (!chunk || offset != state->offset) return chunk;
            XXH3_64bits_update(&state->hash, chunk->data(), chunk->size());
            state->offset += chunk->size();
            if (state->offset == source.size) on_digest(XXH3_64bits_digest(&state->hash));
            return chunk;
          }};
}

Result<Bytes> chunk_at(const DataSource& source, uint64_t offset) {
  return source.read(offset, std::min(kCompareChunkBytes, source.size - offset));
}

Result<uint64_t> content_digest(const DataSource& content) {
  uint64_t result = 0;
  const DataSource source = with_digest(content, [&](uint64_t digest) { result = digest; });
  for (uint64_t offset = 0; offset < source.size; offset += kCompareChunkBytes) {
    RAGFS_RETURN_IF_ERROR(chunk_at(source, offset));
  }
  return result;
}

// Damage in the header of an encrypted file looks like a wrong key.
bool may_be_undecryptable(const Error& error) {
  return error.code == ErrorCode::invalid_data || (error.code == ErrorCode::permission_denied && error.sys_errno == 0);
}

// Walks the source, and keeps the target's listing of each directory on the path to the current entry. Files that must
// be read wait in a batch, and so do the findings after them, which keeps the order of the reports.
class TreeComparison final : private WalkSource {
 public:
  TreeComparison(const Context& context, const ComparedTree& source, const ComparedTree& target,
                 const CompareOptions& options, const CompareVisitor& visit)
      : WalkSource(source.fs(), context),
        source_(source),
        target_(target),
        options_(options),
        visit_(visit),
        source_stream_(source.fs(), context),
        target_stream_(target.fs(), context) {}

  Result<void> run(PathView root) {
    const WalkRules rules{.enter = [this](const WalkItem& item) { return !is_excluded(item.path); },
                          .on_listing = std::bind_front(&TreeComparison::on_listing, this)};
    const Result<void> walked = walk(*this, root, rules, [this](const WalkItem& item) -> Result<bool> {
      if (outcome_) compare_entry(item);
      return outcome_.has_value();
    });
    if (walked) finish_batch();
    return outcome_ ? walked : outcome_;
  }

 private:
  using Listing = std::vector<FileInfo>;

  struct Finding {
    enum class Kind : uint8_t { compared, unread, skipped, vanished, fatal };

    Path path;
    PathState state = PathState::equal;  // of the kind `compared`
    std::optional<FileInfo> source = {};
    std::optional<FileInfo> target = {};
    std::optional<Error> error = {};
    Kind kind = Kind::compared;
  };

  static Finding fatal(PathView path, const Error& error) {
    return {.path = Path(path), .error = error, .kind = Finding::Kind::fatal};
  }

  // If a storage is down, every further path would wait for its own timeout, so the comparison ends.
  Finding unreadable(PathView path, const Error& error) const {
    const bool may_be_down = error.code == ErrorCode::network || error.code == ErrorCode::timeout;
    if (may_be_down && (ctx().should_stop() || !options_.are_reachable || !options_.are_reachable())) {
      return fatal(path, error);
    }
    return {.path = Path(path), .state = PathState::unreadable, .error = error};
  }

  bool is_excluded(PathView path) const { return options_.exclude && options_.exclude(path); }

  void add(Finding finding) {
    const bool is_unread = finding.kind == Finding::Kind::unread;
    if (!is_unread && batch_.empty()) return report(finding);
    batch_size_.add(is_unread ? finding.source->size : 0, fs().traits(), target_.fs().traits());
    const bool may_end_comparison = finding.error.has_value();
    batch_.push_back(std::move(finding));
    if (batch_size_.is_full() || may_end_comparison) finish_batch();
  }

  void finish_batch() {
    std::vector<Finding> findings = std::exchange(batch_, {});
    batch_size_ = {};
    if (!outcome_) return;
    std::vector<Finding*> unread;
    for (Finding& finding : findings) {
      if (finding.kind == Finding::Kind::unread) unread.push_back(&finding);
    }
    Concurrency concurrency = Concurrency::between(fs().traits(), target_.fs().traits());
    concurrency.running = options_.running;
    std::atomic<bool> is_down{false};  // the steps start in order, so a skipped one is never reported
    run_in_parallel(ctx(), concurrency, unread.size(), [&](size_t i) {
      Finding& finding = *unread[i];
      finding = is_down ? fatal(finding.path, {ErrorCode::network, finding.path.text()}) : read_and_compare(finding);
      if (finding.kind == Finding::Kind::fatal) is_down = true;
    });
    for (const Finding& finding : findings) report(finding);
  }

  void report(const Finding& finding) {
    if (!outcome_ || finding.kind == Finding::Kind::vanished) return;
    if (finding.kind == Finding::Kind::skipped) return options_.on_skipped(finding.path, *finding.source);
    if (finding.kind == Finding::Kind::fatal) {
      outcome_ = std::unexpected(*finding.error);
      return;
    }
    const auto address = [](const auto& optional) { return optional ? &*optional : nullptr; };
    outcome_ =
        visit_({finding.path, finding.state, address(finding.source), address(finding.target), address(finding.error)});
  }

  // One unreadable directory must not end the walk, which skips a directory that is not found.
  Result<Listing> list(PathView dir) override {
    Result<Listing> entries = source_stream_.list(dir);
    if (entries || target_listings_.empty() || is_absence(entries.error().code)) return entries;
    add(unreadable(dir, entries.error()));
    return fail_at(ErrorCode::not_found, dir);
  }

  Result<Listing> list_target(PathView dir) {
    if (!target_has_directory_) return Listing();
    Result<Listing> entries = target_stream_.list(dir);
    if (!entries && is_absence(entries.error().code)) return Listing();
    return entries;
  }

  Result<void> on_listing(PathView dir, const std::vector<FileInfo>& source_entries) {
    Result<Listing> entries = list_target(dir);
    if (!entries) {
      if (target_listings_.empty()) return std::unexpected(entries.error());
      add(unreadable(dir, entries.error()));
      return fail_at(ErrorCode::not_found, dir);
    }
    std::ranges::sort(*entries, {}, &FileInfo::name);
    std::vector<std::string_view> names;
    for (const FileInfo& info : source_entries) {
      if (info.kind != FileKind::other) names.push_back(info.name);
    }
    std::ranges::sort(names);
    for (const FileInfo& info : *entries) {
      if (is_internal_name(info.name) || std::ranges::binary_search(names, std::string_view(info.name))) continue;
      const Result<Path> path = Path::join(dir, info.name);
      if (path && !is_excluded(*path)) add({.path = *path, .state = PathState::extra, .target = info});
    }
    target_listings_.push_back(*std::move(entries));
    return {};
  }

  void compare_entry(const WalkItem& item) {
    target_listings_.resize(item.depth);
    if (item.info->kind == FileKind::other || is_excluded(item.path)) {
      if (options_.on_skipped) add({.path = Path(item.path), .source = *item.info, .kind = Finding::Kind::skipped});
      return;
    }
    const Listing& listing = target_listings_.back();
    const auto found = std::ranges::lower_bound(listing, item.info->name, {}, &FileInfo::name);
    const FileInfo* const copy = found != listing.end() && found->name == item.info->name ? &*found : nullptr;
    target_has_directory_ = copy != nullptr && copy->is_dir();
    if (copy == nullptr) return add({Path(item.path), PathState::missing, *item.info});
    Finding finding{Path(item.path), PathState::equal, *item.info, *copy};
    const std::optional<bool> is_equal = try_compare(item.path, *item.info, *copy);
    if (!is_equal) finding.kind = Finding::Kind::unread;
    if (is_equal == false) finding.state = PathState::different;
    add(std::move(finding));
  }

  // Returns nullopt if the answer needs a request.
  std::optional<bool> try_compare(PathView path, const FileInfo& original, const FileInfo& copy) const {
    if (original.kind != copy.kind) return false;
    if (original.is_dir()) return true;
    // An encrypted mount lists a wrong size for a file that another program has stored unencrypted.
    if (original.size != copy.size && !fs().traits().encrypted) return false;
    if (options_.read_all || original.version_hash == 0 || copy.version_hash == 0) return std::nullopt;
    const std::optional<uint64_t> source_digest = source_.known_digest(ctx(), path, original);
    const std::optional<uint64_t> target_digest = target_.known_digest(ctx(), path, copy);
    if (!source_digest || !target_digest) return std::nullopt;
    return source_digest == target_digest;
  }

  // The remaining methods run on several threads.
  Finding read_and_compare(const Finding& file) const try {
    if (ctx().should_stop()) return unreadable(file.path, fail_at(ErrorCode::timeout, file.path).error());
    const Result<bool> is_equal = are_equal(file.path, *file.source, *file.target);
    if (is_equal.has_value() || may_be_undecryptable(is_equal.error())) {
      return {file.path, is_equal.value_or(false) ? PathState::equal : PathState::different, file.source, file.target};
    }
    if (!is_absence(is_equal.error().code)) return unreadable(file.path, is_equal.error());
    // One side has lost the file since it was listed.
    if (fs().exists(ctx(), file.path).value_or(true)) return {file.path, PathState::missing, file.source};
    return {.path = file.path, .kind = Finding::Kind::vanished};
  } catch (const std::bad_alloc&) {
    return unreadable(file.path, {ErrorCode::too_large, file.path.text() + ": not enough memory to compare it"});
  }

  Result<bool> are_equal(PathView path, const FileInfo& original, const FileInfo& copy) const {
    if (options_.read_all) return have_same_bytes(source_.open(ctx(), path), target_.open(ctx(), path));
    const std::optional<uint64_t> source_digest = source_.known_digest(ctx(), path, original);
    const std::optional<uint64_t> target_digest = target_.known_digest(ctx(), path, copy);
    if (source_digest && target_digest) return source_digest == target_digest;
    // Read a side whose digest is unknown. A side with content versions comes last, because they may save the download.
    const bool source_has_etags = fs().traits().guarantees.has_content_versions();
    const bool reads_target = source_has_etags == target_.fs().traits().guarantees.has_content_versions()
                                  ? source_digest.has_value()
                                  : source_has_etags;
    if (reads_target) {
      RAGFS_ASSIGN_OR_RETURN(const DataSource content, target_.open(ctx(), path));
      return source_.has_content(ctx(), path, original, content);
    }
    RAGFS_ASSIGN_OR_RETURN(const DataSource content, source_.open(ctx(), path));
    return target_.has_content(ctx(), path, copy, content);
  }

  const ComparedTree& source_;
  const ComparedTree& target_;
  const CompareOptions& options_;
  const CompareVisitor& visit_;
  ListingStream source_stream_;
  ListingStream target_stream_;
  std::vector<Finding> batch_;
  BatchSize batch_size_;
  std::vector<Listing> target_listings_;  // by depth, each sorted by name
  bool target_has_directory_ = true;      // at the current entry
  Result<void> outcome_;                  // not passed through the walk, which ignores some errors
};

}  // namespace

Result<bool> have_same_bytes(const Result<DataSource>& a, const Result<DataSource>& b) {
  if (!a || !b) return std::unexpected((a ? b : a).error());
  if (a->size != b->size) return false;
  for (uint64_t offset = 0; offset < a->size; offset += kCompareChunkBytes) {
    const Result<Bytes> first = chunk_at(*a, offset);
    RAGFS_ASSIGN_OR_RETURN(const Bytes second, first ? chunk_at(*b, offset) : first);
    if (*first != second) return false;
  }
  return true;
}

// The versions of a tree in memory start again in each process.
ComparedTree::ComparedTree(FileSystem& fs, DigestCache& digests, std::string_view name)
    : fs_(fs), digests_(digests), seed_(hash64(name, fs.traits().process_local ? hash64(fs.traits().identity) : 0)) {}

void ComparedTree::remember_digest(PathView path, const FileMeta& meta, uint64_t digest) const {
  const bool is_time_based = !fs_.traits().guarantees.listings_include_versions && !fs_.traits().process_local;
  if (meta.version.empty() || (is_time_based && !is_settled(meta.mtime_ns))) return;
  digests_.add(hash64(path.text(), seed_), hash64(meta.version), digest);
}

void ComparedTree::remember(PathView path, const FileMeta& meta, const DataSource& content) const {
  if (const Result<uint64_t> digest = content_digest(content)) remember_digest(path, meta, *digest);
}

void ComparedTree::remember_listed(PathView path, const FileInfo& info, std::string_view content) const {
  // The content may be that of a later version. This is harmless unless the listed version returns. An object's does if
  // the same bytes are stored again within the second, which never happens to ciphertext.
  const FileSystemTraits& traits = fs_.traits();
  const bool is_unique = traits.guarantees.versions == VersionKind::unique ||
                         (traits.guarantees.has_content_versions() && traits.encrypted);
  if (info.version_hash == 0 || !(is_unique || is_settled(info.mtime_ns))) return;
  digests_.add(hash64(path.text(), seed_), info.version_hash, hash64(content));
}

Result<WriteResult> ComparedTree::write(const Context& ctx, PathView path, const DataSource& content,
                                        CreationHints hints, WriteFlag flag) const {
  std::optional<uint64_t> digest;
  Result<WriteResult> written =
      fs_.write_from(ctx, path, with_digest(content, [&](uint64_t value) { digest = value; }), flag, {.hints = hints});
  if (written && digest) remember_digest(path, written->meta, *digest);
  return written;
}

Result<DataSource> ComparedTree::open(const Context& ctx, PathView path) const {
  const Result<FileContent> head =
      fs_.read_range(ctx, path, {.size = fs_.traits().costs.reads_whole ? 0 : kCompareChunkBytes});
  RAGFS_RETURN_IF_ERROR(head);
  return open_rest(ctx, path, *head);
}

DataSource ComparedTree::open_rest(const Context& ctx, PathView path, const FileContent& head) const {
  const auto read = [&fs = fs_, &ctx, file = Path(path), head](uint64_t offset, uint64_t size) -> Result<Bytes> {
    if (offset + size <= head.data.size()) return head.data.slice(offset, size);
    FileReader reader(fs, file, offset, size);
    reader.expect(head.meta);
    Result<Bytes> chunk = reader.next(ctx, size);
    if (chunk && chunk->size() != size) return fail(ErrorCode::io, file.text() + ": shorter than its size");
    return chunk;
  };
  return with_digest({head.meta.size, read}, [*this, file = Path(path), meta = head.meta](uint64_t digest) {
    remember_digest(file, meta, digest);
  });
}

std::optional<uint64_t> ComparedTree::known_digest(const Context& ctx, PathView path, const FileInfo& info) const {
  const uint64_t file = hash64(path.text(), seed_);
  if (info.version_hash != 0) return digests_.find(file, info.version_hash);
  const Result<std::string> version = fs_.version(ctx, path);
  return version ? digests_.find(file, hash64(*version)) : std::nullopt;
}

Result<bool> ComparedTree::has_content(const Context& ctx, PathView path, const FileInfo& info,
                                       const DataSource& content) const {
  if (const std::optional<uint64_t> known = known_digest(ctx, path, info)) {
    RAGFS_ASSIGN_OR_RETURN(const uint64_t digest, content_digest(content));
    return digest == *known;
  }
  // Comparing the version saves the download.
  if (fs_.traits().guarantees.has_content_versions() && !fs_.traits().encrypted && content.size <= kCompareChunkBytes) {
    RAGFS_ASSIGN_OR_RETURN(const Bytes data, content.read(0, content.size));
    RAGFS_ASSIGN_OR_RETURN(const std::string version, fs_.version(ctx, path));
    if (fs_.proves_content(version, data.view())) {
      remember_digest(path, {.version = version}, hash64(data.view()));
      return true;
    }
  }
  return have_same_bytes(open(ctx, path), content);
}

Result<void> compare_trees(const Context& ctx, const ComparedTree& source, const ComparedTree& target, PathView root,
                           const CompareOptions& options, const CompareVisitor& visit) {
  return TreeComparison(ctx, source, target, options, visit).run(root);
}

}  // namespace ragfs
