#include "ragfs/mirror/backup_store.h"

#include <fmt/format.h>

#include "ragfs/backends/local/local_root.h"
#include "ragfs/base/backoff.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/one_shot_event.h"
#include "ragfs/encryption/encrypted_file_system.h"
#include "ragfs/fs/backend_file_system.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

// Returns false if another process has created the file first.
Result<bool> create_exclusively(const Context& ctx, FileSystem& files, PathView path, std::string_view content) {
  const Result<WriteResult> created = files.write(ctx, path, content, 0, WriteFlag::create_new);
  if (!created && created.error().code != ErrorCode::already_exists) return std::unexpected(created.error());
  return created.has_value();
}

}  // namespace

Result<std::shared_ptr<Backend>> BackupStore::backend() {
  std::shared_ptr<Backend> current;
  {
    const ForkSafeLock lock(mutex_);
    current = backend_;
  }
  if (current == nullptr) {
    const Result<std::shared_ptr<Backend>> opened = options_.open_backend();
    if (!opened) return opened;
    const ForkSafeLock lock(mutex_);
    if (backend_ == nullptr) backend_ = *opened;
    current = backend_;
  }
  if (LocalRoot* const root = current->services().local_root) {
    root->follow();
    const ForkSafeLock lock(mutex_);
    if (std::exchange(root_changes_, root->changes()) != root->changes()) last_record_.clear();  // another directory
  }
  return current;
}

Result<std::shared_ptr<FileSystem>> BackupStore::open(const Context& ctx, bool initialize) {
  const Result<std::shared_ptr<Backend>> opened = backend();
  if (!opened) return std::unexpected(opened.error());
  std::shared_ptr<FileSystem> stored = std::make_shared<BackendFileSystem>(*opened);
  const std::shared_ptr<const KeyRing>& keys = options_.keys;
  const Path guard_path = *Path::parse(kStorageGuardName);
  Result<Bytes> guard = stored->read(ctx, guard_path, 0, 0);
  if (!guard && guard.error().code == ErrorCode::not_found) {
    if (!initialize) return stored;
    // EncryptedFileSystem would refuse to create the guard file next to unrelated plaintext.
    const Result<std::string> content = keys ? keys->seal(kSystemAccount, "") : Result<std::string>();
    if (!content) return std::unexpected(content.error());
    const Result<bool> created = create_exclusively(ctx, *stored, guard_path, *content);
    if (!created) return std::unexpected(created.error());
    was_empty_ = true;
    guard = stored->read(ctx, guard_path, 0, 0);
  }
  if (!guard) return std::unexpected(guard.error());
  if (is_sealed(guard->view()) != (keys != nullptr)) {
    return fail(
        ErrorCode::invalid_data,
        fmt::format("backend storage shape mismatch: the backup is {}encrypted; change its setting, or empty it",
                    keys ? "not " : ""));
  }
  if (keys == nullptr) return stored;
  Result<std::shared_ptr<FileSystem>> files = with_encryption(stored, stored, keys, options_.mount);
  if (!files && files.error().code == ErrorCode::config) files.error().code = ErrorCode::invalid_data;  // another key
  return files;
}

Result<OwnershipRecord> BackupStore::decode_record(const Result<Bytes>& stored) {
  if (!stored) {
    if (stored.error().code != ErrorCode::not_found) return std::unexpected(stored.error());
    const ForkSafeLock lock(mutex_);
    return OwnershipRecord::decode(last_record_).value_or(OwnershipRecord());
  }
  Result<OwnershipRecord> record = OwnershipRecord::decode(stored->view());
  if (record) return record;
  return fail(ErrorCode::invalid_data,
              fmt::format("{} in the backup {}; delete it", kMirrorRecordPath, record.error().message));
}

Result<OwnershipRecord> BackupStore::read_record(const Context& ctx, FileSystem& files) {
  return decode_record(files.read(ctx, PathView::from_normal(kMirrorRecordPath), 0, 0));
}

Result<OwnershipRecord> BackupStore::update_record(const Context& ctx, FileSystem& files, const RecordEdit& edit) {
  constexpr int kMaxRecordAttempts = 20;
  const PathView path = PathView::from_normal(kMirrorRecordPath);
  Backoff backoff(5, 200);
  for (int attempt = 0; attempt < kMaxRecordAttempts && !ctx.should_stop(); ++attempt) {
    const Result<Bytes> stored = files.read(ctx, path, 0, 0);
    Result<OwnershipRecord> record = decode_record(stored);
    if (!record) return record;
    if (const Result<void> edited = edit(*record); !edited) return std::unexpected(edited.error());
    std::string bytes = record->encode();
    if (bytes.size() > OwnershipRecord::kMaxBytes) {
      return fail(ErrorCode::too_large, fmt::format("{} is full; move top-level files into directories", path.text()));
    }
    Result<bool> written = true;
    if (!stored) written = create_exclusively(ctx, files, path, bytes);
    if (stored && stored->view() != bytes) written = files.compare_and_write(ctx, path, stored->view(), bytes);
    if (!written && written.error().code != ErrorCode::would_block) return std::unexpected(written.error());
    if (written.value_or(false)) {
      const ForkSafeLock lock(mutex_);
      last_record_ = std::move(bytes);
      return record;
    }
    OneShotEvent().wait_until(Deadline::earlier(ctx.deadline, Deadline::in_ns(backoff.next_ns())));
  }
  return fail(ErrorCode::would_block, fmt::format("{}: too many concurrent modifications", path.text()));
}

void BackupStore::load_digests(const Context& ctx, FileSystem& files) {
  if (has_loaded_digests_) return;
  Result<Bytes> bytes = files.read(ctx, PathView::from_normal(kMirrorDigestsPath), 0, 0);
  if (bytes && options_.keys) bytes = options_.keys->open({&kSystemAccount, 1}, bytes->view());
  if (bytes) (void)digests_.merge(bytes->view());
  has_loaded_digests_ = true;
}

void BackupStore::save_digests(const Context& ctx, FileSystem& files) {
  if (!has_unsaved_digests()) return;
  Result<std::string> bytes = digests_.encode();
  if (options_.keys) bytes = options_.keys->seal(kSystemAccount, *bytes);  // `files` does not encrypt internal files
  if (bytes) (void)files.write(ctx, PathView::from_normal(kMirrorDigestsPath), *bytes, 0, WriteFlag::create);
}

}  // namespace ragfs
