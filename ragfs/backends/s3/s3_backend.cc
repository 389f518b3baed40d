#include "ragfs/backends/s3/s3_backend.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>

#include "ragfs/backends/s3/features/condition_probe.h"
#include "ragfs/backends/s3/features/key_probe.h"
#include "ragfs/backends/s3/features/proxy_probe.h"
#include "ragfs/base/ca_bundle.h"
#include "ragfs/base/drop_value.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/secret_text.h"
#include "ragfs/clients/s3/signature.h"
#include "ragfs/clock.h"
#include "ragfs/fs/utf8.h"

namespace ragfs::s3 {
namespace {

// How long a timed-out write may still take effect. Proxies and stores typically abandon a request after 60 s.
constexpr int64_t kLateApplyMs = 120'000;
constexpr int64_t kClockSkewWarningSeconds = 60;
constexpr int64_t kConditionProbeTimeoutMs = 5'000;
constexpr int64_t kMaxBulkCalls =
    56;  // with the minimum of its two other tasks, a mirror then has 64 changes in flight

// Completes `config` from the environment and the AWS profile, and finds the credentials.
Result<std::unique_ptr<Endpoint>> open_endpoint(S3Config config) {
  // OpenViking's ov.conf and an s3:// URL cannot hold these settings.
  const auto default_from = [](const char* variable, std::string& value) {
    if (const char* const text = std::getenv(variable); text != nullptr && value.empty()) value = text;
  };
  if (config.server_side_encryption != "AES256") default_from("RAGFS_S3_SSE_KMS_KEY_ID", config.sse_kms_key_id);
  default_from("RAGFS_S3_SERVER_SIDE_ENCRYPTION", config.server_side_encryption);
  RAGFS_RETURN_IF_ERROR(config.validate());
  // As in upstream, '/' and non-ASCII characters are never escaped.
  std::erase_if(config.normalize_encoding_chars,
                [](char c) { return c == '/' || static_cast<unsigned char>(c) >= 0x80; });
  const bool keys_given = !config.access_key_id.empty() || config.is_anonymous;  // its keys are empty
  const Result<AwsProfile> profile =
      read_aws_profile(config.profile, [](const char* name) { return std::getenv(name); }, keys_given);
  RAGFS_RETURN_IF_ERROR(profile);
  if (config.region.empty()) config.region = profile->region.empty() ? "us-east-1" : profile->region;
  if (config.endpoint.empty()) config.endpoint = profile->endpoint;
  RAGFS_RETURN_IF_ERROR(check_no_line_break("s3fs region (or AWS_REGION)", config.region));
  RAGFS_RETURN_IF_ERROR(check_no_line_break("s3fs endpoint (or AWS_ENDPOINT_URL)", config.endpoint));
  if (address_has_credentials(config.endpoint)) {
    return fail(ErrorCode::config,
                "s3fs: the endpoint contains a user, password or parameter; give the keys separately");
  }
  if (config.ca_file.empty()) config.ca_file = profile->ca_file;
  if (config.ca_file.empty()) config.ca_file = fallback_ca_bundle();
  if (!config.ca_file.empty()) {  // new connections look for the file again, perhaps after a chdir()
    std::error_code error;
    config.ca_file = std::filesystem::absolute(config.ca_file, error);
    if (error) return fail(ErrorCode::config, fmt::format("s3fs: cannot resolve ca_file: {}", error.message()));
  }
  const HttpLimits limits{config.connect_timeout_ms, config.ca_file, profile->ca_dir, profile->http_proxy};
  Result<std::unique_ptr<CredentialSource>> credentials =
      keys_given
          ? std::make_unique<CredentialSource>(config.access_key_id, config.secret_access_key, config.session_token)
          : CredentialSource::open(config.profile, *profile, config.region, limits);
  if (!credentials) {
    return fail(ErrorCode::config,
                fmt::format("s3fs: no credentials for bucket {}: {}", config.bucket, credentials.error().message));
  }
  return std::make_unique<Endpoint>(config, *std::move(credentials), limits);
}

// The first call writes a temporary object. If the store is unreachable or read-only now, the test is repeated before a
// lock file is written.
bool lacks_put_conditions(const Bucket& bucket) {
  return !supports_put_conditions(bucket, {.deadline = Deadline::in_ms(kConditionProbeTimeoutMs)}).value_or(true);
}

Result<void> check_proxy(const Bucket& bucket) {
  const Context ctx{.deadline = Deadline::in_ms(kConditionProbeTimeoutMs)};
  RAGFS_ASSIGN_OR_RETURN(RequestGroup group, RequestGroup::begin(bucket.endpoint(), ctx));
  return check_current_replies(bucket.endpoint(), group, /*key=*/"");
}

std::vector<std::string> store_warnings(const Bucket& bucket) {
  const bool lacks_conditions = lacks_put_conditions(bucket);  // its responses also reveal the other problems
  std::vector<std::string> warnings;
  if (const Result<void> current = check_proxy(bucket); !current && current.error().code == ErrorCode::read_only) {
    warnings.push_back(current.error().message);
  }
  if (bucket.endpoint().features.ignores_encryption) {
    warnings.emplace_back("the store does not confirm server_side_encryption, so objects may be stored unencrypted");
  }
  const int64_t ahead_s = bucket.endpoint().clock_offset_s.load();
  if (std::abs(ahead_s) >= kClockSkewWarningSeconds) {
    warnings.push_back(
        fmt::format("this machine's clock is {} s {} the store's; requests are signed with the store's time",
                    std::abs(ahead_s), ahead_s > 0 ? "behind" : "ahead of"));
  }
  if (lacks_conditions) {
    warnings.emplace_back(
        "the store does not enforce conditional writes, so lock files, exclusive creates, appends and partial writes "
        "are atomic only among the processes of one user and host, or those with one cache.coordination.redis; a "
        "concurrent write by any other process can be lost. Every cache hit also costs a request, unless only one host "
        "uses the bucket and cache.coordination.single_host is true");
  }
  return warnings;
}

// A version starts with the ETag. On most stores, the ETag of a single-part upload is the MD5 of the content.
bool etag_proves_content(std::string_view version, std::string_view data) {
  constexpr size_t kMd5Digits = 32;
  return version.size() > kMd5Digits && version[kMd5Digits] == '-' &&
         lower_case_etag(version.substr(0, kMd5Digits)) == md5_hex(data);
}

}  // namespace

Result<std::unique_ptr<S3Backend>> S3Backend::open(const S3Config& config) {
  RAGFS_ASSIGN_OR_RETURN(std::unique_ptr<Endpoint> endpoint, open_endpoint(config));
  std::unique_ptr<S3Backend> backend(new S3Backend(std::move(endpoint)));
  if (!config.prefix.starts_with('/')) return backend;
  const Result<bool> kept =
      keeps_leading_slash(backend->bucket_, {.deadline = Deadline::in_ms(config.stall_timeout_ms)});
  if (!kept) {
    return fail(kept.error().code,
                fmt::format("s3fs prefix {}: cannot tell whether the keys have its leading slash: {}", config.prefix,
                            kept.error().message));
  }
  if (*kept) return backend;
  S3Config trimmed = config;
  trimmed.prefix.erase(0, trimmed.prefix.find_first_not_of('/'));
  return open(trimmed);
}

S3Backend::S3Backend(std::unique_ptr<Endpoint> endpoint)
    : bucket_(std::move(endpoint)), codec_(bucket_.config().prefix, bucket_.config().normalize_encoding_chars) {
  traits_.type = "s3fs";
  traits_.identity = identity_of(bucket_.config(), codec_.base());
  traits_.directories = DirectoryModel::prefixes;
  traits_.access_policies = true;
  const auto has_no_key = [codec = codec_](PathView path) {
    return !codec.file_key(path) || !is_valid_utf8(path.text());
  };
  traits_.guarantees = {
      .no_aliases = true,
      .reports_effects = true,
      .listings_include_versions = true,
      .listings_prove_absence = true,
      .unlistable_paths = has_no_key,
      .versions = VersionKind::content,
      .conditions = ConditionSupport::files,
      .late_apply_bound_ms = kLateApplyMs,
      .durability = Durability::sync,  // the store acknowledges an object once it is stored
  };
  traits_.costs = {
      .call = CallCost::high_latency,
      .background_requests = 8,
      .bulk_calls = static_cast<size_t>(std::clamp<int64_t>(bucket_.config().max_calls / 2, 1, kMaxBulkCalls)),
      .lists_subtrees = true,
      .streams_writes = true,
      .conditional_reads = true,
      .batched_removals = true,
      .partial_write = PartialWrite::rewrites_file};

  services_.epoch_store = &epoch_;
  services_.key_lister = &pager_;
  services_.object_locks = this;
  services_.proves_content = etag_proves_content;
  services_.is_unfinished_move = std::bind_front(&ObjectMover::is_unfinished_move, &mover_);
  services_.outage_status = [this] { return bucket_.endpoint().outage.status(Clock::system().monotonic_ns()); };
  services_.warnings = [this] { return store_warnings(bucket_); };
  services_.describe_conditions = [this](const Context& ctx) {
    return bucket_.endpoint().has_responded ? describe_conditions(bucket_, ctx) : Result<std::string>();
  };
}

Result<std::optional<FileKind>> S3Backend::kind_of(const Context& ctx, PathView path) const {
  if (path.is_root()) return FileKind::directory;
  RAGFS_ASSIGN_OR_RETURN(const PathState state, PathProber(bucket_, codec_).probe(ctx, path));
  if (state.is_absent()) return std::nullopt;
  return state.is_dir() ? FileKind::directory : FileKind::file;
}

bool S3Backend::enforces_removal_condition() const { return bucket_.endpoint().features.deletes_only_named_content(); }

bool S3Backend::may_recreate_on_replace(const Context& ctx) const {
  Result<RequestGroup> group = RequestGroup::begin(bucket_.endpoint(), ctx);
  if (group) (void)support_of(bucket_.endpoint(), *group, StoreFeature::existence_condition, /*key=*/"");
  return !bucket_.endpoint().features.enforces(StoreFeature::existence_condition);
}

Result<void> S3Backend::check_right_to_remove(const Context& ctx, PathView dir) const {
  const Result<std::string> prefix = codec_.directory_key(dir);
  return prefix ? bucket_.check_right_to_delete(ctx, *prefix) : Result<void>();  // the lock reports a bad path
}

bool S3Backend::have_file_keys(std::span<const PathView> paths) const {
  return std::ranges::all_of(paths, [this](PathView path) { return codec_.has_file_key(path); });
}

std::vector<Result<std::optional<Bytes>>> S3Backend::read_objects(const Context& ctx,
                                                                  std::span<const Path> paths) const {
  std::vector<Result<std::optional<Bytes>>> found(paths.size());
  std::vector<size_t> valid;
  for (size_t i = 0; i < paths.size(); ++i) {
    if (codec_.has_file_key(paths[i])) valid.push_back(i);
  }
  const auto get_object = [&](size_t n) { return Bucket::get_request(*codec_.file_key(paths[valid[n]]), 0, 0); };
  bucket_.send_all(ctx, valid.size(), get_object, [&](size_t n, Result<S3Response> response) {
    const Result<std::optional<Bucket::Content>> content = bucket_.parse_get(std::move(response));
    if (!content) found[valid[n]] = std::unexpected(content.error());
    if (content && *content) found[valid[n]] = (*content)->data;
  });
  return found;
}

std::vector<Result<FileInfo>> S3Backend::stat_many(const Context& ctx, std::span<const PathView> paths) {
  return have_file_keys(paths) ? reader_.stat_many(ctx, paths) : Backend::stat_many(ctx, paths);
}

// The version comes from the ETag of the response that has the data, so no store has to enforce If-Match on a GET.
Result<FileContent> S3Backend::read(const Context& ctx, PathView path, const ReadRange& range) {
  RAGFS_ASSIGN_OR_RETURN(Bucket::Content content, reader_.read(ctx, path, range));
  return FileContent{.data = std::move(content.data),
                     .meta = content.meta.file_meta(),
                     .range_ignored = content.range_ignored,
                     .is_unchanged = content.is_unchanged};
}

std::vector<Result<Bytes>> S3Backend::read_many(const Context& ctx, std::span<const PathView> paths) {
  return have_file_keys(paths) ? reader_.read_many(ctx, paths) : Backend::read_many(ctx, paths);
}

template <typename R, typename Body>
R S3Backend::mutate(const Context& ctx, const std::vector<PathLockRequest>& requests, const VersionCondition& condition,
                    const Body& body) {
  const Result<PathLockTable::Held> held = locks_.acquire(requests, ctx.deadline);
  RAGFS_RETURN_IF_ERROR(held);
  return track_flags(ctx, condition, [&](TrackedCall& call) -> R { return body(call); });
}

Result<WriteResult> S3Backend::write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                                     WriteFlag flag, const WriteOptions& options) {
  return mutate<Result<WriteResult>>(ctx, {{path, PathLockKind::exact}}, options.condition, [&](TrackedCall& call) {
    return writer_.write(call, path, data, offset, flag, options);
  });
}

