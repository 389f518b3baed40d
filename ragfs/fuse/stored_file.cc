#include "ragfs/fuse/stored_file.h"

#include <fmt/format.h>

#include <algorithm>

#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fuse/errors.h"

namespace ragfs::fuse {
namespace {

bool is_read_whole(const ExportedTree& tree, PathView path, uint64_t size) {
  return size <= kMaxPinnedBytes || tree.traits(path).costs.reads_whole;
}

bool was_replaced(const Result<FileContent>& read) {
  return is_missing(read) || failed_with(read, ErrorCode::is_a_directory) || failed_with(read, ErrorCode::stale_handle);
}

}  // namespace

FileInfo file_info_of(const FileMeta& meta) {
  return {.size = meta.size,
          .mode = meta.mode,
          .mtime_ns = meta.mtime_ns,
          .version_hash = meta.version.empty() ? 0 : hash64(meta.version)};
}

bool is_same_version(const FileInfo& a, const FileInfo& b) {
  if (a.kind != b.kind) return false;
  if (a.version_hash != 0 && b.version_hash != 0) return a.version_hash == b.version_hash;
  return a.size == b.size && a.mtime_ns == b.mtime_ns && a.mode == b.mode;
}

Result<FileContent> read_for_open(ExportedTree& tree, PathView path, uint64_t size, OpenCheck check) {
  if (!is_read_whole(tree, path, size)) {
    const ReadRange range{.size = 1, .following_bytes = check == OpenCheck::readable_to_end ? UINT64_MAX : 0};
    Result<FileContent> start = tree.fs().read_range(call_context(), path, range);
    if (!start || start->meta.size > kMaxPinnedBytes) return start;
  }
  return tree.fs().read_file(call_context(size), path);
}

Result<uint64_t> hash_of(const DataSource& source, uint64_t part_bytes) {
  XXH3_state_t state = {};
  XXH3_64bits_reset(&state);
  for (uint64_t offset = 0; offset < source.size; offset += part_bytes) {
    RAGFS_ASSIGN_OR_RETURN(const Bytes part, source.read(offset, std::min(part_bytes, source.size - offset)));
    XXH3_64bits_update(&state, part.data(), part.size());
  }
  return XXH3_64bits_digest(&state);
}

StoredFile::StoredFile(ExportedTree& tree, const std::optional<FileInfo>& info) : tree_(tree) {
  if (info) adopt(*info, std::nullopt);
}

// --- Reading ---

bool StoredFile::accept(const FileContent& content) {
  if (!is_same_version(info_, file_info_of(content.meta)) || content.meta.size != info_.size) return false;
  version_ = content.meta.version;
  is_gone_ = false;
  if (content.data.size() == info_.size) {
    pinned_ = content.data;
    content_hash_ = hash64(content.data.view());
  }
  return true;
}

Result<void> StoredFile::open(PathView path, OpenCheck check) {
  // If the mount checks the content of files, each open asks the storage, even if the file is already open.
  const bool must_ask = check == OpenCheck::readable_to_end && state_ == State::current && tree_.checks_content(path);
  if (pinned_ && !must_ask) return {};
  const bool knows_version = !is_read_whole(tree_, path, info_.size) && !version_.empty() && !is_gone_;
  // Even if the file's version is already known, check that the version is still readable. Another program may have
  // replaced the file while the cache has only a part of the old version, and the reader would then fail in the middle
  // of the file.
  const bool checks_again = check == OpenCheck::readable_to_end && state_ == State::current &&
                            tree_.traits(path).costs.at_least(CallCost::local_query);
  if (knows_version && !checks_again) return {};
  if (content_hash_ && !must_ask) {
    pinned_ = tree_.try_read(path);
    if (pinned_ && hash64(pinned_->view()) == *content_hash_) return {};
    pinned_.reset();
  }
  const Result<FileContent> content = read_for_open(tree_, path, info_.size, check);
  if (content && accept(*content)) return {};
  if (content || was_replaced(content)) return fail_at(ErrorCode::stale_handle, path);
  // Let the open succeed in an outage if the version is known, because the kernel's cached pages may serve the reads.
  if (knows_version && !must_ask) return {};
  return std::unexpected(content.error());
}

Result<Bytes> StoredFile::read(PathView path, uint64_t offset, uint64_t size) const {
  if (pinned_ && offset + size <= pinned_->size()) return pinned_->slice(offset, size);
  if (state_ == State::unnamed) return fail_at(ErrorCode::stale_handle, path);
  Result<Bytes> data = read_version(path, info_, {offset, size, version_});
  if (failed_with(data, ErrorCode::stale_handle)) is_gone_ = true;
  return data;
}

Result<Bytes> StoredFile::read_version(PathView path, const FileInfo& wanted, const ReadRange& range) const {
  Result<FileContent> content = tree_.fs().read_range(call_context(range.size), path, range);
  if (!content && !was_replaced(content)) return std::unexpected(std::move(content.error()));
  // Accept only a complete range, because the kernel would take a short read for the end of the file.
  if (content && is_same_version(wanted, file_info_of(content->meta)) && content->data.size() == range.size) {
    return std::move(content->data);
  }
  return fail_at(ErrorCode::stale_handle, path);
}

Result<uint64_t> StoredFile::hash_version(PathView path, const FileInfo& wanted) const {
  const auto read_part = [&](uint64_t offset, uint64_t size) { return read_version(path, wanted, {offset, size}); };
  const DataSource source{wanted.size, read_part};
  return tree_.traits(path).costs.reads_whole ? hash_of(source, wanted.size) : hash_of(source);
}

Result<void> StoredFile::learn_content_hash(PathView path) {
  if (content_hash_) return {};
  RAGFS_ASSIGN_OR_RETURN(const uint64_t hash, hash_version(path, info_));
  content_hash_ = hash;
  return {};
}

// --- Versions ---

Result<std::string> StoredFile::version(PathView path) {
  const auto changed = [&] {
    return fail(ErrorCode::stale_handle, fmt::format("another writer has changed {}", path.text()));
  };
  if (state_ != State::current) return changed();
  if (!version_.empty()) return version_;
  Context ctx = call_context();
  ctx.bypass.cache = true;
  const Result<FileContent> start = tree_.fs().read_range(ctx, path, {.size = 1});
  if (!start && !was_replaced(start)) return std::unexpected(start.error());
  if (!start || !is_same_version(info_, file_info_of(start->meta))) return changed();
  version_ = start->meta.version;
  return version_;
}

void StoredFile::adopt(const FileInfo& info, std::optional<uint64_t> content_hash) {
  state_ = State::current;
  info_ = {.size = info.size, .mode = info.mode, .mtime_ns = info.mtime_ns, .version_hash = info.version_hash};
  version_.clear();
  content_hash_ = content_hash;
}

void StoredFile::on_written(PathView path, const FileMeta& meta, const Fingerprint& written) {
  expected_change_.reset();
  expected_uploads_.clear();
  const bool lacks_versions = tree_.traits(path).process_local && !tree_.traits(path).costs.reads_whole;
  if (!meta.version.empty() || lacks_versions) {
    adopt(file_info_of(meta), written.content_hash);
    version_ = meta.version;
    return;
  }
  adopt({.size = written.size, .mode = info_.mode, .mtime_ns = meta.mtime_ns}, written.content_hash);
  state_ = State::unnamed;
  expected_change_ = written;
}

void StoredFile::expect_upload(const Fingerprint& result) {
  // A failed upload is remembered so that its result can be recognized if the backend applies it late. Only the newest
  // 16 are remembered. Each new attempt first examines the stored version, so a forgotten upload matters only if the
  // backend applies it after 16 further uploads with other data have failed.
  constexpr size_t kMaxExpectedUploads = 16;
  std::erase(expected_uploads_, result);
  if (expected_uploads_.size() == kMaxExpectedUploads) expected_uploads_.erase(expected_uploads_.begin());
  expected_uploads_.push_back(result);
}

Result<StoredFile::Match> StoredFile::match_version(PathView path, const std::optional<FileInfo>& found) {
  const Result<Match> match = compare(path, found);
  if (!match) return match;
  expected_change_.reset();
  if (*match == Match::none) state_ = State::superseded;
  return match;
}

Result<StoredFile::Match> StoredFile::compare(PathView path, const std::optional<FileInfo>& found) {
  if (!found) return state_ == State::absent ? Match::certain : Match::none;
  if (found->kind != FileKind::file) return Match::none;
  if (state_ == State::current && is_same_version(info_, *found)) {
    // If `info_` has no version hash, is_same_version() has compared only the size, time and permission bits. Our own
    // rename or change of attributes may have left those equal and still have produced a new version. The version
    // string in `version_` may thus be outdated, so call adopt(), which clears it.
    if (expected_change_ && info_.version_hash == 0) adopt(*found, content_hash_);
    return Match::certain;
  }

  // `found` is not the known version, but it may be the result of our own change, such as a rename. If we have no hash
  // of the data that this change should leave, accept `found` if it has the expected size, and also the expected
  // modification time if we could predict it.
  if (has_expected_attributes(*found) && !expected_change_->content_hash) return compare_attributes(*found);
  return compare_content(path, *found);
}

bool StoredFile::has_expected_attributes(const FileInfo& found) const {
  if (!expected_change_ || expected_change_->size != found.size) return false;
  return !expected_change_->mtime_ns || *expected_change_->mtime_ns == found.mtime_ns;
}

StoredFile::Match StoredFile::compare_attributes(const FileInfo& found) {
  if (!has_expected_attributes(found)) return Match::none;
  adopt(found, std::nullopt);
  return Match::probable;
}

Result<StoredFile::Match> StoredFile::compare_content(PathView path, const FileInfo& found) {
  // The version in the backend is our own file if its data equals the data of one of our failed uploads, or the data of
  // the version that we already know.
  std::vector<Fingerprint> candidates = expected_uploads_;
  if (state_ != State::superseded && content_hash_) candidates.push_back({info_.size, content_hash_});
  // If neither our failed uploads nor our known version have the size of the stored file, it cannot be ours, and need
  // not be read.
  if (std::ranges::count(candidates, found.size, &Fingerprint::size) == 0) return Match::none;

  const Result<uint64_t> hash = hash_version(path, found);
  if (failed_with(hash, ErrorCode::stale_handle)) return Match::none;  // replaced again since the stat
  // If the file's new permission bits forbid reading it, its hash cannot be computed, so compare only the attributes.
  if (failed_with(hash, ErrorCode::permission_denied) && tree_.stores_attributes(path)) {
    return compare_attributes(found);
  }
  RAGFS_RETURN_IF_ERROR(hash);
  if (std::ranges::count(candidates, Fingerprint{found.size, *hash}) == 0) return Match::none;
  adopt(found, *hash);
  return Match::certain;
}

}  // namespace ragfs::fuse
