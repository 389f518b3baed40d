#include "openviking/client/stored_files.h"

#include <memory>

#include "ragfs/base/result_macros.h"
#include "ragfs/encryption/encrypted_file_system.h"
#include "ragfs/fs/backend_file_system.h"
#include "ragfs/runtime/setup/factories.h"

namespace ragfs::openviking {
namespace {

Result<std::shared_ptr<FileSystem>> open_mount_of(const StoredFile& file) {
  constexpr uint8_t kLocalKeySource = 1;  // OpenViking's code for a root key in a file
  std::shared_ptr<const KeyRing> keys;
  if (!file.root_key.empty()) {
    if (file.root_key.size() != SecretKey::kBytes)
      return fail(ErrorCode::invalid_argument, "root_key must be 32 bytes");
    keys = std::make_shared<const KeyRing>(SecretKey(file.root_key), kLocalKeySource);
  }
  MountConfig mount;
  mount.path = "/local";
  mount.type = "localfs";
  mount.local_dir = file.directory;
  mount.durability = "none";
  RAGFS_ASSIGN_OR_RETURN(const auto backend, open_backend(mount, CacheConfig()));
  const auto stored = std::make_shared<BackendFileSystem>(backend);
  return with_encryption(stored, stored, keys, PathView::from_normal(mount.path));
}

}  // namespace

Result<std::string> read_stored_file(const StoredFile& file) {
  RAGFS_ASSIGN_OR_RETURN(const Path path, Path::parse(file.path));
  RAGFS_ASSIGN_OR_RETURN(const auto files, open_mount_of(file));
  RAGFS_ASSIGN_OR_RETURN(const Bytes data, files->read(Context(), path, /*offset=*/0, /*size=*/0));
  return std::string(data.view());
}

Result<void> write_stored_file(const StoredFile& file, std::string_view data) {
  RAGFS_ASSIGN_OR_RETURN(const Path path, Path::parse(file.path));
  RAGFS_ASSIGN_OR_RETURN(const auto files, open_mount_of(file));
  RAGFS_RETURN_IF_ERROR(files->write(Context(), path, data, /*offset=*/0, WriteFlag::create));
  return {};
}

}  // namespace ragfs::openviking
