#include "ragfs/mirror/copy_folders.h"

#include <algorithm>
#include <cerrno>
#include <string>

#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/reserved_paths.h"
#include "ragfs/fs/tree_compare.h"
#include "ragfs/fs/walk.h"
#include "ragfs/mirror/trash.h"

namespace ragfs {
namespace {

// A mirror keeps adding entries to a trash folder until its batch of changes ends, and a restore cannot see whether
// that batch has ended. We assume that only the newest folders, up to this number, can still get entries.
constexpr size_t kMaxGrowingFolders = 64;

std::string digits_of(std::string text) {
  std::erase_if(text, [](char c) { return c < '0' || c > '9'; });
  return text;
}

}  // namespace

Result<void> CopyFolders::open() {
  RAGFS_RETURN_IF_ERROR(add_store(trees_.primary));
  if (trees_.backup) RAGFS_RETURN_IF_ERROR(add_store(*trees_.backup));
  if (!options_.uses_trash) return {};
  RAGFS_ASSIGN_OR_RETURN(initial_trash_, list_trash());
  const size_t complete = initial_trash_.size() - std::min(initial_trash_.size(), kMaxGrowingFolders);
  for (size_t i = 0; i < complete; ++i) complete_folders_.insert(initial_trash_[i].root);
  RAGFS_RETURN_IF_ERROR(remember_entries(std::span(initial_trash_).subspan(complete)));
  std::erase_if(initial_trash_, [&](const CopyFolder& folder) { return !is_selected(folder); });
  return {};
}

Result<void> CopyFolders::add_store(const StoredTree& tree) {
  CopyStore& store = stores_.emplace_back(ctx_, tree);
  RAGFS_RETURN_IF_ERROR(store.attributes.load());
  RAGFS_ASSIGN_OR_RETURN(store.record, read_ownership_record(ctx_, *tree.raw));
  store.latest_record = store.record;
  if (store.attributes.has_retry_folders()) has_retries_ = true;
  return {};
}

Result<std::vector<CopyFolder>> CopyFolders::list_trash() const {
  std::vector<CopyFolder> folders;
  for (const CopyStore& store : stores_) {
    RAGFS_ASSIGN_OR_RETURN(const std::vector<Path> roots, list_trash_folders(ctx_, *store.tree.raw));
    for (const Path& root : roots) folders.push_back({&store, root});
  }
  std::ranges::sort(folders, {}, &CopyFolder::root);
  return folders;
}

Result<void> CopyFolders::remember_entries(std::span<const CopyFolder> folders) {
  std::vector<Result<std::vector<uint64_t>>> entries(folders.size());
  run_in_parallel(ctx_, concurrency_, folders.size(), [&](size_t i) {
    // Start with the newest folder, because it is the most likely to get new entries while we are listing.
    const size_t newest_first = folders.size() - 1 - i;
    entries[newest_first] = list_entries(folders[newest_first]);
  });
  for (size_t i = 0; i < folders.size(); ++i) {
    if (!entries[i] && entries[i].error().sys_errno == EACCES) {
      // Ignore a trash folder that we may not read because it belongs to another user. If the restore needs that
      // folder, it reports the error later, when it reads the folder.
      complete_folders_.insert(folders[i].root);
      continue;
    }
    RAGFS_RETURN_IF_ERROR(entries[i]);
    initial_entries_.insert(entries[i]->begin(), entries[i]->end());
  }
  return {};
}

Result<std::vector<uint64_t>> CopyFolders::list_entries(const CopyFolder& folder) const {
  std::vector<uint64_t> hashes;
  const Result<FileInfo> top = stat(folder, root_);
  if (!top && is_absence(top.error().code)) return hashes;
  RAGFS_RETURN_IF_ERROR(top);
  const Path stored = *Path::concat(folder.root, root_);
  hashes.push_back(hash64(stored.text()));
  if (!top->is_dir()) return hashes;
  WalkSource listings(*folder.store->tree.raw, ctx_);
  const auto visit = [&](const WalkItem& item) -> Result<bool> {
    hashes.push_back(hash64(item.path.text()));
    return true;
  };
  const Result<void> walked = walk(listings, stored, {.reach = WalkReach::all_listings}, visit);
  if (!walked && !is_absence(walked.error().code)) return std::unexpected(walked.error());
  return hashes;
}

std::vector<CopyFolder> CopyFolders::current() const {
  if (!trees_.backup) return {};
  return {CopyFolder{&stores_.back(), Path()}};
}

Result<std::vector<CopyFolder>> CopyFolders::list_trash_again() {
  // Read the attribute table before listing the trash. When a mirror successfully retries a failed removal or
  // overwrite, it moves the copy from one trash folder to another. If the table shows no pending retry, all such moves
  // have finished, so the listing cannot miss a copy.
  AttributeTable& attributes = stores_.back().attributes;
  RAGFS_RETURN_IF_ERROR(attributes.load());
  if (attributes.has_retry_folders()) has_retries_ = true;
  RAGFS_ASSIGN_OR_RETURN(std::vector<CopyFolder> folders, list_trash());
  std::erase_if(folders, [&](const CopyFolder& folder) {
    return !is_selected(folder) && complete_folders_.contains(folder.root);
  });
  std::ranges::reverse(folders);
  return folders;
}

bool CopyFolders::has_arrived(const CopyFolder& folder, PathView path) const {
  if (!folder.is_trash() || complete_folders_.contains(folder.root)) return false;
  return !initial_entries_.contains(hash64(Path::concat(folder.root, path)->text()));
}

bool CopyFolders::is_selected(const CopyFolder& folder) const {
  return !folder.is_trash() || !options_.trash_since || digits_of(folder.root.text()) >= *options_.trash_since;
}

// Only a restore of the whole mount omits the backup's data that the mirror did not write. If the user asks for a
// specific path, such data is restored too, because it may be an older backup that another program has made.
bool CopyFolders::is_unrelated(const CopyFolder& folder, PathView path) const {
  if (!root_.is_root() || folder.is_trash()) return false;
  return !folder.store->record.is_restorable(path) && !folder.store->latest_record.is_restorable(path);
}

// Reads the ownership record again if it does not show a listed entry as the mirror's, because a running mirror may
// have just created that entry. A mirror adds a name to the record before it writes there, so a record that is read
// after the listing has the name.
Result<void> CopyFolders::on_listing(const CopyFolder& folder, PathView dir, const std::vector<FileInfo>& entries) {
  const auto seems_unrelated = [&](const FileInfo& entry) {
    const Result<Path> path = Path::join(dir, entry.name);
    return path && !is_reserved_path(*path) && is_unrelated(folder, *path);
  };
  if (folder.is_trash() || folder.store->record.owns(dir) || std::ranges::none_of(entries, seems_unrelated)) return {};
  CopyStore& backup = stores_.back();
  RAGFS_ASSIGN_OR_RETURN(backup.latest_record, read_ownership_record(ctx_, *backup.tree.raw));
  return {};
}

Result<FileInfo> CopyFolders::stat(const CopyFolder& folder, PathView path) const {
  const Result<Path> stored = Path::concat(folder.root, path);
  if (!stored || is_reserved_path(path)) return fail_at(ErrorCode::not_found, path);
  RAGFS_ASSIGN_OR_RETURN(FileInfo info, folder.store->tree.plain->stat(ctx_, *stored));
  RAGFS_ASSIGN_OR_RETURN(const std::optional<PathView> alias, folder.store->names.find_alias(*stored));
  if (alias) return fail_at(ErrorCode::not_found, path);
  return info;
}

// A mirror saves the attribute table only at the end of a batch, so the mode of a copy that has just moved to the trash
// is still stored under the copy's old path. If the table has no mode for the path in the trash, this function
// therefore uses the mode of the old path. It does not if the copy was in the trash before the restore began, and a
// different copy is now at the old path, because the mode then belongs to that other copy.
uint32_t CopyFolders::mode_of(const CopyFolder& folder, PathView path, const FileInfo& copy) const {
  const AttributeTable& attributes = folder.store->attributes;
  const Path stored = *Path::concat(folder.root, path);
  const std::optional<uint32_t> old_path_mode = attributes.get(path).mode;
  if (attributes.get(stored).mode || !old_path_mode) return attributes.mode_of(stored, copy);
  const bool is_older_version = !has_arrived(folder, path) && has_other_version(folder, path, copy);
  return is_older_version ? attributes.implied_mode(copy) : *old_path_mode;
}

bool CopyFolders::has_other_version(const CopyFolder& folder, PathView path, const FileInfo& copy) const {
  FileSystem& raw = *folder.store->tree.raw;
  const Result<FileInfo> current_copy = raw.stat(ctx_, path);
  if (!current_copy) return false;
  if (current_copy->is_dir() || copy.is_dir()) return current_copy->kind != copy.kind;
  DigestCache digests;
  const ComparedTree tree(raw, digests, "backup");
  return !have_same_bytes(tree.open(ctx_, path), tree.open(ctx_, *Path::concat(folder.root, path))).value_or(true);
}

}  // namespace ragfs