Result<WriteResult> S3Backend::write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag,
                                          const WriteOptions& options) {
  const auto lacks_parts = [&] { return bucket_.endpoint().features.lacks(StoreFeature::multipart_upload); };
  if (source.size > bucket_.config().part_bytes && !lacks_parts()) {
    auto written = mutate<Result<WriteResult>>(
        ctx, {{path, PathLockKind::exact}}, options.condition,
        [&](TrackedCall& call) { return writer_.write_whole(call, path, {.source = &source}, flag, options); });
    // The attempt may have shown that the store has no multipart uploads.
    if (written || !lacks_parts()) return written;
  }
  if (source.size > std::max(kMaxRewriteBytes, bucket_.config().part_bytes)) {
    return fail(ErrorCode::too_large,
                fmt::format("{} exceeds 1 GiB, the s3fs limit for a store without multipart uploads", path.text()));
  }
  return Backend::write_from(ctx, path, source, flag, options);
}

std::vector<Result<WriteResult>> S3Backend::write_many(const Context& ctx, std::span<const WriteItem> items) {
  std::vector<PathLockRequest> requests;
  for (const WriteItem& item : items) {
    if (!codec_.has_file_key(item.path)) return Backend::write_many(ctx, items);  // only the invalid paths fail
    requests.push_back({item.path, PathLockKind::exact});
  }
  const Result<PathLockTable::Held> held = locks_.acquire(requests, ctx.deadline);
  if (!held) return {items.size(), Result<WriteResult>(std::unexpected(held.error()))};
  return track_flags(ctx, [&](TrackedCall& call) { return writer_.write_many(call, items); });
}

