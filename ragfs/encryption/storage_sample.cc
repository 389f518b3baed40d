#include "ragfs/encryption/storage_sample.h"

#include "ragfs/base/result_macros.h"
#include "ragfs/encryption/sealed_file.h"
#include "ragfs/fs/walk.h"

namespace ragfs {
namespace {

// /_system/tasks or /ACCOUNT/_system/tasks
bool is_task_directory(PathView path) {
  return path.text().ends_with("/_system/tasks") && path.parent().parent().text().rfind('/') == 0;
}

}  // namespace

Result<StorageSample> sample_storage(FileSystem& storage, size_t max_files) {
  const Context ctx;
  StorageSample sample;
  WalkSource source(storage, ctx);
  // This user need not be able to read everything. For example, lost+found belongs to root.
  WalkRules rules{.on_unreadable = [](PathView) {}, .may_end_early = true};
  rules.enter = [](const WalkItem& item) { return !is_task_directory(item.path); };
  const Result<void> walked = walk(source, PathView(), rules, [&](const WalkItem& item) -> Result<bool> {
    if (item.info->kind != FileKind::file || item.info->size == 0) return true;
    const Result<Bytes> prefix = storage.read(ctx, item.path, 0, kSealedOverheadBytes);
    if (!prefix && (prefix.error().code == ErrorCode::permission_denied || is_absence(prefix.error().code))) {
      return true;
    }
    RAGFS_RETURN_IF_ERROR(prefix);
    (is_sealed(prefix->view()) ? sample.sealed : sample.plaintext).emplace_back(item.path);
    return sample.sealed.size() + sample.plaintext.size() < max_files;
  });
  RAGFS_RETURN_IF_ERROR(walked);
  return sample;
}

}  // namespace ragfs
