#include "ragfs/fs/agent_context.h"

#include <fmt/format.h>

#include <utility>

#include "ragfs/base/result_macros.h"

namespace ragfs {

Result<std::vector<WrittenFile>> write_context(FileSystem& fs, const Context& ctx, PathView directory,
                                               const ContextFiles& files) {
  std::vector<WrittenFile> written;
  std::vector<std::string_view> values;
  const std::pair<std::string_view, std::optional<std::string_view>> parts[] = {
      {files.content_name, files.content}, {kAbstractName, files.abstract}, {kOverviewName, files.overview}};
  for (const auto& [name, value] : parts) {
    if (!value) continue;
    RAGFS_ASSIGN_OR_RETURN(Path path, Path::join(directory, name));
    written.push_back({std::move(path), WriteResult()});
    values.push_back(*value);
  }
  if (written.empty()) {
    return fail(ErrorCode::invalid_operation,
                fmt::format("{}: no content, abstract or overview was given", directory.text()));
  }
  std::vector<WriteItem> items;
  for (size_t i = 0; i < written.size(); ++i) items.push_back({written[i].path, values[i]});
  RAGFS_RETURN_IF_ERROR(check_distinct(items));
  RAGFS_RETURN_IF_ERROR(fs.ensure_parent_dirs(ctx, items.front().path, kDefaultDirMode));
  std::vector<Result<WriteResult>> results = fs.write_many(ctx, items);
  for (size_t i = 0; i < written.size(); ++i) written[i].result = std::move(results[i]);
  return written;
}

}  // namespace ragfs
