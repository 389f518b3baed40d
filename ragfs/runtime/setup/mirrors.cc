#include "ragfs/runtime/setup/mirrors.h"

#include <utility>

#include "ragfs/encryption/encrypted_file_system.h"
#include "ragfs/fs/backend_file_system.h"
#include "ragfs/mirror/mirrored_file_system.h"
#include "ragfs/runtime/mount_manager.h"
#include "ragfs/runtime/setup/factories.h"

namespace ragfs {

Result<std::vector<std::shared_ptr<Mirror>>> open_mirrors(const OpenedMount& mount,
                                                          const std::shared_ptr<const KeyRing>& keys,
                                                          const std::shared_ptr<Log>& log) {
  constexpr int64_t kCheckTimeoutMs = 1'000;
  const MountConfig& config = mount.config;
  std::vector<std::shared_ptr<Mirror>> mirrors;
  if (config.backups.empty()) return mirrors;
  const auto stored = std::make_shared<BackendFileSystem>(mount.backend);
  auto files = with_encryption(stored, stored, keys, mount.path);
  if (!files) return std::unexpected(std::move(files.error()));
  const auto primary = std::make_shared<PrimaryStore>(mount.backend, *std::move(files), mount.path);
  for (const MountConfig& backup : config.backups) {
    BackupStore::Options options{.mount = mount.path,
                                 .name = backup.name,
                                 .type = backup.type,
                                 .detail = detail_of(backup),
                                 .open_backend = [backup] { return open_backend(backup, CacheConfig()); },
                                 .keys = backup.encrypted ? keys : nullptr,
                                 .has_empty_directories = backup.s3.directory_marker_mode != "none"};
    mirrors.push_back(
        std::make_shared<Mirror>(primary, std::move(options), config.watch ? config.backup_compare_ms : 0, log));
    if (!config.watch) continue;  // a short command that only reads never opens its backups
    const Result<void> checked = mirrors.back()->check_encryption(Deadline::in_ms(kCheckTimeoutMs));
    if (!checked) return std::unexpected(checked.error());
  }
  return mirrors;
}

std::shared_ptr<FileSystem> with_mirrors(std::shared_ptr<FileSystem> files,
                                         const std::vector<std::shared_ptr<Mirror>>& mirrors) {
  if (mirrors.empty()) return files;
  return std::make_shared<MirroredFileSystem>(std::move(files), [mirrors](PathView path, ChangeScope scope) {
    for (const auto& mirror : mirrors) mirror->add_change(path, scope);
  });
}

}  // namespace ragfs