FlaggedResult<bool> S3Backend::compare_and_swap(const Context& ctx, PathView path, std::string_view expected,
                                                std::optional<std::string_view> replacement,
                                                const VersionCondition& condition) {
  return mutate<FlaggedResult<bool>>(ctx, {{path, PathLockKind::exact}}, condition, [&](TrackedCall& call) {
    return replacement ? writer_.compare_and_write(call, path, expected, *replacement)
                       : remover_.compare_and_remove(call, path, expected, ObjectRemover::Content::unknown);
  });
}

FlaggedResult<bool> S3Backend::remove_known_token(const Context& ctx, PathView file, std::string_view token) {
  return mutate<FlaggedResult<bool>>(ctx, {{file, PathLockKind::exact}}, [&](TrackedCall& call) {
    return remover_.compare_and_remove(call, file, token, ObjectRemover::Content::known_to_match);
  });
}

FlaggedResult<void> S3Backend::set_attributes(const Context& ctx, PathView path, const AttributeChange& change) {
  if (!change.size && !change.touch) return Backend::set_attributes(ctx, path, change);
  return mutate<FlaggedResult<void>>(ctx, {{path, PathLockKind::exact}}, change.condition, [&](TrackedCall& call) {
    return change.size ? writer_.truncate(call, path, *change.size) : writer_.touch(call, path);
  });
}

