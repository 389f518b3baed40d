#include "ragfs/mirror/verifier.h"

#include <optional>

#include "ragfs/base/result_macros.h"
#include "ragfs/fs/reserved_paths.h"

namespace ragfs {
namespace {

std::optional<BackupProblem> problem_of(const ComparedPath& item, const TreePair& trees, const OwnershipRecord& record,
                                        const AttributeTable& attributes) {
  switch (item.state) {
    case PathState::missing: return BackupProblem::missing;
    case PathState::different: return BackupProblem::different;
    case PathState::extra:
      if (record.owns(item.path) || trees.has_copies(record, item.path).value_or(true)) return BackupProblem::surplus;
      return std::nullopt;
    case PathState::equal:
      if (!record.is_restorable(item.path)) return BackupProblem::missing;
      if (!trees.has_same_mode(item, attributes)) return BackupProblem::mode;
      return std::nullopt;
    case PathState::unreadable: return std::nullopt;
  }
  return std::nullopt;
}

std::string_view reason_to_skip(const TreePair& trees, PathView path, const FileInfo& info) {
  if (trees.primary.is_excluded(path)) return "temporary or internal data";
  return info.is_dir() ? "the backup stores no empty directories" : "a symlink or special file";
}

}  // namespace

Result<void> verify_backup(const TreePair& trees, const BackupVerifySinks& sinks) {
  RAGFS_ASSIGN_OR_RETURN(const OwnershipRecord record, read_ownership_record(trees.ctx, *trees.copies.raw));
  AttributeTable attributes(trees.ctx, *trees.copies.raw);
  RAGFS_RETURN_IF_ERROR(attributes.load());
  const auto on_skipped = [&](PathView path, const FileInfo& info) {
    if (sinks.on_skipped && !is_reserved_path(path)) sinks.on_skipped(path, reason_to_skip(trees, path, info));
  };
  Result<void> readable;
  const auto visit = [&](const ComparedPath& item) -> Result<void> {
    if (item.state == PathState::unreadable && readable) readable = std::unexpected(*item.error);
    const std::optional<BackupProblem> problem = problem_of(item, trees, record, attributes);
    if (problem && sinks.on_problem) sinks.on_problem(item.path, *problem);
    if (item.source != nullptr && !item.source->is_dir() && sinks.on_file) sinks.on_file(item.source->size);
    return {};
  };
  RAGFS_RETURN_IF_ERROR(trees.compare(PathView(), {.read_all = true, .on_skipped = on_skipped}, visit));
  return readable;
}

}  // namespace ragfs
