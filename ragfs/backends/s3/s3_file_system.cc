#include "ragfs/backends/s3/s3_file_system.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>

#include "ragfs/backends/s3/condition_probe.h"
#include "ragfs/backends/s3/hierarchy.h"
#include "ragfs/backends/s3/listing_builder.h"
#include "ragfs/base/secret_text.h"
#include "ragfs/clients/s3/signature.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/utf8.h"

namespace ragfs::s3 {
namespace {

// How long a timed-out write may still take effect. Proxies and stores typically abandon a request after 60 s.
constexpr int64_t kLateApplyMs = 120'000;
constexpr int64_t kClockSkewWarningSeconds = 60;
constexpr size_t kEntriesPerProbe = 16;  // for Context::max_listing_entries
constexpr uint64_t kMaxOffset = uint64_t{1} << 62;

FileInfo file_info(PathView path, const ObjectMeta& meta) {
  return {std::string(path.name()), meta.size, kDefaultFileMode, meta.mtime_ns, FileKind::file};
}

FileInfo directory_info(PathView path) {
  return {path.is_root() ? "/" : std::string(path.name()), 0, kDefaultDirMode, 0, FileKind::directory};
}

// Upstream keeps a leading slash of the prefix in its keys, and KeyCodec does not. If the store distinguishes the two,
// upstream's files would seem to be gone. Its guard file shows where they are.
Result<void> check_leading_slash(const Bucket& bucket, std::string_view base) {
  const std::string& prefix = bucket.config().prefix;
  if (!prefix.starts_with('/')) return {};
  Context ctx;
  ctx.deadline = Deadline::in_ms(bucket.config().connect_timeout_ms);
  const auto ours = bucket.head(ctx, fmt::format("{}backend_meta.json", base));
  if (!ours || *ours) return {};
  const std::string upstream_base = prefix.substr(0, prefix.find_last_not_of('/') + 1) + "/";
  const auto theirs = bucket.head(ctx, upstream_base + "backend_meta.json");
  if (!theirs || !*theirs) return {};  // many stores reject such a key
  return fail(ErrorCode::config, fmt::format("s3fs prefix: keys with a leading slash are not supported; move the "
                                             "objects from '{}' to '{}', and remove the slash from the prefix",
                                             upstream_base, base));
}

}  // namespace

Result<std::unique_ptr<S3FileSystem>> S3FileSystem::open(const S3Config& settings) {
  S3Config config = settings;
  // OpenViking's ov.conf and an s3:// URL cannot hold these settings.
  const auto default_from = [](const char* variable, std::string& value) {
    if (const char* const text = std::getenv(variable); text != nullptr && value.empty()) value = text;
  };
  if (config.server_side_encryption != "AES256") default_from("RAGFS_S3_SSE_KMS_KEY_ID", config.sse_kms_key_id);
  default_from("RAGFS_S3_SERVER_SIDE_ENCRYPTION", config.server_side_encryption);
  if (auto valid = config.validate(); !valid) return std::unexpected(std::move(valid.error()));
  // As in upstream, '/' and non-ASCII characters are never escaped.
  std::erase_if(config.encoded_chars, [](char c) { return c == '/' || static_cast<unsigned char>(c) >= 0x80; });
  const bool keys_given = !config.access_key_id.empty();
  const Result<AwsProfile> profile =
      read_aws_profile(config.profile, [](const char* name) { return std::getenv(name); }, keys_given);
  if (!profile) return std::unexpected(profile.error());
  if (config.region.empty()) config.region = profile->region.empty() ? "us-east-1" : profile->region;
  if (config.endpoint.empty()) config.endpoint = profile->endpoint;
  if (address_has_credentials(config.endpoint)) {
    return fail(ErrorCode::config,
                "s3fs: the endpoint contains a user, password or parameter; give the keys separately");
  }
  if (config.ca_file.empty()) config.ca_file = profile->ca_file;
  const HttpLimits limits{config.connect_timeout_ms, config.ca_file, profile->ca_dir, profile->http_proxy};
  Result<std::unique_ptr<CredentialSource>> credentials =
      keys_given
          ? std::make_unique<CredentialSource>(config.access_key_id, config.secret_access_key, config.session_token)
          : CredentialSource::open(config.profile, *profile, config.region, limits);
  if (!credentials) {
    return fail(ErrorCode::config,
                fmt::format("s3fs: no credentials for bucket {}: {}", config.bucket, credentials.error().message));
  }
  std::unique_ptr<S3FileSystem> fs(new S3FileSystem(config, *std::move(credentials), limits));
  if (auto checked = check_leading_slash(fs->bucket_, fs->codec_.base()); !checked)
    return std::unexpected(checked.error());
  return fs;
}

S3FileSystem::S3FileSystem(const S3Config& config, std::unique_ptr<CredentialSource> credentials, HttpLimits limits)
    : bucket_(std::make_unique<Endpoint>(config, std::move(credentials), std::move(limits))),
      codec_(config.prefix, config.encoded_chars) {
  traits_.type = "s3fs";
  traits_.identity = identity_of(config, codec_.base());
  traits_.implicit_directories = true;
  traits_.recursive_listing = true;
  traits_.listings_prove_absence = true;
  traits_.is_unlistable = [codec = codec_](PathView path) {
    return !codec.file_key(path) || !is_valid_utf8(path.text());
  };
  traits_.streams_writes = true;
  traits_.durability = Durability::sync;  // the store acknowledges an object once it is stored
  traits_.listings_include_versions = true;
  traits_.late_apply_bound_ms = kLateApplyMs;
}

std::vector<std::string> S3FileSystem::warnings() const {
  std::vector<std::string> warnings;
  if (bucket_.endpoint().features.ignores_encryption) {
    warnings.emplace_back("the store does not confirm server_side_encryption, so objects may be stored unencrypted");
  }
  const int64_t ahead_s = bucket_.endpoint().clock_offset_s.load();
  if (std::abs(ahead_s) >= kClockSkewWarningSeconds) {
    warnings.push_back(
        fmt::format("this machine's clock is {} s {} the store's; requests are signed with the store's time",
                    std::abs(ahead_s), ahead_s > 0 ? "behind" : "ahead of"));
  }
  if (bucket_.endpoint().features.lacks_put_conditions()) {
    warnings.emplace_back(
        "the store does not enforce conditional writes, so exclusive creates, appends and partial writes are atomic "
        "only among the processes of one user and host, or those with one cache.coordination.redis; a concurrent "
        "write by any other process can be lost");
  }
  return warnings;
}

Result<bool> S3FileSystem::supports_conditional_writes(const Context& ctx) const {
  return supports_put_conditions(bucket_, ctx);
}

// Two objects are enough: the marker comes first, so any other key is a child.
void S3FileSystem::PathState::add(const std::string& directory_key, const std::vector<ListedObject>& first_objects) {
  for (const ListedObject& listed : first_objects) {
    (listed.key == directory_key ? marker : has_children) = true;
    if (std::string_view(listed.key).substr(listed.key.rfind('/') + 1).starts_with(kReservedPrefix))
      has_reserved = true;
  }
}

Result<S3FileSystem::PathState> S3FileSystem::probe_directory(const Context& ctx, PathView path) const {
  const Result<std::string> key = codec_.directory_key(path);
  if (!key) return std::unexpected(key.error());
  const Bucket::FirstObjects below = std::move(bucket_.first_objects(ctx, {*key}, 2).front());
  if (!below) return std::unexpected(below.error());
  PathState state;
  state.add(*key, *below);
  return with_literal_prefixes(ctx, path, std::move(state));
}

Result<S3FileSystem::PathState> S3FileSystem::with_literal_prefixes(const Context& ctx, PathView path,
                                                                    PathState state) const {
  Result<std::vector<std::string>> prefixes = keys_.literal_prefixes(ctx, path);
  if (!prefixes) return std::unexpected(std::move(prefixes.error()));
  const std::vector<Bucket::FirstObjects> below = bucket_.first_objects(ctx, *prefixes, 2);
  for (size_t i = 0; i < below.size(); ++i) {
    if (!below[i]) return std::unexpected(below[i].error());
    state.add((*prefixes)[i], *below[i]);
  }
  state.literal_prefixes = *std::move(prefixes);
  return state;
}

Result<std::vector<ListedObject>> S3FileSystem::literal_subtree(const Context& ctx, PathView path) const {
  const Result<std::vector<std::string>> prefixes = keys_.literal_prefixes(ctx, path);
  if (!prefixes) return std::unexpected(prefixes.error());
  const Result<std::vector<ObjectMeta>> files = keys_.literal_objects(ctx, path);
  if (!files) return std::unexpected(files.error());
  std::vector<ListedObject> objects;
  for (const ObjectMeta& file : *files) objects.push_back({file.key, file.size, file.mtime_ns, file.etag});
  for (const std::string& prefix : *prefixes) {
    Result<std::vector<ListedObject>> below = bucket_.objects_below(ctx, prefix);
    if (!below) return below;
    std::ranges::move(*below, std::back_inserter(objects));
  }
  return objects;
}

Result<S3FileSystem::PathState> S3FileSystem::probe(const Context& ctx, PathView path) const {
  if (path.is_root()) {
    Result<PathState> state = probe_directory(ctx, path);
    if (state) state->marker = true;
    return state;
  }
  const Result<std::string> key = codec_.file_key(path);
  if (!key) return std::unexpected(key.error());
  const std::string directory = *key + "/";
  Result<S3Response> responses[2];
  bucket_.send_all(
      ctx, 2,
      [&](size_t i) { return i == 0 ? Bucket::head_request(*key) : bucket_.first_objects_request(directory, 2); },
      [&](size_t i, Result<S3Response> response) { responses[i] = std::move(response); });
  const Result<std::optional<ObjectMeta>> object = bucket_.parse_head(std::move(responses[0]));
  const Bucket::FirstObjects below = bucket_.parse_first_objects(ctx, directory, 2, std::move(responses[1]));
  // An access policy may allow only one of the two requests. A denied HEAD is ignored if the listing found a directory,
  // and a denied listing is ignored if the HEAD found a file.
  const bool is_file = object && *object;
  const bool is_directory = below && !below->empty();
  if (!object && !(is_directory && is_denied(object))) return std::unexpected(object.error());
  if (!below && !(is_file && is_denied(below))) return std::unexpected(below.error());
  PathState state;
  if (object) state.object = *object;
  if (below) state.add(directory, *below);
  state.is_unlisted = !below;
  if (state.object) {
    state.object->key = *key;
  } else {
    const Result<std::vector<ObjectMeta>> others = keys_.literal_objects(ctx, path);
    if (!others) return std::unexpected(others.error());
    if (!others->empty()) state.object = others->front();
  }
  return with_literal_prefixes(ctx, path, std::move(state));
}

Result<S3FileSystem::PathState> S3FileSystem::probe_target(const Context& ctx, PathView path) const {
  Result<PathState> state = probe(ctx, path);
  return is_denied(state) && !path.is_root() ? PathState() : state;
}

Result<S3FileSystem::PathState> S3FileSystem::probe_move_target(const Context& ctx, PathView path,
                                                                const PathState& source) const {
  Result<PathState> state = probe(ctx, path);
  if (!is_denied(state) || !source.is_unlisted || path.is_root()) return state;
  // A caller without the permission to list may still move files, if the store confirms that both keys are missing.
  for (const std::string& key : {*codec_.file_key(path), *codec_.file_key(path) + "/"}) {
    const Result<std::optional<ObjectMeta>> object = bucket_.head(ctx, key);
    if (!object) return std::unexpected(object.error());
    if (*object) return state;
  }
  return PathState();
}

Result<void> S3FileSystem::check_not_directory(const Context& ctx, PathView path, bool object_exists) const {
  // Each path lock probes many absent lock files, and those are never directories.
  if (is_internal_name(path.name())) return object_exists ? Result<void>{} : fail_at(ErrorCode::not_found, path);
  const Result<PathState> state = probe_directory(ctx, path);
  if (object_exists && is_denied(state)) return {};
  if (!state) return std::unexpected(state.error());
  if (state->marker || state->has_children) return fail_at(ErrorCode::is_a_directory, path);
  return object_exists ? Result<void>{} : fail_at(ErrorCode::not_found, path);
}

Result<FileInfo> S3FileSystem::stat(const Context& ctx, PathView path) {
  if (path.is_root()) return directory_info(path);
  const Result<std::optional<ObjectMeta>> meta = keys_.head(ctx, path);
  if (is_denied(meta)) {  // a policy for "dir/*" does not cover the key "dir"
    const Result<PathState> state = probe_directory(ctx, path);
    if (state && !state->is_absent()) return directory_info(path);
  }
  if (!meta) return std::unexpected(meta.error());
  if (*meta && (*meta)->size > 0) return file_info(path, **meta);
  const Result<void> is_file = check_not_directory(ctx, path, meta->has_value());
  if (is_file) return file_info(path, **meta);
  if (is_file.error().code == ErrorCode::is_a_directory) return directory_info(path);
  return std::unexpected(is_file.error());
}

Result<std::vector<std::string>> S3FileSystem::file_keys(std::span<const PathView> paths) const {
  std::vector<std::string> keys;
  keys.reserve(paths.size());
  for (const PathView path : paths) {
    Result<std::string> key = codec_.file_key(path);
    if (!key) return std::unexpected(std::move(key.error()));
    if (path.is_root()) return fail_at(ErrorCode::is_a_directory, path);
    keys.push_back(*std::move(key));
  }
  return keys;
}

std::vector<Result<FileInfo>> S3FileSystem::stat_many(const Context& ctx, std::span<const PathView> paths) {
  const Result<std::vector<std::string>> keys = file_keys(paths);
  if (!keys) return FileSystem::stat_many(ctx, paths);  // one at a time, so that only the invalid paths fail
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
  bucket_.send_all(ctx, paths.size(), [&](size_t i) { return Bucket::head_request((*keys)[i]); }, on_head);

  std::erase_if(ambiguous, [&](size_t i) {
    if (!codec_.is_escaped(paths[i])) return false;
    infos[i] = stat(ctx, paths[i]);  // also tries the other spellings
    return true;
  });
  std::vector<std::string> directories;
  for (const size_t i : ambiguous) directories.push_back((*keys)[i] + "/");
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

FlaggedResult<std::string> S3FileSystem::version(const Context& ctx, PathView path) {
  if (path.is_root()) return fail_at(ErrorCode::is_a_directory, path);
  const Result<std::optional<ObjectMeta>> meta = keys_.head(ctx, path);
  if (!meta) return std::unexpected(meta.error());
  if (!*meta || (*meta)->size == 0) {
    if (Result<void> is_file = check_not_directory(ctx, path, meta->has_value()); !is_file) {
      return std::unexpected(std::move(is_file.error()));
    }
  }
  return (*meta)->file_meta().version;
}

// A version starts with the ETag. On most stores, the ETag of a single-part upload is the MD5 of the content.
bool S3FileSystem::proves_content(std::string_view version, std::string_view data) const {
  constexpr size_t kMd5Digits = 32;
  return version.size() > kMd5Digits && version[kMd5Digits] == '-' && version.starts_with(md5_hex(data));
}

FlaggedResult<void> S3FileSystem::chmod(const Context& ctx, PathView path, uint32_t mode) {
  const Result<FileInfo> info = stat(ctx, path);
  return info ? check_fixed_mode(traits_, path, mode, info->mode) : std::unexpected(info.error());
}

Result<Bucket::Content> S3FileSystem::fetch(const Context& ctx, PathView path, uint64_t offset, uint64_t size) const {
  if (path.is_root()) return fail_at(ErrorCode::is_a_directory, path);
  Result<std::string> key = codec_.file_key(path);
  if (!key) return std::unexpected(key.error());
  const bool is_bounded = offset == 0 && size == 0 && ctx.max_file_bytes < kMaxOffset;
  if (is_bounded) size = ctx.max_file_bytes + 1;
  const auto get = [&] { return bucket_.parse_get(bucket_.send(ctx, Bucket::get_request(*key, offset, size))); };
  auto content = get();
  if (content && !*content) {
    const Result<std::vector<ObjectMeta>> others = keys_.literal_objects(ctx, path);
    if (!others) return std::unexpected(others.error());
    if (!others->empty()) {
      key = others->front().key;
      content = get();
    }
  }
  if (is_bounded && content && *content) {
    if ((*content)->data.size() >= size) return fail_at(ErrorCode::too_large, path);
    size = 0;
    if ((*content)->data.empty()) content = get();  // an empty object satisfies no range, so the reply had no version
  }
  if (!content) return std::unexpected(std::move(content.error()));
  if (*content) (*content)->meta.key = *key;
  if (!*content || ((*content)->data.empty() && offset == 0)) {
    if (Result<void> is_file = check_not_directory(ctx, path, content->has_value()); !is_file) {
      if (is_denied(is_file)) return fail_at(ErrorCode::not_found, path);  // no object exists, so it is not a file
      return std::unexpected(std::move(is_file.error()));
    }
  }
  return **std::move(content);
}

Result<FileContent> S3FileSystem::read_file(const Context& ctx, PathView path) {
  Result<Bucket::Content> content = fetch(ctx, path, 0, 0);
  if (!content) return std::unexpected(std::move(content.error()));
  return FileContent{std::move(content->data), content->meta.file_meta()};
}

Result<Bytes> S3FileSystem::read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) {
  if (offset >= kMaxOffset) {  // stores parse ranges as signed 64-bit integers; no object is this large
    const Result<std::string> exists = version(ctx, path);
    return exists ? Result<Bytes>{std::in_place} : std::unexpected(exists.error());
  }
  Result<Bucket::Content> content = fetch(ctx, path, offset, size >= kMaxOffset ? 0 : size);
  if (!content) return std::unexpected(std::move(content.error()));
  return std::move(content->data);
}

std::vector<Result<Bytes>> S3FileSystem::read_many(const Context& ctx, std::span<const PathView> paths) {
  const Result<std::vector<std::string>> keys = file_keys(paths);
  if (!keys) return FileSystem::read_many(ctx, paths);
  std::vector<Result<Bytes>> results(paths.size());
  std::vector<size_t> ambiguous;  // missing or empty objects, which may be directories
  const auto get_object = [&](size_t i) { return Bucket::get_request((*keys)[i], 0, 0); };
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
  for (const size_t i : ambiguous) results[i] = read(ctx, paths[i], 0, 0);
  return results;
}

Result<bool> S3FileSystem::list_prefix(const Context& ctx, const std::string& prefix, ListingBuilder& entries) const {
  bool exists = false;
  std::vector<std::string> prefixes;
  bool is_too_large = false;
  const Result<void> listed = bucket_.list(ctx, prefix, true, [&](ListingPage&& page) {
    for (const ListedObject& object : page.objects) {
      exists = true;
      if (object.key != prefix) entries.add_file(object);
    }
    std::ranges::move(page.prefixes, std::back_inserter(prefixes));
    // A hierarchical store needs one more request per subdirectory, below.
    const size_t weight = bucket_.is_known_hierarchical() ? kEntriesPerProbe : 1;
    is_too_large = entries.get().size() + prefixes.size() * weight > ctx.max_listing_entries;
    return !is_too_large;
  });
  if (!listed) return std::unexpected(listed.error());
  if (is_too_large) return fail(ErrorCode::too_large, prefix);
  // Some stores keep listing a directory after its last key was deleted (hierarchy.h).
  const Result<void> dropped = drop_leftover_directories(bucket_, ctx, prefix, prefixes);
  if (!dropped) return std::unexpected(dropped.error());
  for (const std::string& child : prefixes) {
    if (child != prefix) entries.add_directory(child);
  }
  return exists || !prefixes.empty();
}

FlaggedResult<std::vector<FileInfo>> S3FileSystem::read_dir(const Context& ctx, PathView path) {
  const Result<std::vector<std::string>> prefixes = keys_.prefixes(ctx, path);
  if (!prefixes) return std::unexpected(prefixes.error());
  ListingBuilder entries(codec_);
  bool exists = path.is_root();
  for (const std::string& prefix : *prefixes) {
    const Result<bool> found = list_prefix(ctx, prefix, entries);
    if (!found && !(exists && is_denied(found) && prefix != prefixes->front())) return std::unexpected(found.error());
    exists = exists || *found;
  }
  if (exists) return std::move(entries).build();
  // No key has this prefix, so the path is not a directory. One HEAD decides which error to return.
  const Result<std::optional<ObjectMeta>> file = keys_.head(ctx, path);
  if (!file) return std::unexpected(file.error());
  return fail_at(*file ? ErrorCode::not_a_directory : ErrorCode::not_found, path);
}

}  // namespace ragfs::s3
