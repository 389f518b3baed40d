// The methods of FileLockStore that make the LockFileCache forget a token once another process can take it over (adopt
// it). The invalidation log does not show an adoption, so the cache would otherwise keep reporting the token as ours.
#include "ragfs/locks/manager/file_lock_store.h"
#include "ragfs/locks/manager/held_lock_file.h"

namespace ragfs {

// Makes the LockFileCache forget the tokens of all lock files of `owner`, not only those of the lock set that is being
// handed off. The process that takes over that lock set can also take over the owner's other lock files; see create().
// For the same reason, none of these locks may rely on another one from now on.
void FileLockStore::expect_adoption(const std::string& owner) {
  std::vector<FilePtr> owned;
  {
    const MutexLock lock(mutex_);
    for (const auto& [key, file] : files_) {
      if (file->owner == owner) owned.push_back(file);
    }
    // Also remember in offered_names_ which lock files the receiver of the lock set will be told about. Take them from
    // grants_, because the receiver is also told about the files whose locks we have lost, and files_ lacks those.
    for (auto at = first_grant_of(owner); at != grants_.end() && std::get<0>(at->first) == owner; ++at) {
      for (const Reference& reference : at->second) offered_names_[owner].insert(reference.file->name);
    }
  }
  for (const FilePtr& file : owned) {
    if (!io_.is_in_object_store(file->name)) continue;
    releases_.wait_for(file->path, /*tree=*/true);
    const Exclusive exclusive(*this, *file);
    io_.forget_token(file->name);  // only now, because a running renewal would make the cache remember its token
    detach_nested(*file);
  }
}

// A file without references is being taken over, and adopt() records that only afterwards.
bool FileLockStore::has_private_token(const File& file) const {
  if (file.has_had_gap) return false;
  const MutexLock lock(mutex_);
  return !file.is_offered() && file.stored.owner == file.holder && !offered_names_.contains(file.owner);
}

// Creates the lock file. If an earlier handoff of a lock set named this file, the process that received the handoff can
// take over even the new token, because it has the same owner. The invalidation log would not show that takeover, so
// the LockFileCache must not remember the new token as ours.
Result<void> FileLockStore::create_file(const File& file, const LockToken& token, bool make_parents) {
  const auto is_offered = [&] {
    const MutexLock lock(mutex_);
    const auto names = offered_names_.find(file.owner);
    return names != offered_names_.end() && names->second.contains(file.name);
  };
  Result<void> created = io_.create(file.name, token, make_parents);
  if (is_offered()) io_.forget_token(file.name);
  return created;
}

void FileLockStore::forget_offers_unless_granted(const std::string& owner) {
  const MutexLock lock(mutex_);
  const auto grant = first_grant_of(owner);
  if (grant == grants_.end() || std::get<0>(grant->first) != owner) offered_names_.erase(owner);
}

}  // namespace ragfs
