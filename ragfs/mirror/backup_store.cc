#include "ragfs/mirror/backup_store.h"

#include <fmt/format.h>

#include "ragfs/backends/local/local_root.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/encryption/encrypted_file_system.h"
#include "ragfs/fs/backend_file_system.h"
#include "ragfs/fs/file_system_wrapper.h"
#include "ragfs/fs/names.h"
#include "ragfs/mirror/record_file.h"

namespace ragfs {
namespace {

// Sends the mutations to `writer`, and all other calls to `reader`. Both file systems access the same storage.
class SplitFileSystem final : public ForwardingFileSystem<SplitFileSystem> {
 public:
  SplitFileSystem(std::shared_ptr<FileSystem> reader, std::shared_ptr<FileSystem> writer)
      : ForwardingFileSystem(std::move(reader)), writer_(std::move(writer)) {}

  auto forward(Operation operation, const Context&, const auto& call) {
    return call(is_mutation(operation) ? *writer_ : *inner_);
  }

 private:
  const std::shared_ptr<FileSystem> writer_;
};

}  // namespace

Result<std::shared_ptr<Backend>> BackupStore::backend(OnOutage on_outage) {
  const size_t index = std::to_underlying(on_outage);
  std::shared_ptr<Backend> current;
  {
    const ForkSafeLock lock(mutex_);
    current = backends_[index];
  }
  if (current == nullptr) {
    RAGFS_ASSIGN_OR_RETURN(const std::shared_ptr<Backend> opened, options_.open_backend(on_outage));
    const ForkSafeLock lock(mutex_);
    if (backends_[index] == nullptr) backends_[index] = opened;
    current = backends_[index];
  }
  if (LocalRoot* const root = current->services().local_root) root->follow();
  return current;
}

Result<void> BackupStore::create() {
  if (options_.open_placeholder() == nullptr) return {};
  RAGFS_RETURN_IF_ERROR(backend(OnOutage::fail));
  if (options_.open_placeholder() == nullptr) return {};
  return fail(ErrorCode::io, options_.host_path + " was removed while it was open; bring it back, and restart");
}

Result<std::shared_ptr<FileSystem>> BackupStore::open_raw(OnOutage on_outage) {
  std::shared_ptr<Backend> opened = options_.open_placeholder();
  if (opened == nullptr) {
    RAGFS_ASSIGN_OR_RETURN(opened, backend(OnOutage::fail));
  }
  const std::shared_ptr<FileSystem> failing = std::make_shared<BackendFileSystem>(opened);
  if (on_outage == OnOutage::fail || !options_.can_wait_for_outages) return failing;
  RAGFS_ASSIGN_OR_RETURN(const std::shared_ptr<Backend> waiting, backend(OnOutage::wait));
  return std::make_shared<SplitFileSystem>(std::make_shared<BackendFileSystem>(waiting), failing);
}

Result<BackupStore::Opened> BackupStore::open(const Context& ctx, OnOutage on_outage) {
  RAGFS_ASSIGN_OR_RETURN(const std::shared_ptr<FileSystem> raw, open_raw(on_outage));
  const bool is_encrypted = options_.keys != nullptr;
  RAGFS_ASSIGN_OR_RETURN(const std::optional<Bytes> guard, read_if_present(ctx, *raw, *Path::parse(kStorageGuardName)));
  if (guard && is_sealed(guard->view()) != is_encrypted) {
    return fail(ErrorCode::invalid_data,
                fmt::format("backend storage shape mismatch: the backup is {}",
                            is_encrypted ? "not encrypted; set `encrypted: false` for it, or choose new storage"
                                         : "encrypted; configure its root key, and do not set `encrypted: false`"));
  }
  if (!guard || !is_encrypted) return Opened{{raw, raw}, guard.has_value()};
  Result<std::shared_ptr<FileSystem>> plain = with_encryption(raw, raw, options_.keys, options_.mount);
  // with_encryption() fails with `config` if the backup was encrypted with another key. Report that as invalid_data,
  // which is the error of open() for any mismatch of the encryption.
  if (!plain && plain.error().code == ErrorCode::config) plain.error().code = ErrorCode::invalid_data;
  RAGFS_RETURN_IF_ERROR(plain);
  return Opened{{.raw = raw, .plain = *plain, .is_encrypted = true}, /*has_guard=*/true};
}

// Writes backend_meta.json, the file that shows whether the backup is encrypted. It bypasses EncryptedFileSystem, which
// would refuse to create that file if the backup already holds unencrypted files of another program.
Result<void> BackupStore::create_guard(const Context& ctx, FileSystem& raw) const {
  std::string content;
  if (options_.keys != nullptr) {
    RAGFS_ASSIGN_OR_RETURN(content, options_.keys->seal(kSystemAccount, ""));
  }
  const Result<WriteResult> created =
      raw.write(ctx, *Path::parse(kStorageGuardName), content, 0, WriteFlag::create_new);
  if (!created && created.error().code != ErrorCode::already_exists) return std::unexpected(created.error());
  return {};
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
  // Encrypt the digests here, because `files` does not encrypt internal files.
  if (options_.keys) bytes = options_.keys->seal(kSystemAccount, *bytes);
  if (bytes) (void)files.write(ctx, PathView::from_normal(kMirrorDigestsPath), *bytes, 0, WriteFlag::create);
}

}  // namespace ragfs
