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
  RAGFS_ASSIGN_OR_RETURN(std::string key, codec_.file_key(path));
  RAGFS_ASSIGN_OR_RETURN(std::optional<Bucket::Content> content, get_range(bucket_, ctx, key, range));
  if (!content) {
    RAGFS_ASSIGN_OR_RETURN(const std::vector<ObjectMeta> others, keys_.literal_objects(ctx, path));
    if (others.empty()) return std::nullopt;
    key = others.front().key;
    RAGFS_ASSIGN_OR_RETURN(content, get_range(bucket_, ctx, key, range));
  }
  if (content) content->meta.key = std::move(key);
  return content;
}

std::vector<Result<Bytes>> ObjectReader::read_many(const Context& ctx, std::span<const PathView> paths) const {
  std::vector<Result<Bytes>> results(paths.size());
  std::vector<size_t> ambiguous;  // missing or empty objects, which may be directories
  const auto get_object = [&](size_t i) { return Bucket::get_request(*codec_.file_key(paths[i]), 0, 0); };
  bucket_.send_all(ctx, paths.size(), get_object, [&](size_t i, Result<S3Response> response) {
    Result<std::optional<Bucket::Content>> content = bucket_.parse_get(std::move(response));
    if (!content) {
      results[i] = std::unexpected(std::move(content.error()));
    } else if (!*content && is_internal_name(paths[i].name())) {
      results[i] = fail_at(ErrorCode::not_found, paths[i]);
    } else if (!*content || (*content)->data.empty()) {
      ambiguous.push_back(i);
    } else {
      results[i] = std::move((*content)->data);
    }
  });
  for (const size_t i : ambiguous) {
    Result<Bucket::Content> content = read(ctx, paths[i], {});
    results[i] = content ? Result<Bytes>(std::move(content->data)) : std::unexpected(content.error());
  }
  return results;
}

Result<ObjectMeta> ObjectReader::head(const Context& ctx, PathView path) const {
  if (path.is_root()) return fail_at(ErrorCode::is_a_directory, path);
  Result<std::optional<ObjectMeta>> meta = keys_.head(ctx, path);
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
  const auto on_head = [&](size_t i, Result<S3Response> response) {
    const Result<std::optional<ObjectMeta>> meta = bucket_.parse_head(std::move(response));
    if (!meta) {
      infos[i] = std::unexpected(meta.error());
      if (is_denied(meta)) ambiguous.push_back(i);
      return;
    }
    infos[i] = *meta ? Result<FileInfo>(file_info(paths[i], **meta)) : fail_at(ErrorCode::not_found, paths[i]);
    if (!*meta || (*meta)->size == 0) ambiguous.push_back(i);
  };
  bucket_.send_all(
      ctx, paths.size(), [&](size_t i) { return Bucket::head_request(*codec_.file_key(paths[i])); }, on_head);

  std::erase_if(ambiguous, [&](size_t i) {
    if (!codec_.is_escaped(paths[i])) return false;
    const Result<FileStatus> status = stat(ctx, paths[i]);  // also tries the other spellings
    infos[i] = status ? Result<FileInfo>(status->info) : std::unexpected(status.error());
    return true;
  });
  std::vector<std::string> directories;
  for (const size_t i : ambiguous) directories.push_back(*codec_.file_key(paths[i]) + "/");
  const std::vector<Bucket::FirstObjects> below = bucket_.first_objects(ctx, directories, 1);
  for (size_t n = 0; n < ambiguous.size(); ++n) {
    Result<FileInfo>& info = infos[ambiguous[n]];
    if (below[n] && !below[n]->empty()) {
      info = directory_info(paths[ambiguous[n]]);
    } else if (!below[n] && !(info && is_denied(below[n]))) {
      info = std::unexpected(below[n].error());
    }
  }
  return infos;
}

}  // namespace ragfs::s3
