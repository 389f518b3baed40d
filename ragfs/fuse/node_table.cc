#include "ragfs/fuse/node_table.h"

#include <algorithm>

#include "ragfs/base/check.h"

namespace ragfs::fuse {

NodeTable::NodeTable() { add(PathView(), FileKind::directory, nullptr); }

Result<Node> NodeTable::get(NodeId id) const {
  const MutexLock lock(mutex_);
  const auto found = slots_.find(id);
  if (found == slots_.end()) return fail(ErrorCode::stale_handle, "unknown node");
  return found->second.node;
}

std::optional<Node> NodeTable::newest(PathView path) const {
  const MutexLock lock(mutex_);
  const auto last = std::prev(by_path_.upper_bound(path.text()));  // the root is always there, and sorts first
  if (last->first != path.text()) return std::nullopt;
  return slots_.at(last->second).node;
}

std::vector<NodeId> NodeTable::ids_within(PathView path) const {
  std::vector<NodeId> ids;
  std::string prefix(path.text());
  if (!path.is_root()) {
    for (auto [it, end] = by_path_.equal_range(prefix); it != end; ++it) ids.push_back(it->second);
    prefix += '/';
  }
  for (auto it = by_path_.lower_bound(prefix); it != by_path_.end() && it->first.starts_with(prefix); ++it) {
    ids.push_back(it->second);
  }
  return ids;
}

std::vector<Node> NodeTable::within(PathView path) const {
  const MutexLock lock(mutex_);
  std::vector<Node> nodes;
  for (const NodeId id : ids_within(path)) nodes.push_back(slots_.at(id).node);
  return nodes;
}

uint64_t NodeTable::inode_number(PathView path) const {
  const MutexLock lock(mutex_);
  return numbers_.of(path);
}

size_t NodeTable::size() const {
  const MutexLock lock(mutex_);
  return slots_.size();
}

Node NodeTable::add(PathView path, FileKind kind, std::shared_ptr<File> file) {
  const MutexLock lock(mutex_);
  Node node{next_id_++, numbers_.of(path), Path(path), kind, std::move(file)};
  slots_.emplace(node.id, Slot{node});
  by_path_.emplace(path.text(), node.id);
  return node;
}

bool NodeTable::add_reference(NodeId id) {
  const MutexLock lock(mutex_);
  const auto found = slots_.find(id);
  if (found != slots_.end()) ++found->second.references;
  return found != slots_.end();
}

void NodeTable::forget(NodeId id, uint64_t references) {
  // Declared before the lock, so that the File is destroyed after the mutex is released. Its destructor may remove a
  // staged file, which is I/O.
  std::shared_ptr<File> file;
  const MutexLock lock(mutex_);
  const auto found = slots_.find(id);
  if (found == slots_.end() || id == kRootId) return;
  Slot& slot = found->second;
  RAGFS_DCHECK(references <= slot.references);
  slot.references -= std::min(references, slot.references);
  if (slot.references > 0) return;
  file = std::move(slot.node.file);
  erase_path(slot.node);
  unstored_.erase(id);
  slots_.erase(found);
}

void NodeTable::erase_path(const Node& node) {
  const auto [first, last] = by_path_.equal_range(node.path.text());
  const auto found = std::find_if(first, last, [&](const auto& entry) { return entry.second == node.id; });
  if (found != last) by_path_.erase(found);
}

void NodeTable::unlink_nodes(PathView path) {
  for (const Node& node : within(path)) {
    // Marking a file as removed discards its pending changes. Skip a file in use that another host has already moved
    // or replaced, because that file was no longer at the path that we have removed. Also skip every file in use below
    // `path`: a directory can be removed only if it is empty in the backend, so those files had already left it.
    const bool is_elsewhere = node.file && (node.path.view() != path || node.file->has_lost_path());
    if (is_elsewhere && node.file->is_in_use()) continue;
    if (node.file) node.file->on_unlinked();
    const MutexLock lock(mutex_);
    erase_path(node);
    unstored_.erase(node.id);
    if (const auto found = slots_.find(node.id); found != slots_.end()) found->second.node.is_unlinked = true;
  }
}

void NodeTable::unlink(PathView path) {
  unlink_nodes(path);
  const MutexLock lock(mutex_);
  numbers_.on_unlink(path);
}

void NodeTable::rename(PathView from, PathView to) {
  unlink_nodes(to);
  const MutexLock lock(mutex_);
  for (const NodeId id : ids_within(from)) {
    Node& node = slots_.at(id).node;
    Result<Path> moved = Path::concat(to, node.path.view().relative_to(from));
    // If the new path is too long, the node keeps its old path, and behaves as if another host had moved it.
    if (!moved) continue;
    erase_path(node);
    node.path = *std::move(moved);
    by_path_.emplace(node.path.text(), id);
  }
  numbers_.on_rename(from, to);
}

void NodeTable::set_unstored(NodeId id, bool is_unstored) {
  const MutexLock lock(mutex_);
  if (is_unstored && slots_.contains(id)) {
    unstored_.insert(id);
  } else {
    unstored_.erase(id);
  }
}

std::vector<Node> NodeTable::unstored_within(PathView path) {
  const MutexLock lock(mutex_);
  std::vector<Node> nodes;
  for (auto it = unstored_.begin(); it != unstored_.end();) {
    const Node& node = slots_.at(*it).node;
    const File::Status status = node.file ? node.file->status() : File::Status();
    const bool is_unstored = status.stored_state == StoredFile::State::absent && !is_final(status.state);
    if (is_unstored && node.path.view().is_within(path)) nodes.push_back(node);
    it = is_unstored ? std::next(it) : unstored_.erase(it);
  }
  return nodes;
}

}  // namespace ragfs::fuse
