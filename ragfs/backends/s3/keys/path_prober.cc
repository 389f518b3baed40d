#include "ragfs/backends/s3/keys/path_prober.h"

#include <algorithm>

#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"

namespace ragfs::s3 {
namespace {

constexpr size_t kMaxSimilarNames = 8;  // keys such as "a.md" precede those in "a/"

// `page` has the first keys that start with `key`, in order.
PathProber::Listed judge_similar_names(const std::string& key, const ListingPage& page) {
  const std::string directory = key + "/";
  for (const ListedObject& object : page.objects) {
    if (object.key == key || !object.key.starts_with(key)) return PathProber::Listed::undecided;
    if (object.key.starts_with(directory)) return PathProber::Listed::directory;
    if (object.key > directory) return PathProber::Listed::missing;
  }
  return page.next.empty() ? PathProber::Listed::missing : PathProber::Listed::undecided;
}

}  // namespace

// Two objects are enough: at most one is the marker. Beside two children, an unsorted listing may omit it.
void PathState::add(const std::string& directory_key, const std::vector<ListedObject>& first_objects) {
  for (const ListedObject& listed : first_objects) {
    (listed.key == directory_key ? marker : has_children) = true;
    if (listed.key != directory_key && listed.key != directory_key + std::string(kPlaceholderName)) has_contents = true;
    if (std::string_view(listed.key).substr(listed.key.rfind('/') + 1).starts_with(kReservedPrefix)) {
      has_reserved = true;
    }
  }
}

Result<PathState> PathProber::probe(const Context& ctx, PathView path) const {
  if (path.is_root()) {
    Result<PathState> state = probe_directory(ctx, path);
    if (state) state->marker = true;
    return state;
  }
  RAGFS_ASSIGN_OR_RETURN(const std::string key, codec_.file_key(path));
  const std::string directory = key + "/";
  Result<S3Response> responses[2];
  bucket_.send_all(
      ctx, 2,
      [&](size_t i) { return i == 0 ? Bucket::lookup_request(key) : bucket_.first_objects_request(directory, 2); },
      [&](size_t i, Result<S3Response> response) { responses[i] = std::move(response); });
  const Result<std::optional<ObjectMeta>> object = bucket_.parse_head(std::move(responses[0]));
  const Bucket::FirstObjects below = bucket_.parse_first_objects(ctx, directory, 2, std::move(responses[1]));
  // An access policy may allow only one of the two requests. A denied lookup is ignored if the listing found a
  // directory, and a denied listing is ignored if the lookup found a file.
  const bool is_file = object && *object;
  const bool is_directory = below && !below->empty();
  if (!object && !(is_directory && is_denied(object))) return std::unexpected(object.error());
  if (!below && !(is_file && is_denied(below))) return std::unexpected(below.error());
  PathState state;
  if (object) state.object = *object;
  if (below) state.add(directory, *below);
  state.is_unlisted = !below;
  if (state.object) {
    state.object->key = key;
  } else {
    RAGFS_ASSIGN_OR_RETURN(const std::vector<ObjectMeta> others, keys_.literal_objects(ctx, path));
    if (!others.empty()) state.object = others.front();
  }
  return with_literal_prefixes(ctx, path, std::move(state));
}

Result<PathState> PathProber::probe_move_target(const Context& ctx, PathView path, const PathState& source) const {
  Result<PathState> state = probe(ctx, path);
  if (!is_denied(state) || !source.is_unlisted || path.is_root()) return state;
  // A caller without the permission to list may still move files, if the store confirms that both keys are missing.
  for (const std::string& key : {*codec_.file_key(path), *codec_.file_key(path) + "/"}) {
    RAGFS_ASSIGN_OR_RETURN(const std::optional<ObjectMeta> object, bucket_.look_up(ctx, key));
    if (object) return state;
  }
  return PathState();
}

Result<PathState> PathProber::probe_directory(const Context& ctx, PathView path) const {
  RAGFS_ASSIGN_OR_RETURN(const std::string key, codec_.directory_key(path));
  const Bucket::FirstObjects below = std::move(bucket_.first_objects(ctx, {key}, 2).front());
  RAGFS_RETURN_IF_ERROR(below);
  PathState state;
  state.add(key, *below);
  return with_literal_prefixes(ctx, path, std::move(state));
}

Result<PathState> PathProber::with_literal_prefixes(const Context& ctx, PathView path, PathState state) const {
  RAGFS_ASSIGN_OR_RETURN(std::vector<std::string> prefixes, keys_.literal_prefixes(ctx, path));
  const std::vector<Bucket::FirstObjects> below = bucket_.first_objects(ctx, prefixes, 2);
  for (size_t i = 0; i < below.size(); ++i) {
    RAGFS_RETURN_IF_ERROR(below[i]);
    state.add(prefixes[i], *below[i]);
  }
  state.literal_prefixes = std::move(prefixes);
  return state;
}

Result<void> PathProber::check_not_directory(const Context& ctx, PathView path, bool object_exists) const {
  // Each path lock probes many absent lock files, and those are never directories.
  if (is_internal_name(path.name())) return object_exists ? Result<void>{} : fail_at(ErrorCode::not_found, path);
  const Result<PathState> state = probe_directory(ctx, path);
  if (object_exists && is_denied(state)) return {};
  RAGFS_RETURN_IF_ERROR(state);
  if (state->marker || state->has_children) return fail_at(ErrorCode::is_a_directory, path);
  return object_exists ? Result<void>{} : fail_at(ErrorCode::not_found, path);
}

std::vector<Result<PathProber::Listed>> PathProber::list_by_name(const Context& ctx,
                                                                 std::span<const PathView> paths) const {
  std::vector<Result<Listed>> found(paths.size(), Listed::undecided);
  if (bucket_.endpoint().features.key_namespace != Namespace::flat || !bucket_.is_known_sorted()) return found;
  const auto make_request = [&](size_t i) {
    return Bucket::list_request(*codec_.file_key(paths[i]), /*by_directory=*/false, kMaxSimilarNames);
  };
  bucket_.send_all(ctx, paths.size(), make_request, [&](size_t i, Result<S3Response> response) {
    const Result<ListingPage> page = bucket_.parse_list(std::move(response));
    if (page) found[i] = judge_similar_names(*codec_.file_key(paths[i]), *page);
    if (!page && !is_denied(page)) found[i] = std::unexpected(page.error());
  });
  return found;
}

Result<std::vector<ListedObject>> PathProber::literal_subtree(const Context& ctx, PathView path) const {
  RAGFS_ASSIGN_OR_RETURN(const std::vector<std::string> prefixes, keys_.literal_prefixes(ctx, path));
  RAGFS_ASSIGN_OR_RETURN(const std::vector<ObjectMeta> files, keys_.literal_objects(ctx, path));
  std::vector<ListedObject> objects;
  for (const ObjectMeta& file : files) objects.push_back({file.key, file.size, file.mtime_ns, file.etag});
  for (const std::string& prefix : prefixes) {
    RAGFS_ASSIGN_OR_RETURN(std::vector<ListedObject> below, bucket_.objects_below(ctx, prefix));
    std::ranges::move(below, std::back_inserter(objects));
  }
  return objects;
}

}  // namespace ragfs::s3
