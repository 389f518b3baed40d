#include "ragfs/coordination/lock_mark.h"

#include "ragfs/coordination/coordinator.h"

namespace ragfs {

LockMark::LockMark(const std::shared_ptr<Coordinator>& coordinator, std::span<const ObjectId> objects)
    : coordinator_(coordinator), id_(coordinator->begin_lock_mark(objects)) {}

LockMark::~LockMark() {
  if (const auto coordinator = coordinator_.lock()) coordinator->end_lock_mark(id_, KeptEntries::all);
}

void LockMark::end() const {
  if (const auto coordinator = coordinator_.lock()) coordinator->end_lock_mark(id_, KeptEntries::rejected);
}

}  // namespace ragfs
