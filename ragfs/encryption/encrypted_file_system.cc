#include "ragfs/encryption/encrypted_file_system.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <optional>
#include <utility>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/slack.h"
#include "ragfs/base/sleep.h"
#include "ragfs/encryption/gated_file_system.h"
#include "ragfs/encryption/storage_sample.h"
#include "ragfs/fs/byte_range.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/search/grep.h"
#include "ragfs/fs/tracked_call.h"

namespace ragfs {
namespace {

// try_read() runs on an event loop, so larger files are left to read().
constexpr size_t kMaxTryReadBytes = size_t{64} << 10;
constexpr int kMaxAttempts = 1000;  // of a compare-and-swap loop
// A partial write or truncate holds the whole file in memory.
constexpr uint64_t kMaxPartialWriteBytes = uint64_t{1} << 30;
// How many files are checked for plaintext when the storage has no guard file.
constexpr int kMaxProbedFiles = 1000;

PathView guard_path() { return PathView::from_normal("/backend_meta.json"); }

std::string_view first_component(PathView path) {
  const std::string_view rest = path.text().substr(1);
  return rest.substr(0, rest.find('/'));
}

void use_plaintext_size(FileInfo& info) {
  if (info.kind == FileKind::file && info.size >= kSealedOverheadBytes && !is_internal_name(info.name)) {
    info.size -= kSealedOverheadBytes;
  }
}

void to_plaintext_listing(PathView dir, std::vector<FileInfo>& entries) {
  if (dir.is_root()) std::erase_if(entries, [](const FileInfo& info) { return info.name == kStorageGuardName; });
  std::ranges::for_each(entries, use_plaintext_size);
}

Result<WriteResult> plaintext_write_result(Result<WriteResult> result, size_t content_bytes) {
  if (!result) return result;
  result->bytes = content_bytes;
  result->meta.size = content_bytes;
  return result;
}

// The inner file system reports the size of the ciphertext that it copied.
Result<WriteResult> plaintext_copy_result(Result<WriteResult> result) {
  if (!result || result->meta.size < kSealedOverheadBytes) return result;
  result->meta.size -= kSealedOverheadBytes;
  result->bytes = result->meta.size;
  return result;
}

Context bypassing_cache(const Context& ctx) {
  Context uncached = ctx;
  uncached.bypass.cache = true;
  return uncached;
}

// Protects the guard file. Without it, the storage could be mounted and written without encryption. With other
// contents, the storage could not be mounted at all.
Result<void> check_not_guard(PathView path) {
  if (path.text() != guard_path().text()) return {};
  return fail(ErrorCode::invalid_operation,
              fmt::format("{} marks the storage as encrypted and cannot be changed or removed", path.text()));
}

Result<void> check_not_guard(PathView from, PathView to) {
  Result<void> allowed = check_not_guard(from);
  return allowed ? check_not_guard(to) : allowed;
}

std::unexpected<Error> storage_mismatch(FileSystem& storage, std::string_view reason) {
  return fail(ErrorCode::config,
              fmt::format("backend storage shape mismatch for '{}': {}", storage.traits().type, reason));
}

// Errors: those of the backend, if they leave the state unknown.
Result<GuardState> read_guard(FileSystem& backend, Deadline deadline) {
  Context ctx;
  ctx.deadline = deadline;
  const Result<Bytes> guard = backend.read(ctx, guard_path(), 0, 0);
  if (guard) return is_sealed(guard->view()) ? GuardState::encrypted : GuardState::unencrypted;
  const Error& error = guard.error();
  if (is_absence(error.code) || error.code == ErrorCode::is_a_directory) return GuardState::unencrypted;
  // A denial without an errno means invalid credentials, which may be renewed.
  if (error.code != ErrorCode::permission_denied || error.sys_errno == 0) return std::unexpected(error);
  // An empty guard marks unencrypted storage, so it need not be readable.
  const Result<FileInfo> info = backend.stat(ctx, guard_path());
  if (info) return info->size > 0 ? GuardState::unreadable : GuardState::unencrypted;
  // S3 also denies access to a missing key, unless the user may list it.
  const ErrorCode code = info.error().code;
  if (is_absence(code) || code == ErrorCode::permission_denied) return GuardState::unencrypted;
  return std::unexpected(info.error());
}

Result<void> check_unencrypted(FileSystem& backend, GuardState state) {
  if (state == GuardState::unencrypted) return {};
  if (state == GuardState::encrypted) {
    return storage_mismatch(backend, "its files are encrypted, and no root key was given");
  }
  return fail(
      ErrorCode::permission_denied,
      fmt::format("{} shows whether the storage is encrypted; allow this user to read it", guard_path().text()));
}

// Returns `content` with `data` written at `offset`.
Result<std::string> patched_plaintext(PathView path, std::string_view content, std::string_view data, uint64_t offset) {
  if (offset > kMaxPartialWriteBytes || data.size() > kMaxPartialWriteBytes) {
    return fail(
        ErrorCode::full,
        fmt::format("{}: partial writes to an encrypted file are limited to 1 GiB; write the whole file", path.text()));
  }
  std::string next(content);
  if (data.empty()) return next;  // an empty write does not extend the file
  next.resize(std::max<size_t>(next.size(), offset + data.size()));
  data.copy(next.data() + offset, data.size());
  return next;
}

}  // namespace

EncryptedFileSystem::EncryptedFileSystem(std::shared_ptr<FileSystem> inner, std::shared_ptr<const KeyRing> keys,
                                         KeyRule rule)
    : FileSystemWrapper(std::move(inner)),
      keys_(std::move(keys)),
      record_(*inner_, *keys_, guard_path()),
      rule_(rule),
      traits_(inner_->traits()) {
  traits_.encrypted = true;
  traits_.ripgrep_semantics = false;  // as upstream: without a filter, grep() here searches every file
  traits_.costs.streams_writes = false;
  traits_.costs.partial_write = PartialWrite::rewrites_file;
  traits_.costs.reads_whole = true;  // a range read decrypts the whole file
}

Result<std::shared_ptr<EncryptedFileSystem>> EncryptedFileSystem::open(std::shared_ptr<FileSystem> inner,
                                                                       std::shared_ptr<const KeyRing> keys,
                                                                       KeyRule rule) {
  std::unique_ptr<EncryptedFileSystem> fs(new EncryptedFileSystem(std::move(inner), std::move(keys), rule));
  RAGFS_RETURN_IF_ERROR(fs->check_storage());
  return fs;
}

// The ring must have the root keys of an existing guard file. If there is no such file, up to kMaxProbedFiles files are
// checked for plaintext, and the guard file is then created.
Result<void> EncryptedFileSystem::check_storage() {
  const Context ctx;
  const Result<Bytes> guard = inner_->read(ctx, guard_path(), 0, 0);
  if (guard) {
    if (!is_sealed(guard->view())) {
      return storage_mismatch(*inner_, "it was previously mounted without encryption and contains unencrypted files");
    }
    const Result<void> has_keys = record_.check(guard->view());
    if (!has_keys) return storage_mismatch(*inner_, has_keys.error().message);
    return {};
  }
  if (guard.error().code != ErrorCode::not_found) return std::unexpected(guard.error());
  RAGFS_ASSIGN_OR_RETURN(const StorageSample sample, sample_storage(*inner_, kMaxProbedFiles));
  if (!sample.plaintext.empty()) {
    return storage_mismatch(*inner_,
                            fmt::format("it contains unencrypted files, such as {}", sample.plaintext[0].text()));
  }
  // A guard file with a wrong key would make later mounts reject the right one.
  const auto is_readable = [&](const Path& path) { return read(ctx, path, 0, 1).has_value(); };
  if (!sample.sealed.empty() && std::ranges::none_of(sample.sealed, is_readable)) {
    return storage_mismatch(
        *inner_, fmt::format("the root key does not decrypt its files, such as {}", sample.sealed[0].text()));
  }
  RAGFS_RETURN_IF_ERROR(record_.sealing_key(ctx.deadline));
  return {};
}

Result<GuardState> read_guard_at_start(FileSystem& backend) {
  constexpr int64_t kTimeoutMs = 1'000;
  return read_guard(backend, Deadline::in_ms(with_slack(kTimeoutMs)));
}

Result<std::shared_ptr<FileSystem>> with_encryption(std::shared_ptr<FileSystem> storage,
                                                    const std::shared_ptr<FileSystem>& backend,
                                                    std::shared_ptr<const KeyRing> keys, PathView path,
                                                    const std::optional<Result<GuardState>>& guard) {
  if (keys != nullptr) {
    const KeyRule rule = path.text() == "/local" ? KeyRule::by_account : KeyRule::system_account;
    return EncryptedFileSystem::open(std::move(storage), std::move(keys), rule);
  }
  const Result<GuardState> state = guard ? *guard : read_guard_at_start(*backend);
  if (state) {
    RAGFS_RETURN_IF_ERROR(check_unencrypted(*backend, *state));
    return storage;
  }
  if (is_interrupted()) return std::unexpected(state.error());
  // Storage that is down must not prevent the start, so the check is made up for before the first use.
  return std::make_shared<GatedFileSystem>(std::move(storage), [backend](Deadline deadline) -> Result<void> {
    RAGFS_ASSIGN_OR_RETURN(const GuardState later, read_guard(*backend, deadline));
    return check_unencrypted(*backend, later);
  });
}

std::string_view EncryptedFileSystem::account_of(PathView path) const {
  return rule_ == KeyRule::system_account || path.is_root() ? kSystemAccount : first_component(path);
}

bool EncryptedFileSystem::uses_same_key(PathView a, PathView b) const {
  return !is_internal_name(a.name()) && !is_internal_name(b.name()) && account_of(a) == account_of(b);
}

Result<std::string> EncryptedFileSystem::seal(const Context& ctx, PathView path, std::string_view content) {
  RAGFS_RETURN_IF_ERROR(check_not_guard(path));
  const Result<RootKeyId> key = record_.sealing_key(ctx.deadline);
  if (!key) {
    const Error& error = key.error();
    return fail(error.code, fmt::format("{}: cannot record the new root key: {}", path.text(), error.message),
                error.sys_errno);
  }
  return keys_->seal(account_of(path), content, *key);
}

Result<Bytes> EncryptedFileSystem::unseal(const Context& ctx, PathView path, const Bytes& stored,
                                          bool may_block) const {
  RAGFS_RETURN_IF_ERROR(check_header(path, stored.view()));
  // The file predates encryption, or another program has stored it. Upstream RAGFS also returns such files unchanged.
  if (!is_sealed(stored.view())) return stored;
  // The file may have been written through another mount, or by upstream RAGFS with the caller's account.
  const std::array<std::string_view, 4> accounts = {account_of(path), kSystemAccount, first_component(path),
                                                    ctx.account};
  Result<Bytes> content =
      may_block ? keys_->open(accounts, stored.view()) : keys_->try_open(accounts, stored.view(), nullptr);
  if (!content) content.error().message = fmt::format("{}: {}", path.text(), content.error().message);
  return content;
}

SourceCheck EncryptedFileSystem::source_check(const Context& ctx) const {
  return {*inner_, bypassing_cache(ctx),
          [this, &ctx](PathView path, const Bytes& stored) { return unseal(ctx, path, stored); }};
}

Result<bool> EncryptedFileSystem::read_modify_write(const Context& ctx, PathView path,
                                                    const VersionCondition& condition, const Transform& transform) {
  const Context uncached = bypassing_cache(ctx);
  for (int attempt = 0; attempt < kMaxAttempts && !ctx.deadline.expired(); ++attempt) {
    RAGFS_ASSIGN_OR_RETURN(const Bytes stored, inner_->read(uncached, path, 0, 0));
    RAGFS_ASSIGN_OR_RETURN(Bytes content, unseal(ctx, path, stored));
    RAGFS_ASSIGN_OR_RETURN(const std::optional<std::string> next,
                           transform(std::exchange(content, {}).view()));  // frees it early
    if (!next) return false;
    RAGFS_ASSIGN_OR_RETURN(const std::string sealed, seal(ctx, path, *next));
    Result<bool> replaced = inner_->compare_and_write(ctx, path, stored.view(), sealed, condition);
    if (replaced && *replaced) return true;
    if (!replaced && replaced.error().code != ErrorCode::would_block) return replaced;
    // would_block: another writer has locked the file until its sync finishes. Back off; a mismatch is retried at once.
    if (!replaced) sleep_until(Deadline::in_ns(int64_t{10'000} * attempt));
  }
  return fail(ErrorCode::would_block, fmt::format("{}: too many concurrent modifications; retry later", path.text()));
}

FlaggedResult<void> EncryptedFileSystem::create(const Context& ctx, PathView path) {
  if (is_internal_name(path.name())) return inner_->create(ctx, path);
  auto created = write(ctx, path, "", 0, WriteFlag::create_new);
  return created ? Result<void>{} : std::unexpected(std::move(created.error()));
}

FlaggedResult<void> EncryptedFileSystem::remove(const Context& ctx, PathView path, const VersionCondition& condition) {
  RAGFS_RETURN_IF_ERROR(check_not_guard(path));
  if (!path.is_root()) return inner_->remove(ctx, path, condition);
  // The hidden guard file must not make the root appear non-empty.
  RAGFS_ASSIGN_OR_RETURN(const auto entries, read_dir(ctx, path));
  if (!entries.empty()) return fail_at(ErrorCode::directory_not_empty, path);
  return fail(ErrorCode::invalid_operation, "the root cannot be removed");
}

std::vector<FlaggedResult<void>> EncryptedFileSystem::remove_many(const Context& ctx, std::span<const PathView> paths) {
  const auto is_special = [](PathView path) { return path.is_root() || !check_not_guard(path); };
  return std::ranges::any_of(paths, is_special) ? FileSystem::remove_many(ctx, paths) : inner_->remove_many(ctx, paths);
}

FlaggedResult<void> EncryptedFileSystem::remove_all(const Context& ctx, PathView path,
                                                    const VersionCondition& condition) {
  RAGFS_RETURN_IF_ERROR(check_not_guard(path));
  if (!path.is_root()) return inner_->remove_all(ctx, path, condition);
  // Remove everything except the guard file, which read_internal_dir() omits.
  RAGFS_ASSIGN_OR_RETURN(const auto entries, read_internal_dir(ctx, path));
  TrackedCall call{ctx};
  for (const FileInfo& entry : entries) {
    RAGFS_ASSIGN_OR_RETURN(const Path child, Path::parse("/" + entry.name));
    Result<void> removed = inner_->remove_all(ctx, child);
    if (removed || removed.error().effect == Effect::complete) call.effect = Effect::partial;
    if (!removed && removed.error().code != ErrorCode::not_found) return call.finish(std::move(removed));
  }
  return {};
}

Result<Bytes> EncryptedFileSystem::read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) {
  if (is_internal_name(path.name())) return inner_->read(ctx, path, offset, size);
  RAGFS_ASSIGN_OR_RETURN(const Bytes stored, inner_->read(ctx, path, 0, 0));
  Result<Bytes> content = unseal(ctx, path, stored);
  if (content && (offset != 0 || size != 0)) content = byte_range(*std::move(content), offset, size);
  return content;
}

std::optional<Bytes> EncryptedFileSystem::try_read(const Context& ctx, PathView path) {
  std::optional<Bytes> stored = inner_->try_read(ctx, path);
  if (is_internal_name(path.name())) return stored;
  if (!stored || stored->size() > kMaxTryReadBytes) return std::nullopt;
  Result<Bytes> content = unseal(ctx, path, *stored, /*may_block=*/false);
  if (!content) return std::nullopt;  // read() reports the error
  return std::move(*content);
}

Result<FileContent> EncryptedFileSystem::read_range(const Context& ctx, PathView path, const ReadRange& range) {
  if (is_internal_name(path.name())) return inner_->read_range(ctx, path, range);
  Result<FileContent> file = inner_->read_range(ctx, path, {.expected_version = range.expected_version});
  if (!file) return file;
  RAGFS_ASSIGN_OR_RETURN(Bytes content, unseal(ctx, path, file->data));
  file->meta.size = content.size();
  file->data = byte_range(std::move(content), range.offset, range.size);
  return file;
}

Result<WriteResult> EncryptedFileSystem::write(const Context& ctx, PathView path, std::string_view data,
                                               uint64_t offset, WriteFlag flag, const WriteOptions& options) {
  if (is_internal_name(path.name())) return inner_->write(ctx, path, data, offset, flag, options);
  // `none` (a write at `offset`) and `append` change part of an existing file. All other flags write the whole file.
  if (flag != WriteFlag::none && flag != WriteFlag::append) {
    RAGFS_ASSIGN_OR_RETURN(const std::string sealed, seal(ctx, path, data));
    return plaintext_write_result(inner_->write(ctx, path, sealed, offset, flag, options), data.size());
  }
  const auto patch = [&](std::string_view content) -> Result<std::optional<std::string>> {
    const uint64_t at = flag == WriteFlag::append ? content.size() : offset;
    RAGFS_ASSIGN_OR_RETURN(std::string next, patched_plaintext(path, content, data, at));
    return next;
  };
  RAGFS_RETURN_IF_ERROR(read_modify_write(ctx, path, options.condition, patch));
  const Result<FileInfo> info = stat(ctx, path);
  if (!info) return WriteResult{data.size(), {.is_exact = false}};  // an error would make the caller write again
  return WriteResult{data.size(),
                     {.size = info->size,
                      .mode = info->mode,
                      .mtime_ns = info->mtime_ns,
                      .version = inner_->version(ctx, path).value_or(std::string())}};
}

FlaggedResult<bool> EncryptedFileSystem::compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                                           std::string_view replacement,
                                                           const VersionCondition& condition) {
  if (is_internal_name(path.name())) return inner_->compare_and_write(ctx, path, expected, replacement, condition);
  auto modified = read_modify_write(ctx, path, condition, [&](std::string_view content) {
    return Result<std::optional<std::string>>(content == expected ? std::optional(std::string(replacement))
                                                                  : std::nullopt);
  });
  if (!modified && modified.error().code == ErrorCode::not_found) return false;
  return modified;
}

FlaggedResult<bool> EncryptedFileSystem::compare_and_remove(const Context& ctx, PathView path,
                                                            std::string_view expected,
                                                            const VersionCondition& condition) {
  RAGFS_RETURN_IF_ERROR(check_not_guard(path));
  if (is_internal_name(path.name())) return inner_->compare_and_remove(ctx, path, expected, condition);
  const Result<Bytes> stored = inner_->read(bypassing_cache(ctx), path, 0, 0);
  if (!stored && stored.error().code == ErrorCode::not_found) return false;
  RAGFS_RETURN_IF_ERROR(stored);
  RAGFS_ASSIGN_OR_RETURN(const Bytes content, unseal(ctx, path, *stored));
  return content.view() == expected ? inner_->compare_and_remove(ctx, path, stored->view(), condition) : false;
}

FlaggedResult<void> EncryptedFileSystem::truncate(const Context& ctx, PathView path, uint64_t size,
                                                  const VersionCondition& condition) {
  if (is_internal_name(path.name())) return inner_->truncate(ctx, path, size, condition);
  auto modified =
      read_modify_write(ctx, path, condition, [&](std::string_view content) -> Result<std::optional<std::string>> {
        if (size > kMaxPartialWriteBytes && size > content.size()) return fail_at(ErrorCode::full, path);
        std::string next(content.substr(0, size));
        next.resize(size);
        return next;
      });
  return modified ? Result<void>{} : std::unexpected(std::move(modified.error()));
}

FlaggedResult<void> EncryptedFileSystem::touch(const Context& ctx, PathView path) {
  if (is_internal_name(path.name())) return inner_->touch(ctx, path);
  // For a missing file, inner_->touch() would create an empty file that is not sealed.
  Result<void> created = create(ctx, path);
  if (created || created.error().code != ErrorCode::already_exists) return created;
  return inner_->touch(ctx, path);
}

FlaggedResult<std::vector<FileInfo>> EncryptedFileSystem::read_dir(const Context& ctx, PathView path,
                                                                   const ReadDirOptions& options) {
  auto entries = inner_->read_dir(ctx, path, options);
  if (entries) to_plaintext_listing(path, *entries);
  return entries;
}

std::optional<std::vector<FileInfo>> EncryptedFileSystem::try_read_dir(const Context& ctx, PathView path,
                                                                       const ReadDirOptions& options) {
  auto entries = inner_->try_read_dir(ctx, path, options);
  if (entries) to_plaintext_listing(path, *entries);
  return entries;
}

Result<std::vector<FileInfo>> EncryptedFileSystem::read_internal_dir(const Context& ctx, PathView path,
                                                                     const ReadDirOptions& options) {
  auto entries = inner_->read_internal_dir(ctx, path, options);
  if (entries) to_plaintext_listing(path, *entries);
  return entries;
}

Result<FileInfo> EncryptedFileSystem::stat(const Context& ctx, PathView path) {
  Result<FileInfo> info = inner_->stat(ctx, path);
  if (info) use_plaintext_size(*info);
  return info;
}

std::optional<FileInfo> EncryptedFileSystem::try_stat(const Context& ctx, PathView path) {
  std::optional<FileInfo> info = inner_->try_stat(ctx, path);
  if (info) use_plaintext_size(*info);
  return info;
}

std::vector<Result<Bytes>> EncryptedFileSystem::read_many(const Context& ctx, std::span<const PathView> paths) {
  std::vector<Result<Bytes>> results = inner_->read_many(ctx, paths);
  for (size_t i = 0; i < results.size(); ++i) {
    if (results[i] && !is_internal_name(paths[i].name())) results[i] = unseal(ctx, paths[i], *results[i]);
  }
  return results;
}

std::vector<Result<FileInfo>> EncryptedFileSystem::stat_many(const Context& ctx, std::span<const PathView> paths) {
  std::vector<Result<FileInfo>> results = inner_->stat_many(ctx, paths);
  for (Result<FileInfo>& info : results) {
    if (info) use_plaintext_size(*info);
  }
  return results;
}

std::vector<Result<std::vector<FileInfo>>> EncryptedFileSystem::read_dir_many(const Context& ctx,
                                                                              std::span<const PathView> paths) {
  auto listings = inner_->read_dir_many(ctx, paths);
  for (size_t i = 0; i < listings.size(); ++i) {
    if (listings[i]) to_plaintext_listing(paths[i], *listings[i]);
  }
  return listings;
}

FlaggedResult<std::vector<DirectoryListing>> EncryptedFileSystem::read_dirs_below(const Context& ctx, PathView path,
                                                                                  const ListingRange& range) {
  auto listings = inner_->read_dirs_below(ctx, path, range);
  if (!listings) return listings;
  for (auto& [dir, entries] : *listings) to_plaintext_listing(dir, entries);
  return listings;
}

std::vector<Result<WriteResult>> EncryptedFileSystem::write_many(const Context& ctx, std::span<const WriteItem> items) {
  // Writing the files one by one rejects only the guard file.
  if (std::ranges::any_of(items, [](const WriteItem& item) { return !check_not_guard(item.path); })) {
    return FileSystem::write_many(ctx, items);
  }
  std::vector<std::string> sealed;
  std::vector<WriteItem> stored(items.begin(), items.end());
  sealed.reserve(items.size());  // `stored` points into its strings
  for (WriteItem& item : stored) {
    if (is_internal_name(item.path.name())) continue;
    Result<std::string> ciphertext = seal(ctx, item.path, item.data);
    if (!ciphertext) return {items.size(), Result<WriteResult>(std::unexpected(std::move(ciphertext.error())))};
    item.data = sealed.emplace_back(std::move(*ciphertext));
  }
  std::vector<Result<WriteResult>> results = inner_->write_many(ctx, stored);
  for (size_t i = 0; i < results.size(); ++i) {
    results[i] = plaintext_write_result(std::move(results[i]), items[i].data.size());
  }
  return results;
}

Result<void> EncryptedFileSystem::move_by_rewriting(const Context& ctx, PathView from, PathView to) {
  const Context uncached = bypassing_cache(ctx);
  for (int attempt = 0; attempt < kMaxAttempts && !ctx.deadline.expired(); ++attempt) {
    RAGFS_ASSIGN_OR_RETURN(const Bytes stored, inner_->read(uncached, from, 0, 0));
    RAGFS_ASSIGN_OR_RETURN(const Bytes content, unseal(ctx, from, stored));
    RAGFS_ASSIGN_OR_RETURN(auto written, write(ctx, to, content.view(), 0, WriteFlag::create));
    if (const Result<FileInfo> source = inner_->stat(uncached, from); source && source->mode != written.meta.mode) {
      RAGFS_RETURN_IF_ERROR(inner_->chmod(ctx, to, source->mode & 0777));
    }
    const Result<bool> removed = inner_->compare_and_remove(ctx, from, stored.view());
    if (removed && *removed) return {};
    if (!removed && removed.error().code == ErrorCode::not_supported) return inner_->remove(ctx, from);
    if (!removed && removed.error().code != ErrorCode::would_block) return std::unexpected(removed.error());
  }
  return fail(ErrorCode::would_block, fmt::format("{}: too many concurrent modifications; retry later", from.text()));
}

FlaggedResult<void> EncryptedFileSystem::rename(const Context& ctx, PathView from, PathView to,
                                                const VersionCondition& condition) {
  RAGFS_RETURN_IF_ERROR(check_not_guard(from, to));
  if (uses_same_key(from, to)) {
    RAGFS_RETURN_IF_ERROR(source_check(ctx).before_move(from, to));
    return inner_->rename(ctx, from, to, condition);
  }
  // The accounts differ, or a name is internal. A file must be rewritten unless it is unencrypted under both names.
  RAGFS_ASSIGN_OR_RETURN(const FileInfo info, inner_->stat(bypassing_cache(ctx), from));
  const bool both_plain = is_internal_name(from.name()) && is_internal_name(to.name());
  if (!info.is_dir()) {
    if (both_plain) return inner_->rename(ctx, from, to, condition);
    if (!condition.is_set()) return move_by_rewriting(ctx, from, to);
    return fail(ErrorCode::not_supported, fmt::format("{}: a move to another key cannot check a version", from.text()));
  }
  // The files in a directory are not re-encrypted, so only an empty directory can move to another account.
  if (account_of(from) == account_of(to)) return inner_->rename(ctx, from, to, condition);
  RAGFS_ASSIGN_OR_RETURN(const auto entries, inner_->read_dir(bypassing_cache(ctx), from));
  if (entries.empty()) return inner_->rename(ctx, from, to, condition);
  return fail(ErrorCode::invalid_operation,
              fmt::format("{}: its files are encrypted for {}; copy them to {} and remove the source", from.text(),
                          account_of(from), to.text()));
}

FlaggedResult<void> EncryptedFileSystem::replace(const Context& ctx, PathView from, PathView to) {
  RAGFS_RETURN_IF_ERROR(check_not_guard(from, to));
  if (!uses_same_key(from, to)) return FileSystem::replace(ctx, from, to);  // calls rename(), which re-encrypts
  RAGFS_RETURN_IF_ERROR(source_check(ctx).before_move(from, to));
  return inner_->replace(ctx, from, to);
}

Result<WriteResult> EncryptedFileSystem::copy(const Context& ctx, PathView from, PathView to) {
  RAGFS_RETURN_IF_ERROR(check_not_guard(to));
  if (!uses_same_key(from, to)) return FileSystem::copy(ctx, from, to);
  RAGFS_RETURN_IF_ERROR(source_check(ctx).before_copy(from));
  return plaintext_copy_result(inner_->copy(ctx, from, to));
}

std::vector<Result<WriteResult>> EncryptedFileSystem::copy_many(const Context& ctx, std::span<const CopyItem> items) {
  const auto can_copy_ciphertext = [&](const CopyItem& item) {
    return check_not_guard(item.to).has_value() && uses_same_key(item.from, item.to);
  };
  if (!std::ranges::all_of(items, can_copy_ciphertext)) return FileSystem::copy_many(ctx, items);
  // FileSystem::copy_many() calls copy() for each item, so that only the bad items fail.
  if (source_check(ctx).fails_for_any(items)) return FileSystem::copy_many(ctx, items);
  std::vector<Result<WriteResult>> copied = inner_->copy_many(ctx, items);
  for (Result<WriteResult>& result : copied) result = plaintext_copy_result(std::move(result));
  return copied;
}

Result<std::vector<TreeEntry>> EncryptedFileSystem::tree(const Context& ctx, PathView path,
                                                         const TreeOptions& options) {
  TreeOptions inner_options = options;
  // The guard file is omitted, so request one more entry to still reach node_limit.
  uint64_t remaining = options.node_limit.value_or(UINT64_MAX);
  if (path.is_root() && remaining > 0 && remaining < UINT64_MAX) ++*inner_options.node_limit;
  std::vector<TreeEntry> entries;
  inner_options.on_entry = [&](TreeEntry&& entry) {
    if (entry.path == guard_path().text()) return true;
    use_plaintext_size(entry.info);
    if (options.on_entry) return options.on_entry(std::move(entry)) && --remaining > 0;
    entries.push_back(std::move(entry));
    return --remaining > 0;
  };
  RAGFS_RETURN_IF_ERROR(inner_->tree(ctx, path, inner_options));
  return entries;
}

Result<GlobPage> EncryptedFileSystem::glob(const Context& ctx, PathView path, std::string_view pattern,
                                           const GlobOptions& options) {
  const auto is_guard = [&](const GlobEntry& entry) { return entry.path == guard_path().text(); };
  GlobOptions inner_options = options;
  if (options.on_entry) {
    inner_options.on_entry = [&](GlobEntry&& entry) { return is_guard(entry) || options.on_entry(std::move(entry)); };
  }
  Result<GlobPage> page = inner_->glob(ctx, path, pattern, inner_options);
  if (page) std::erase_if(page->entries, is_guard);
  return page;
}

Result<void> EncryptedFileSystem::grep(const Context& ctx, PathView path, const GrepOptions& options,
                                       const GrepSink& sink) {
  const auto decode = [this, ctx](PathView file, const Bytes& stored) { return unseal(ctx, file, stored); };
  const GrepDecoder decoder{.decode = decode, .unlisted = guard_path()};
  GrepOptions inner_options = options;
  inner_options.decoder = &decoder;
  return inner_->grep(ctx, path, inner_options, sink);
}

}  // namespace ragfs
