// LockMark: the mark with which a lock set makes this node revalidate the locked paths, for as long as it holds them.
//
// The holder of a lock must see the changes of an earlier holder, even if that holder has not announced them in the
// log. Nobody needs that after the release, so the mark can end. The cache entries that it has rejected meanwhile stay
// rejected, because their readers may have seen newer data. All other entries return to their usual age limit.
// Thread safety: end() may be called from any thread. The object may outlive its Coordinator, and may be destroyed in a
// child of fork().
#pragma once

#include <cstdint>
#include <memory>
#include <span>

#include "ragfs/coordination/invalidation_log.h"

namespace ragfs {

class Coordinator;

class LockMark {
 public:
  // Appends the mark. If that fails, the node raises its floor instead, which end() does not undo.
  LockMark(const std::shared_ptr<Coordinator>& coordinator, std::span<const ObjectId> objects);
  // Without an earlier end(), the mark stays in effect like any other mark, because the lock may still be held.
  ~LockMark();
  LockMark(LockMark&&) noexcept = default;
  LockMark(const LockMark&) = delete;
  LockMark& operator=(LockMark&&) = delete;
  LockMark& operator=(const LockMark&) = delete;

  // Call this when the holder has given up the lock. Sends no request. Further calls do nothing.
  void end() const;

 private:
  std::weak_ptr<Coordinator> coordinator_;
  uint64_t id_;
};

}  // namespace ragfs