FlaggedResult<void> S3Backend::mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints) {
  RAGFS_RETURN_IF_ERROR(check_fixed_mode(traits_, path, mode, kDefaultDirMode));
  return mutate<FlaggedResult<void>>(ctx, {{path, PathLockKind::exact}},
                                     [&](TrackedCall& call) { return writer_.mkdir(call, path, hints); });
}

FlaggedResult<void> S3Backend::ensure_parent_dirs(const Context& /*ctx*/, PathView path, uint32_t mode) {
  return check_fixed_mode(traits_, path.parent(), mode, kDefaultDirMode);
}

FlaggedResult<void> S3Backend::remove(const Context& ctx, PathView path, const VersionCondition& condition) {
  return mutate<FlaggedResult<void>>(ctx, {{path, PathLockKind::subtree}}, condition,
                                     [&](TrackedCall& call) { return remover_.remove(call, path); });
}

std::vector<FlaggedResult<void>> S3Backend::remove_many(const Context& ctx, std::span<const PathView> paths) {
  std::vector<PathLockRequest> requests;
  for (const PathView path : paths) requests.push_back({path, PathLockKind::subtree});
  const Result<PathLockTable::Held> held = locks_.acquire(requests, ctx.deadline);
  if (!held) return {paths.size(), FlaggedResult<void>(std::unexpected(held.error()))};
  TrackedCall call{ctx};
  std::vector<FlaggedResult<void>> results = remover_.remove_many(call, paths);
  for (FlaggedResult<void>& result : results) add_flags(result, call.flags);
  return results;
}

