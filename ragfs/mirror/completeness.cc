#include "ragfs/mirror/completeness.h"

#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"
#include "ragfs/mirror/record_file.h"
#include "ragfs/mirror/round.h"

namespace ragfs {
namespace {

Path incomplete_mark_path() { return *Path::join(PathView::from_normal(kMirrorStatePath), "incomplete"); }

Result<void> remove_incomplete_mark(Round& round) {
  FileSystem& raw = *round.trees.copies.raw;
  RAGFS_ASSIGN_OR_RETURN(const bool is_marked, is_marked_incomplete(round.trees.ctx, raw));
  // Keep the "incomplete" marker while the backup is on hold after a large loss in the primary. The lost files may
  // include some that had never been copied.
  if (!is_marked || round.record().is_held()) return {};
  RAGFS_RETURN_IF_ERROR(round.lease.renew());
  const Result<void> removed = raw.remove(round.trees.ctx, incomplete_mark_path());
  return !removed && is_absence(removed.error().code) ? Result<void>() : removed;
}

}  // namespace

Result<bool> is_marked_incomplete(const Context& ctx, FileSystem& raw) {
  RAGFS_ASSIGN_OR_RETURN(const std::optional<Bytes> mark, read_if_present(ctx, raw, incomplete_mark_path()));
  return mark.has_value();
}

Result<void> mark_incomplete(const Context& ctx, FileSystem& raw) {
  return update_file(ctx, raw, incomplete_mark_path(), [](const std::optional<Bytes>&) -> Result<std::string> {
    return "This backup lacks files. Run `ragfs backup verify --repair` on its primary.\n";
  });
}

Result<void> update_incomplete_mark(Round& round) {
  if (round.failed.empty()) return remove_incomplete_mark(round);
  for (const auto& [path, change] : round.failed.paths()) {
    RAGFS_ASSIGN_OR_RETURN(const std::optional<FileInfo> copy, round.trees.find_copy(PathView::from_normal(path)));
    if (copy) continue;
    RAGFS_RETURN_IF_ERROR(round.lease.renew());
    return mark_incomplete(round.trees.ctx, *round.trees.copies.raw);
  }
  return {};
}

Result<void> unmark_if_complete(Round& round) {
  const Result<void> compared = round.trees.compare(PathView(), {}, [](const ComparedPath& item) -> Result<void> {
    if (item.state == PathState::equal || item.state == PathState::extra) return {};
    return fail_at(ErrorCode::not_found, item.path);
  });
  return compared ? remove_incomplete_mark(round) : Result<void>();
}

}  // namespace ragfs
