#include "ragfs/backends/s3/s3_file_system.h"

#include <fmt/format.h>

#include <cstdlib>
#include <unordered_map>

#include "ragfs/backends/s3/entries.h"
#include "ragfs/clients/s3/signature.h"
#include "ragfs/fs/names.h"

namespace ragfs::s3 {
namespace {

// Longer than proxies and stores keep a request whose client has gone (60 s where nobody set it otherwise).
constexpr int64_t kLateApplyMs = 120'000;
constexpr int64_t kToldClockError_s = 60;
constexpr uint64_t kMaxOffset = uint64_t{1} << 62;

FileInfo file_info(PathView path, const ObjectMeta& meta) {
  return {std::string(path.name()), meta.size, kDefaultFileMode, meta.mtime_ns, FileKind::file};
}

FileInfo directory_info(PathView path) {
  return {path.is_root() ? "/" : std::string(path.name()), 0, kDefaultDirMode, 0, FileKind::directory};
}

}  // namespace

Result<std::unique_ptr<S3FileSystem>> S3FileSystem::open(const S3Config& given) {
  if (auto valid = given.validate(); !valid) return std::unexpected(std::move(valid.error()));
  S3Config config = given;
  Result<AwsProfile> profile = read_aws_profile(config.profile, [](const char* name) { return std::getenv(name); });
  const bool keys_given = !config.access_key_id.empty();
  if (!profile && !keys_given) return std::unexpected(std::move(profile.error()));
  if (!profile) profile = AwsProfile();
  if (config.region.empty()) config.region = profile->region.empty() ? "us-east-1" : profile->region;
  if (config.endpoint.empty()) config.endpoint = profile->endpoint;
  std::unique_ptr<CredentialSource> credentials;
  if (keys_given) {
    credentials = std::make_unique<CredentialSource>(
        Credentials{config.access_key_id, config.secret_access_key, config.session_token});
  } else if (profile->credentials.access_key_id.empty() || profile->credentials.secret_access_key.empty()) {
    return fail(ErrorCode::config,
                fmt::format("s3fs: no credentials for bucket {}: neither given, nor in AWS_ACCESS_KEY_ID and "
                            "AWS_SECRET_ACCESS_KEY, nor in {}",
                            config.bucket, profile->source));
  } else {
    credentials = std::make_unique<CredentialSource>(config.profile, std::move(profile->credentials));
  }
  return std::unique_ptr<S3FileSystem>(new S3FileSystem(config, std::move(credentials)));
}

S3FileSystem::S3FileSystem(const S3Config& config, std::unique_ptr<CredentialSource> credentials)
    : bucket_(std::make_unique<Endpoint>(config, std::move(credentials))), codec_(config.prefix, config.encoded_chars) {
  traits_.type = "s3fs";
  traits_.identity = identity_of(config, codec_.base());
  traits_.implicit_directories = true;
  traits_.recursive_listing = true;
  traits_.durability = Durability::sync;  // the store acknowledges an object once it is stored
  traits_.listings_include_versions = true;
  traits_.late_apply_bound_ms = kLateApplyMs;
}

std::vector<std::string> S3FileSystem::warnings() const {
  const int64_t ahead_s = bucket_.endpoint().clock_offset_s.load();
  if (std::abs(ahead_s) < kToldClockError_s) return {};
  return {fmt::format("this machine's clock is {} s {} the store's; requests are signed with the store's time",
                      std::abs(ahead_s), ahead_s > 0 ? "behind" : "ahead of")};
}

// --- what is there ---

Result<S3FileSystem::Found> S3FileSystem::look_below(const Context& ctx, PathView path) const {
  const Result<std::string> key = codec_.directory_key(path);
  if (!key) return std::unexpected(key.error());
  Result<ObjectCalls> calls = ObjectCalls::begin(bucket_.endpoint(), ctx);
  if (!calls) return std::unexpected(std::move(calls.error()));
  const auto page = bucket_.page_of(calls->wait(calls->start(Bucket::request_list(*key, false, "", 2))));
  if (!page) return std::unexpected(page.error());
  Found found;
  for (const ListedObject& object : page->objects) (object.key == *key ? found.marker : found.occupied) = true;
  return found;
}

Result<S3FileSystem::Found> S3FileSystem::look(const Context& ctx, PathView path) const {
  if (path.is_root()) {
    Result<Found> found = look_below(ctx, path);
    if (found) found->marker = true;
    return found;
  }
  const Result<std::string> key = codec_.file_key(path);
  if (!key) return std::unexpected(key.error());
  Result<ObjectCalls> calls = ObjectCalls::begin(bucket_.endpoint(), ctx);
  if (!calls) return std::unexpected(std::move(calls.error()));
  const size_t head = calls->start(Bucket::request_head(*key));
  const size_t list = calls->start(Bucket::request_list(*key + "/", false, "", 2));
  Result<std::optional<ObjectMeta>> object = bucket_.meta_of(calls->wait(head));
  const Result<ListingPage> page = bucket_.page_of(calls->wait(list));
  if (!object) return std::unexpected(std::move(object.error()));
  if (!page) return std::unexpected(page.error());
  Found found;
  found.object = *std::move(object);
  for (const ListedObject& below : page->objects) (below.key == *key + "/" ? found.marker : found.occupied) = true;
  return found;
}

Result<void> S3FileSystem::check_not_directory(const Context& ctx, PathView path, bool object_there) const {
  // Each path lock probes many absent lock files, and those are never directories.
  if (is_internal_name(path.name())) return object_there ? Result<void>{} : fail_at(ErrorCode::not_found, path);
  const Result<Found> below = look_below(ctx, path);
  if (!below) return std::unexpected(below.error());
  if (below->marker || below->occupied) return fail_at(ErrorCode::is_a_directory, path);
  return object_there ? Result<void>{} : fail_at(ErrorCode::not_found, path);
}

Result<FileInfo> S3FileSystem::info_of(const Context& ctx, PathView path,
                                       const Result<std::optional<ObjectMeta>>& meta) const {
  if (!meta) return std::unexpected(meta.error());
  if (*meta && (*meta)->size > 0) return file_info(path, **meta);
  const Result<void> no_directory = check_not_directory(ctx, path, meta->has_value());
  if (no_directory) return file_info(path, **meta);
  if (no_directory.error().code == ErrorCode::is_a_directory) return directory_info(path);
  return std::unexpected(no_directory.error());
}

Result<FileInfo> S3FileSystem::stat(const Context& ctx, PathView path) {
  if (path.is_root()) return directory_info(path);
  Result<std::string> key = codec_.file_key(path);
  if (!key) return std::unexpected(std::move(key.error()));
  return info_of(ctx, path, bucket_.head(ctx, *std::move(key)));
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
  if (!keys) return FileSystem::stat_many(ctx, paths);  // one by one: only some of them fail
  Result<ObjectCalls> calls = ObjectCalls::begin(bucket_.endpoint(), ctx);
  if (!calls) return {paths.size(), Result<FileInfo>(std::unexpected(calls.error()))};
  std::vector<Result<FileInfo>> infos(paths.size());
  std::vector<size_t> unclear;  // absent or empty: may be directories
  (void)ask_all(
      *calls, paths.size(), [&](size_t i) { return Bucket::request_head((*keys)[i]); },
      [&](size_t i, Result<S3Answer> answer) -> Result<void> {
        const Result<std::optional<ObjectMeta>> meta = bucket_.meta_of(std::move(answer));
        if (!meta) {
          infos[i] = std::unexpected(meta.error());
          return {};
        }
        infos[i] = *meta ? Result<FileInfo>(file_info(paths[i], **meta)) : fail_at(ErrorCode::not_found, paths[i]);
        if (!*meta || (*meta)->size == 0) unclear.push_back(i);
        return {};
      });
  (void)ask_all(
      *calls, unclear.size(), [&](size_t n) { return Bucket::request_list((*keys)[unclear[n]] + "/", false, "", 1); },
      [&](size_t n, Result<S3Answer> answer) -> Result<void> {
        const size_t i = unclear[n];
        const Result<ListingPage> below = bucket_.page_of(std::move(answer));
        if (!below) {
          infos[i] = std::unexpected(below.error());
        } else if (!below->objects.empty()) {
          infos[i] = directory_info(paths[i]);
        }
        return {};
      });
  return infos;
}

FlaggedResult<std::string> S3FileSystem::version(const Context& ctx, PathView path) {
  if (path.is_root()) return fail_at(ErrorCode::is_a_directory, path);
  const Result<std::string> key = codec_.file_key(path);
  if (!key) return std::unexpected(key.error());
  const Result<std::optional<ObjectMeta>> meta = bucket_.head(ctx, *key);
  if (!meta) return std::unexpected(meta.error());
  if (!*meta || (*meta)->size == 0) {
    if (Result<void> fine = check_not_directory(ctx, path, meta->has_value()); !fine) {
      return std::unexpected(std::move(fine.error()));
    }
  }
  return (*meta)->file_meta().version;
}

// Most stores give the MD5 of what was put in one piece as ETag, with which a version begins.
bool S3FileSystem::proves_content(std::string_view version, std::string_view data) const {
  constexpr size_t kMd5Digits = 32;
  return version.size() > kMd5Digits && version[kMd5Digits] == '-' && version.starts_with(md5_hex(data));
}

FlaggedResult<void> S3FileSystem::chmod(const Context& ctx, PathView path, uint32_t mode) {
  const Result<FileInfo> info = stat(ctx, path);
  return info ? check_fixed_mode(traits_, path, mode, info->mode) : std::unexpected(info.error());
}

// --- reading ---

Result<Bucket::Content> S3FileSystem::fetch(const Context& ctx, PathView path, uint64_t offset, uint64_t size) const {
  if (path.is_root()) return fail_at(ErrorCode::is_a_directory, path);
  const Result<std::string> key = codec_.file_key(path);
  if (!key) return std::unexpected(key.error());
  Result<std::optional<Bucket::Content>> content = std::nullopt;
  {
    Result<ObjectCalls> calls = ObjectCalls::begin(bucket_.endpoint(), ctx);
    if (!calls) return std::unexpected(std::move(calls.error()));
    content = bucket_.content_of(calls->wait(calls->start(Bucket::request_get(*key, offset, size))));
  }
  if (!content) return std::unexpected(std::move(content.error()));
  if (!*content || ((*content)->data.empty() && offset == 0)) {
    if (Result<void> fine = check_not_directory(ctx, path, content->has_value()); !fine) {
      return std::unexpected(std::move(fine.error()));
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
  if (offset >= kMaxOffset) {  // stores count in signed 64 bits; no object goes that far
    const Result<std::string> there = version(ctx, path);
    return there ? Result<Bytes>{std::in_place} : std::unexpected(there.error());
  }
  Result<Bucket::Content> content = fetch(ctx, path, offset, size >= kMaxOffset ? 0 : size);
  if (!content) return std::unexpected(std::move(content.error()));
  return std::move(content->data);
}

std::vector<Result<Bytes>> S3FileSystem::read_many(const Context& ctx, std::span<const PathView> paths) {
  const Result<std::vector<std::string>> keys = file_keys(paths);
  if (!keys) return FileSystem::read_many(ctx, paths);
  std::vector<Result<Bytes>> answers(paths.size());
  std::vector<size_t> unclear;  // absent or empty: may be directories
  {
    Result<ObjectCalls> calls = ObjectCalls::begin(bucket_.endpoint(), ctx);
    if (!calls) return {paths.size(), Result<Bytes>(std::unexpected(calls.error()))};
    (void)ask_all(
        *calls, paths.size(), [&](size_t i) { return Bucket::request_get((*keys)[i], 0, 0); },
        [&](size_t i, Result<S3Answer> answer) -> Result<void> {
          Result<std::optional<Bucket::Content>> content = bucket_.content_of(std::move(answer));
          if (!content) {
            answers[i] = std::unexpected(std::move(content.error()));
          } else if (!*content && is_internal_name(paths[i].name())) {
            answers[i] = fail_at(ErrorCode::not_found, paths[i]);
          } else if (!*content || (*content)->data.empty()) {
            unclear.push_back(i);
          } else {
            answers[i] = std::move((*content)->data);
          }
          return {};
        });
  }
  for (const size_t i : unclear) answers[i] = read(ctx, paths[i], 0, 0);
  return answers;
}

FlaggedResult<std::vector<FileInfo>> S3FileSystem::read_dir(const Context& ctx, PathView path) {
  const Result<std::string> key = codec_.directory_key(path);
  if (!key) return std::unexpected(key.error());
  Entries entries(codec_);
  bool marker = path.is_root();
  const Result<void> listed = bucket_.list(ctx, *key, true, [&](ListingPage&& page) {
    for (const ListedObject& object : page.objects) {
      if (object.key == *key) {
        marker = true;
      } else {
        entries.add_file(std::string_view(object.key).substr(key->size()), object);
      }
    }
    for (const std::string& below : page.prefixes) {
      entries.add_directory(std::string_view(below).substr(key->size(), below.size() - key->size() - 1));
    }
    return true;
  });
  if (!listed) return std::unexpected(listed.error());
  if (!entries.empty() || marker) return std::move(entries).take();
  const Result<std::optional<ObjectMeta>> file = bucket_.head(ctx, key->substr(0, key->size() - 1));
  if (!file) return std::unexpected(file.error());
  return fail_at(*file ? ErrorCode::not_a_directory : ErrorCode::not_found, path);
}

}  // namespace ragfs::s3
