#include "ragfs/cache/coherence/nested_roots.h"

#include "ragfs/base/fork_guard.h"

namespace ragfs {

std::shared_ptr<NestedRoot> NestedRoots::add(std::string prefix) {
  auto root = std::make_shared<NestedRoot>(std::move(prefix));
  const ForkSafeLock lock(mutex_);
  std::erase_if(roots_, [](const std::weak_ptr<NestedRoot>& known) { return known.expired(); });
  roots_.push_back(root);
  any_.store(true);
  return root;
}

NestedRoots::Marked NestedRoots::mark(PathView path, bool recursive) {
  Marked marked;
  if (!any()) return marked;
  const ForkSafeLock lock(mutex_);
  for (const std::weak_ptr<NestedRoot>& known : roots_) {
    std::shared_ptr<NestedRoot> root = known.lock();
    if (root == nullptr) continue;
    const PathView prefix = PathView::from_normal(root->prefix_);
    const bool moves = recursive ? prefix.is_within(path) : prefix == path;
    if (moves && !root->moved_.exchange(true)) marked.push_back(std::move(root));
  }
  return marked;
}

void NestedRoots::unmark(const Marked& marked) {
  for (const std::shared_ptr<NestedRoot>& root : marked) root->moved_.store(false);
}

}  // namespace ragfs
