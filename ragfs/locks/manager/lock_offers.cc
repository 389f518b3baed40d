// The methods of FileLockStore that keep the LockFileCache from trusting a token which another process can adopt.
#include "ragfs/locks/manager/file_lock_store.h"
#include "ragfs/locks/manager/held_lock_file.h"

namespace ragfs {

// An adopter can also take over the owner's nested locks; see create().
void FileLockStore::expect_adoption(const std::string& owner) {
  std::vector<std::string> names;
  {
    const MutexLock lock(mutex_);
    for (const auto& [key, file] : files_) {
      if (file->owner == owner) names.push_back(file->name);
    }
    // A handoff also names the files that are lost, and only the grants still have those.
    for (auto at = first_grant_of(owner); at != grants_.end() && std::get<0>(at->first) == owner; ++at) {
      for (const Reference& reference : at->second) offered_names_[owner].insert(reference.file->name);
    }
  }
  for (const std::string& name : names) io_.forget_token(name);
}

// A handoff stays valid for as long as its files have tokens of its owner, even if those files were created anew.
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
