#include "ragfs/backends/s3/objects/object_reader.h"

#include <algorithm>

#include "ragfs/backends/s3/requests/range_reader.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/reserved_paths.h"

namespace ragfs::s3 {
namespace {

constexpr uint64_t kMaxOffset = uint64_t{1} << 62;  // stores parse ranges as signed integers; no object is this large

FileInfo file_info(PathView path, const ObjectMeta& meta) {
  return {std::string(path.name()), meta.size, kDefaultFileMode, meta.mtime_ns, FileKind::file};
}

FileInfo directory_info(PathView path) {
  return {path.is_root() ? "/" : std::string(path.name()), 0, kDefaultDirMode, 0, FileKind::directory};
}

Result<FileInfo> info_of(PathView path, const Result<std::optional<ObjectMeta>>& meta) {
  RAGFS_RETURN_IF_ERROR(meta);
  if (!*meta) return fail_at(ErrorCode::not_found, path);
  return file_info(path, **meta);
}

// For a path whose HEAD has returned 404 without proof.
Result<ObjectMeta> find_despite_head(const PathProber& prober, const Context& ctx, PathView path) {
  RAGFS_ASSIGN_OR_RETURN(const PathProber::Listed listed, std::move(prober.list_by_name(ctx, {&path, 1}).front()));
  if (listed == PathProber::Listed::missing) return fail_at(ErrorCode::not_found, path);
  if (listed == PathProber::Listed::directory) return fail_at(ErrorCode::is_a_directory, path);
  RAGFS_ASSIGN_OR_RETURN(const PathState state, prober.probe(ctx, path));
  if (state.is_file()) return *state.object;
  return fail_at(state.is_absent() ? ErrorCode::not_found : ErrorCode::is_a_directory, path);
}

}  // namespace

Result<Bucket::Content> ObjectReader::read(const Context& ctx, PathView path, ReadRange range) const {
  if (path.is_root()) return fail_at(ErrorCode::is_a_directory, path);
  range.offset = std::min(range.offset, kMaxOffset);
  if (range.size >= kMaxOffset) range.size = 0;
  RAGFS_ASSIGN_OR_RETURN(std::optional<Bucket::Content> content, read_object(ctx, path, range));
  if (content && content->is_unchanged) return *std::move(content);
  if (!content && range.is_not_directory) return fail_at(ErrorCode::not_found, path);
  // Every start reads the guard file. Its name is reserved, so a directory of that name need not be looked for.
  if (path.name() == kStorageGuardName && path.depth() == 1) {
    if (!content) return fail_at(ErrorCode::not_found, path);
    return *std::move(content);
  }
  // Some programs mark a directory with an empty object of the same name.
  const bool may_be_directory = !content || (content->data.empty() && range.offset == 0);
  if (!may_be_directory) return *std::move(content);

  const Result<void> is_empty_file = prober_.check_not_directory(ctx, path, content.has_value());
  if (is_denied(is_empty_file)) return fail_at(ErrorCode::not_found, path);  // no object exists, so it is not a file
  RAGFS_RETURN_IF_ERROR(is_empty_file);
  return *std::move(content);
}

Result<std::optional<Bucket::Content>> ObjectReader::read_object(const Context& ctx, PathView path,
                                                                 const ReadRange& range) const {
  const auto read_key = [&](const std::string& key) {
    Result<std::optional<Bucket::Content>> content = get_range(bucket_, ctx, key, range);
    if (content && *content) (*content)->meta.key = key;
    return content;
  };
  RAGFS_ASSIGN_OR_RETURN(const std::string key, codec_.file_key(path));
  if (auto content = read_key(key); !content || *content) return content;
  RAGFS_ASSIGN_OR_RETURN(const std::vector<std::string> other_keys, keys_.literal_keys(ctx, path));
  // A single other key is read without a lookup. After a denial, the lookup tells whether it exists.
  if (other_keys.size() == 1) {
    if (auto content = read_key(other_keys.front()); !is_denied(content)) return content;
  }
  RAGFS_ASSIGN_OR_RETURN(const std::vector<ObjectMeta> others, keys_.literal_objects(ctx, path));
  if (others.empty()) return std::nullopt;
  return read_key(others.front().key);
}

std::vector<Result<Bytes>> ObjectReader::read_many(const Context& ctx, std::span<const PathView> paths) const {
  std::vector<Result<Bytes>> results(paths.size());
  std::vector<size_t> ambiguous;                                  // missing or empty objects, which may be directories
  using Downloads = std::vector<std::pair<size_t, std::string>>;  // the index of a path, and a key
  // Returns the indexes of the missing objects.
  const auto download = [&](const Downloads& keys) {
    std::vector<size_t> missing;
    const auto get_object = [&](size_t n) { return Bucket::get_request(keys[n].second, 0, 0); };
    bucket_.send_all(ctx, keys.size(), get_object, [&](size_t n, Result<S3Response> response) {
      const size_t i = keys[n].first;
      Result<std::optional<Bucket::Content>> content = bucket_.parse_get(std::move(response));
      if (!content) {
        results[i] = std::unexpected(std::move(content.error()));
      } else if (!*content && is_internal_name(paths[i].name())) {
        results[i] = fail_at(ErrorCode::not_found, paths[i]);
      } else if (!*content || (*content)->data.empty()) {
        (*content ? ambiguous : missing).push_back(i);
      } else {
        results[i] = std::move((*content)->data);
      }
    });
    return missing;
  };
  Downloads escaped;
  for (size_t i = 0; i < paths.size(); ++i) escaped.emplace_back(i, *codec_.file_key(paths[i]));
  const std::vector<size_t> missing = download(escaped);

  std::vector<PathView> missing_paths;
  for (const size_t i : missing) missing_paths.push_back(paths[i]);
  const std::vector<Result<std::vector<ObjectMeta>>> others = keys_.literal_objects(ctx, missing_paths);
  Downloads literal;
  for (size_t n = 0; n < missing.size(); ++n) {
    if (others[n] && !others[n]->empty()) {
      literal.emplace_back(missing[n], others[n]->front().key);
    } else {
      ambiguous.push_back(missing[n]);
    }
  }
  for (const size_t i : download(literal)) ambiguous.push_back(i);

  for (const size_t i : ambiguous) {
    Result<Bucket::Content> content = read(ctx, paths[i], {});
    results[i] = content ? Result<Bytes>(std::move(content->data)) : std::unexpected(content.error());
  }
  return results;
}

Result<ObjectMeta> ObjectReader::head(const Context& ctx, PathView path) const {
  if (path.is_root()) return fail_at(ErrorCode::is_a_directory, path);
  RAGFS_RETURN_IF_ERROR(codec_.file_key(path));
  auto [meta, needs_proof] = std::move(keys_.head_many(ctx, {&path, 1}).front());
  if (needs_proof) return find_despite_head(prober_, ctx, path);
  if (is_denied(meta)) {  // a policy for "dir/*" does not cover the key "dir"
    const Result<PathState> state = prober_.probe_directory(ctx, path);
    if (state && !state->is_absent()) return fail_at(ErrorCode::is_a_directory, path);
  }
  RAGFS_RETURN_IF_ERROR(meta);
  if (!*meta || (*meta)->size == 0) {
    RAGFS_RETURN_IF_ERROR(prober_.check_not_directory(ctx, path, meta->has_value()));
  }
  return **std::move(meta);
}

Result<FileStatus> ObjectReader::stat(const Context& ctx, PathView path) const {
  const Result<ObjectMeta> file = head(ctx, path);
  // A version would confirm cached content that may no longer be read.
  if (file && !file->is_readable) return FileStatus{file_info(path, *file)};
  if (file) return FileStatus{file_info(path, *file), file->file_meta().version};
  if (file.error().code == ErrorCode::is_a_directory) return FileStatus{directory_info(path)};
  return std::unexpected(file.error());
}

std::vector<Result<FileInfo>> ObjectReader::stat_many(const Context& ctx, std::span<const PathView> paths) const {
  std::vector<Result<FileInfo>> infos(paths.size());
  std::vector<size_t> ambiguous;  // missing, empty or denied objects, which may be directories
  std::vector<size_t> unproven;
  std::vector<PathView> unproven_paths;
  const std::vector<KeyLookup::Found> found = keys_.head_many(ctx, paths);
  for (size_t i = 0; i < paths.size(); ++i) {
    const Result<std::optional<ObjectMeta>>& meta = found[i].object;
    infos[i] = info_of(paths[i], meta);
    if (meta ? *meta && (*meta)->size > 0 : !is_denied(meta)) continue;
    if (codec_.is_escaped(paths[i])) {
      const Result<FileStatus> status = stat(ctx, paths[i]);  // also tries the other spellings of a directory
      infos[i] = status ? Result<FileInfo>(status->info) : std::unexpected(status.error());
      continue;
    }
    (found[i].needs_proof ? unproven : ambiguous).push_back(i);
    if (found[i].needs_proof) unproven_paths.push_back(paths[i]);
  }
  const std::vector<Result<PathProber::Listed>> listed = prober_.list_by_name(ctx, unproven_paths);
  std::vector<size_t> undecided;
  for (size_t n = 0; n < unproven.size(); ++n) {
    if (!listed[n]) infos[unproven[n]] = std::unexpected(listed[n].error());
    if (listed[n] == PathProber::Listed::directory) infos[unproven[n]] = directory_info(unproven_paths[n]);
    if (listed[n] == PathProber::Listed::undecided) undecided.push_back(unproven[n]);
  }
  ambiguous.insert(ambiguous.end(), undecided.begin(), undecided.end());

  // The listings and the proofs of absence share one round.
  const auto directory = [&](size_t n) { return *codec_.directory_key(paths[ambiguous[n]]); };
  const auto make_request = [&](size_t n) {
    if (n < ambiguous.size()) return bucket_.first_objects_request(directory(n), 1);
    return Bucket::lookup_request(*codec_.file_key(paths[undecided[n - ambiguous.size()]]));
  };
  std::vector<Result<S3Response>> listings;
  bucket_.send_all(ctx, ambiguous.size() + undecided.size(), make_request, [&](size_t n, Result<S3Response> response) {
    if (n < ambiguous.size()) return listings.push_back(std::move(response));
    const size_t i = undecided[n - ambiguous.size()];
    infos[i] = info_of(paths[i], bucket_.parse_head(std::move(response)));
  });
  for (size_t n = 0; n < ambiguous.size(); ++n) {
    Result<FileInfo>& info = infos[ambiguous[n]];
    if (info && info->size > 0) continue;  // the lookup has found a file after all
    const Bucket::FirstObjects below = bucket_.parse_first_objects(ctx, directory(n), 1, std::move(listings[n]));
    if (below && !below->empty()) {
      info = directory_info(paths[ambiguous[n]]);
    } else if (!below && !(info && is_denied(below))) {
      info = std::unexpected(below.error());
    }
  }
  return infos;
}

}  // namespace ragfs::s3