FlaggedResult<void> S3Backend::remove_all(const Context& ctx, PathView path, const VersionCondition& /*condition*/) {
  return mutate<FlaggedResult<void>>(ctx, {{path, PathLockKind::subtree}},
                                     [&](TrackedCall& call) { return remover_.remove_all(call, path); });
}

// BackendFileSystem refuses a condition, because the traits lack conditional_tree_changes.
FlaggedResult<void> S3Backend::rename(const Context& ctx, PathView from, PathView to, RenameSource allowed,
                                      const VersionCondition& /*condition*/) {
  const PathLockKind kind = allowed == RenameSource::file ? PathLockKind::exact : PathLockKind::subtree;
  return mutate<FlaggedResult<void>>(ctx, {{from, kind}, {to, kind}},
                                     [&](TrackedCall& call) { return mover_.rename(call, from, to, allowed); });
}

std::vector<Result<WriteResult>> S3Backend::copy_many(const Context& ctx, std::span<const CopyItem> items) {
  const auto is_valid = [&](const CopyItem& item) {
    return codec_.has_file_key(item.from) && codec_.has_file_key(item.to);
  };
  if (items.size() == 1 || !std::ranges::all_of(items, is_valid) || !are_independent(items)) {
    std::vector<Result<WriteResult>> results;
    for (const CopyItem& item : items) {
      const auto copy = [&](TrackedCall& call) { return mover_.copy(call, item); };
      results.push_back(
          mutate<Result<WriteResult>>(ctx, {{item.from, PathLockKind::shared}, {item.to, PathLockKind::exact}}, copy));
    }
    return results;
  }
  std::vector<PathLockRequest> requests;
  for (const CopyItem& item : items) {
    requests.push_back({item.from, PathLockKind::shared});
    requests.push_back({item.to, PathLockKind::exact});
  }
  const Result<PathLockTable::Held> held = locks_.acquire(requests, ctx.deadline);
  if (!held) return {items.size(), Result<WriteResult>(std::unexpected(held.error()))};
  return track_flags(ctx, [&](TrackedCall& call) { return mover_.copy_many(call, items); });
}

// A GET of a key that does not exist. A listing costs ten times as much, and a HEAD cannot tell a missing bucket from a
// missing key.
Result<void> S3Backend::health(Deadline deadline) {
  const std::string key = fmt::format("{}{}health", codec_.base(), kReservedPrefix);
  RAGFS_ASSIGN_OR_RETURN(RequestGroup group, RequestGroup::begin(bucket_.endpoint(), Context{.deadline = deadline}));
  group.fail_fast();
  return drop_value(bucket_.parse_get(group.run(Bucket::get_request(key, 0, 0))));
}

std::vector<BackendMetric> S3Backend::metrics() const {
  std::vector<BackendMetric> series;
  const auto count = [&](const char* name, uint64_t value, std::string_view kind = "") {
    series.push_back({name, static_cast<double>(value)});
    if (!kind.empty()) series.back().labels.emplace_back("kind", kind);
  };
  for (size_t i = 0; i < kS3CallCount; ++i) {
    count("ragfs_s3_requests_total", stats().requests[i], kS3CallNames[i]);
    const LatencySnapshot latency = stats().latencies[i].snapshot();
    if (latency.count == 0) continue;
    series.push_back({"ragfs_s3_request_duration_seconds",
                      static_cast<double>(latency.sum_ns) / 1e9,
                      {{"kind", kS3CallNames[i]}},
                      latency.exported_buckets()});
  }
  const int64_t round_trip_ns = stats().round_trips.median_ns(Clock::system().monotonic_ns());
  series.push_back({"ragfs_s3_round_trip_seconds", static_cast<double>(round_trip_ns) / 1e9});
  count("ragfs_s3_retries_total", stats().retries);
  count("ragfs_s3_errors_total", stats().throttled, "throttled");
  count("ragfs_s3_errors_total", stats().server_errors, "server");
  count("ragfs_s3_errors_total", stats().denied, "denied");
  count("ragfs_s3_errors_total", stats().unreachable, "unreachable");
  count("ragfs_s3_errors_total", stats().lost, "lost");
  count("ragfs_s3_errors_total", stats().stalled, "stalled");
  count("ragfs_s3_sent_bytes_total", stats().sent_bytes);
  count("ragfs_s3_received_bytes_total", stats().received_bytes);
  return series;
}

}  // namespace ragfs::s3
