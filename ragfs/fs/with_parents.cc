#include "ragfs/fs/with_parents.h"

#include <map>

namespace ragfs {

FlaggedResult<void> create_missing_parents(FileSystem& fs, const Context& ctx, PathView path) {
  Context uncached = ctx;
  uncached.bypass.cache = true;
  return fs.ensure_parent_dirs(uncached, path, kDefaultDirMode);
}

std::vector<Result<WriteResult>> write_many_with_parents(FileSystem& fs, const Context& ctx,
                                                         std::span<const WriteItem> items) {
  std::vector<Result<WriteResult>> results = fs.write_many(ctx, items);
  std::map<PathView, FlaggedResult<void>> parents;
  std::vector<WriteItem> repeated;
  std::vector<size_t> indexes;
  for (size_t i = 0; i < items.size(); ++i) {
    if (!lacks_parent(results[i])) continue;
    const auto [parent, is_new] = parents.try_emplace(items[i].path.parent());
    if (is_new) parent->second = create_missing_parents(fs, ctx, items[i].path);
    if (parent->second) {
      repeated.push_back(items[i]);
      indexes.push_back(i);
    } else {
      results[i] = std::unexpected(parent->second.error());
    }
  }
  if (repeated.empty()) return results;
  std::vector<Result<WriteResult>> written = fs.write_many(ctx, repeated);
  for (size_t n = 0; n < indexes.size(); ++n) results[indexes[n]] = std::move(written[n]);
  return results;
}

}  // namespace ragfs
