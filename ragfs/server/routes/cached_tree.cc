#include "ragfs/server/routes/cached_tree.h"

#include <fmt/format.h>

#include <string>

namespace ragfs::server {

std::optional<std::vector<TreeEntry>> try_small_tree(Services& services, const Context& ctx, PathView path,
                                                     TreeOptions options) {
  constexpr size_t kMaxTotalPathBytes = 32 << 10;  // keeps a ListReply in memory, even if every byte is escaped
  const MountTable& table = services.instance.table();
  const Result<Mount> mount = table.mount_of(path);
  if (!mount || !table.mounts_below(path).empty()) return std::nullopt;

  std::vector<TreeEntry> entries;
  size_t path_bytes = 0;
  bool fits = true;
  const auto add = [&](const TreeNode& node) {
    const Result<Path> child = Path::parse(fmt::format("{}/{}/{}", mount->path.text(), node.dir, node.name));
    fits = child && path_bytes + child->text().size() <= kMaxTotalPathBytes;
    if (!fits) return false;
    path_bytes += child->text().size();
    entries.push_back({child->text(), std::string(child->view().relative_to(path).text().substr(1)), node.info()});
    return true;
  };
  options.max_try_entries = kMaxFastPathEntries;
  const bool is_cached = mount->file_system->try_tree(ctx, path.relative_to(mount->path), options, add);
  if (!is_cached || !fits) return std::nullopt;
  return entries;
}

}  // namespace ragfs::server
