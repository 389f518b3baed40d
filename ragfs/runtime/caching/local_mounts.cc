#include "ragfs/runtime/caching/local_mounts.h"

#include <filesystem>
#include <utility>

#include "ragfs/backends/local/local_file_system.h"

namespace ragfs {

LocalRoot* local_root_of(const FileSystem& backend) {
  const auto* local = dynamic_cast<const LocalFileSystem*>(&backend);
  return local == nullptr ? nullptr : &local->root();
}

void relocate_mount(const LocalRoot& root, MountedTree& tree, CachedMountConfig& config) {
  const std::string outer = local_root_of(*tree.backend)->path();
  std::error_code error;
  const bool is_nested = std::filesystem::canonical(outer, error) / config.identity_prefix.substr(1) ==
                         std::filesystem::canonical(root.path(), error);
  auto opened = LocalFileSystem::open({.root_dir = is_nested ? outer : root.path()});
  if (!opened || !root.check(PathView())) {
    config.enabled = false;
    return;
  }
  if (!is_nested) config.identity_prefix = "/";
  config.identity = (*opened)->traits().identity;
  tree.config.local_dir = (*opened)->root_dir();
  tree.backend = *std::move(opened);
}

}  // namespace ragfs
