#include "ragfs/backends/mem/mem_backend.h"

#include <fmt/format.h>

#include "ragfs/base/drop_value.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/byte_range.h"
#include "ragfs/fs/default_calls.h"

namespace ragfs {
namespace {

constexpr uint32_t kModeBits = 07777;

// Checks that `source` may replace `target`, which is nullptr if `to` does not exist.
Result<void> check_rename_target(PathView from, PathView to, const MemNode& source, const MemNode* target) {
  if (target == nullptr) return {};
  if (from.is_within(to)) return fail_at(ErrorCode::directory_not_empty, to);  // `to` contains the source
  if (source.is_dir && !target->is_dir) return fail_at(ErrorCode::not_a_directory, to);
  if (!source.is_dir && target->is_dir) return fail_at(ErrorCode::is_a_directory, to);
  if (!target->children.empty()) return fail_at(ErrorCode::directory_not_empty, to);
  return {};
}

}  // namespace

Result<void> MemConfig::validate() const {
  if (capacity_bytes == 0) return fail(ErrorCode::config, "memfs capacity_bytes is 0; it must be at least 1");
  if (max_entries == 0) return fail(ErrorCode::config, "memfs max_entries is 0; it must be at least 1");
  return {};
}

Result<std::unique_ptr<MemBackend>> MemBackend::open(const MemConfig& config, const Clock& clock) {
  RAGFS_RETURN_IF_ERROR(config.validate());
  return std::unique_ptr<MemBackend>(new MemBackend(config, clock));
}

MemBackend::MemBackend(const MemConfig& config, const Clock& clock)
    : config_(config), clock_(clock), root_(std::make_unique<MemNode>()) {
  traits_.type = "memfs";
  traits_.process_local = true;
  traits_.identity = fmt::format("mem:{:016x}{:016x}", random_u64(), random_u64());
  traits_.directories = DirectoryModel::posix;
  traits_.guarantees = {.no_aliases = true,
                        .atomic_mutations = true,
                        .stores_attributes = true,
                        .reports_effects = true,
                        .listings_prove_absence = true,
                        .late_apply_bound_ms = 0};
  traits_.costs.partial_write = PartialWrite::in_place;
  root_->is_dir = true;
  root_->mode = kDefaultDirMode;
  root_->mtime_ns = clock_.wall_ns();
}

Result<MemNode*> MemBackend::find_file(PathView path) const {
  MemNode* node = mem_find(*root_, path);
  if (node == nullptr) return fail_at(ErrorCode::not_found, path);
  if (node->is_dir) return fail_at(ErrorCode::is_a_directory, path);
  return node;
}

Result<void> MemBackend::check_capacity(uint64_t old_bytes, uint64_t new_bytes, uint64_t new_entries,
                                        PathView path) const {
  const uint64_t used = used_bytes_.load(std::memory_order_relaxed);
  const bool bytes_fit = new_bytes <= old_bytes || (new_bytes - old_bytes <= config_.capacity_bytes &&
                                                    used <= config_.capacity_bytes - (new_bytes - old_bytes));
  if (!bytes_fit) {
    return fail(ErrorCode::full, fmt::format("{} (memfs holds {} of {} bytes, {} more requested)", path.text(), used,
                                             config_.capacity_bytes, new_bytes - old_bytes));
  }
  if (new_entries > 0 && used_entries_.load(std::memory_order_relaxed) + new_entries > config_.max_entries) {
    return fail(ErrorCode::full, fmt::format("{} (memfs holds {} entries and has reached max_entries)", path.text(),
                                             used_entries_.load(std::memory_order_relaxed)));
  }
  return {};
}

void MemBackend::touch_node(MemNode& node) {
  node.mtime_ns = clock_.wall_ns();
  node.version = ++last_version_;
}

void MemBackend::set_content(MemNode& node, MemContent content) {
  used_bytes_ += content.size();
  used_bytes_ -= node.content.size();
  node.content = std::move(content);
  touch_node(node);
}

Result<MemNode*> MemBackend::add_child(MemNode& parent, PathView path, bool is_dir, uint32_t mode) {
  const uint64_t cost = mem_node_cost(path.name());
  RAGFS_RETURN_IF_ERROR(check_capacity(0, cost, 1, path));
  auto node = std::make_unique<MemNode>();
  node->is_dir = is_dir;
  node->mode = mode & kModeBits;
  touch_node(*node);
  parent.mtime_ns = node->mtime_ns;
  used_bytes_ += cost;
  used_entries_ += 1;
  return parent.children.emplace(std::string(path.name()), std::move(node)).first->second.get();
}

Result<MemNode*> MemBackend::find_or_add_file(PathView path) {
  if (path.is_root()) return fail_at(ErrorCode::is_a_directory, path);
  RAGFS_ASSIGN_OR_RETURN(auto parent, mem_find_parent(*root_, path));
  if (MemNode* node = parent->child(path.name()); node != nullptr) {
    if (node->is_dir) return fail_at(ErrorCode::is_a_directory, path);
    return node;
  }
  return add_child(*parent, path, false, kDefaultFileMode);
}

Result<void> MemBackend::add_parents(PathView path, uint32_t mode) {
  MemNode* node = root_.get();
  const std::string_view text = path.parent().text();
  for (size_t start = 1; start < text.size();) {
    const size_t end = std::min(text.find('/', start), text.size());
    const PathView ancestor = PathView::from_normal(text.substr(0, end));
    MemNode* next = node->child(ancestor.name());
    if (next == nullptr) {
      RAGFS_ASSIGN_OR_RETURN(auto created, add_child(*node, ancestor, true, mode));
      next = created;
    }
    if (!next->is_dir) return fail_at(ErrorCode::not_a_directory, ancestor);
    node = next;
    start = end + 1;
  }
  return {};
}

std::unique_ptr<MemNode> MemBackend::detach(PathView path) {
  MemNode* parent = mem_find(*root_, path.parent());
  const auto found = parent->children.find(path.name());
  std::unique_ptr<MemNode> node = std::move(found->second);
  parent->children.erase(found);
  parent->mtime_ns = clock_.wall_ns();
  return node;
}

void MemBackend::destroy(std::string_view name, std::unique_ptr<MemNode> node) {
  if (node == nullptr) return;
  const MemUsage usage = mem_usage(name, *node);
  used_bytes_ -= usage.bytes;
  used_entries_ -= usage.entries;
}

Result<std::unique_ptr<MemNode>> MemBackend::move_node(PathView from, PathView to) {
  if (mem_find(*root_, to) == nullptr) {  // otherwise the new name is already counted
    RAGFS_RETURN_IF_ERROR(check_capacity(mem_node_cost(from.name()), mem_node_cost(to.name()), 0, to));
  }
  std::unique_ptr<MemNode> source = detach(from);
  used_bytes_ += mem_node_cost(to.name());
  used_bytes_ -= mem_node_cost(from.name());
  MemNode* parent = mem_find(*root_, to.parent());
  parent->mtime_ns = clock_.wall_ns();
  std::unique_ptr<MemNode>& slot = parent->children[std::string(to.name())];
  std::swap(slot, source);
  return source;
}

Result<void> MemBackend::write_part(PathView path, MemNode& node, std::string_view data, uint64_t start) {
  if (start > UINT64_MAX - data.size()) {
    return fail(ErrorCode::invalid_operation, fmt::format("{}: offset + size exceeds 64 bits", path.text()));
  }
  const uint64_t old_size = node.content.size();
  const uint64_t new_size = data.empty() ? old_size : std::max(old_size, start + data.size());
  RAGFS_RETURN_IF_ERROR(check_capacity(old_size, new_size, 0, path));
  MemContent changed = node.content;  // shares the buffer (copy-on-write)
  if (!changed.write_at(start, data)) return fail(ErrorCode::full, fmt::format("{}: out of memory", path.text()));
  set_content(node, std::move(changed));
  return {};
}

FlaggedResult<void> MemBackend::mkdir(const Context& /*ctx*/, PathView path, uint32_t mode, CreationHints /*hints*/) {
  const ForkSafeWriterLock lock(lock_);
  if (path.is_root()) return fail_at(ErrorCode::already_exists, path);
  RAGFS_ASSIGN_OR_RETURN(auto parent, mem_find_parent(*root_, path));
  if (parent->child(path.name()) != nullptr) return fail_at(ErrorCode::already_exists, path);
  return drop_value(add_child(*parent, path, /*is_dir=*/true, mode));
}

FlaggedResult<void> MemBackend::ensure_parent_dirs(const Context& /*ctx*/, PathView path, uint32_t mode) {
  const ForkSafeWriterLock lock(lock_);
  return add_parents(path, mode);
}

FlaggedResult<void> MemBackend::remove(const Context& /*ctx*/, PathView path, const VersionCondition& /*condition*/) {
  std::unique_ptr<MemNode> removed;
  {
    const ForkSafeWriterLock lock(lock_);
    MemNode* node = mem_find(*root_, path);
    if (node == nullptr) return fail_at(ErrorCode::not_found, path);
    if (!node->children.empty()) return fail_at(ErrorCode::directory_not_empty, path);
    if (path.is_root()) return fail(ErrorCode::invalid_operation, "the root cannot be removed");
    removed = detach(path);
  }
  destroy(path.name(), std::move(removed));
  return {};
}

FlaggedResult<void> MemBackend::remove_all(const Context& /*ctx*/, PathView path,
                                           const VersionCondition& /*condition*/) {
  if (path.is_root()) {
    MemNode::Children removed;
    {
      const ForkSafeWriterLock lock(lock_);
      removed.swap(root_->children);
      root_->mtime_ns = clock_.wall_ns();
    }
    for (auto& [name, node] : removed) destroy(name, std::move(node));
    return {};
  }
  std::unique_ptr<MemNode> removed;
  {
    const ForkSafeWriterLock lock(lock_);
    if (mem_find(*root_, path) == nullptr) return fail_at(ErrorCode::not_found, path);
    removed = detach(path);
  }
  destroy(path.name(), std::move(removed));
  return {};
}

Result<FileContent> MemBackend::read(const Context& /*ctx*/, PathView path, const ReadRange& range) {
  const ForkSafeReaderLock lock(lock_);
  RAGFS_ASSIGN_OR_RETURN(auto node, find_file(path));
  return FileContent{byte_range(node->content.read(0, 0), range.offset, range.size), node->meta()};
}

Result<WriteResult> MemBackend::write(const Context& /*ctx*/, PathView path, std::string_view data, uint64_t offset,
                                      WriteFlag flag, const WriteOptions& /*options*/) {
  const bool whole_file = flag != WriteFlag::append && flag != WriteFlag::none;
  if (data.size() > config_.capacity_bytes) {  // avoids a pointless copy; the exact check follows under the lock
    return fail(ErrorCode::full, fmt::format("{}: {} bytes exceed memfs capacity_bytes", path.text(), data.size()));
  }
  MemContent new_content;
  if (whole_file && !new_content.assign(data)) {
    return fail(ErrorCode::full, fmt::format("{}: out of memory", path.text()));
  }

  MemContent old;  // destroyed after the lock is released
  const ForkSafeWriterLock lock(lock_);
  const MemNode* existing = mem_find(*root_, path);
  if (flag == WriteFlag::create_new && existing != nullptr) return fail_at(ErrorCode::already_exists, path);
  const bool may_create = flag == WriteFlag::create || flag == WriteFlag::create_new;
  if (whole_file) {
    // Check the node and its content together, so that a write that does not fit leaves no empty file.
    const uint64_t old_bytes = existing == nullptr ? 0 : existing->content.size();
    const uint64_t name_bytes = existing == nullptr ? mem_node_cost(path.name()) : 0;
    RAGFS_RETURN_IF_ERROR(check_capacity(old_bytes, data.size() + name_bytes, 0, path));
  }
  RAGFS_ASSIGN_OR_RETURN(auto node, may_create ? find_or_add_file(path) : find_file(path));
  old = node->content;
  if (whole_file) {
    set_content(*node, std::move(new_content));
  } else {
    const uint64_t start = flag == WriteFlag::append ? old.size() : offset;
    RAGFS_RETURN_IF_ERROR(write_part(path, *node, data, start));
  }
  return WriteResult{.bytes = data.size(), .meta = node->meta()};
}

FlaggedResult<bool> MemBackend::compare_and_swap(const Context& /*ctx*/, PathView path, std::string_view expected,
                                                 std::optional<std::string_view> replacement,
                                                 const VersionCondition& /*condition*/) {
  MemContent content;
  if (replacement && !content.assign(*replacement)) {
    return fail(ErrorCode::full, fmt::format("{}: out of memory", path.text()));
  }
  MemContent old;  // destroyed after the lock is released
  const ForkSafeWriterLock lock(lock_);
  auto node = find_file(path);
  if (!node && node.error().code == ErrorCode::not_found) return false;
  RAGFS_RETURN_IF_ERROR(node);
  old = (*node)->content;
  if (old.view() != expected) return false;
  RAGFS_RETURN_IF_ERROR(check_capacity(old.size(), content.size(), 0, path));
  if (replacement) {
    set_content(**node, std::move(content));
  } else {
    destroy(path.name(), detach(path));
  }
  return true;
}

FlaggedResult<void> MemBackend::set_attributes(const Context& /*ctx*/, PathView path, const AttributeChange& change) {
  if (change.size) return truncate(path, *change.size);
  if (change.mtime_ns) return set_mtime(path, *change.mtime_ns);
  return change.mode ? chmod(path, *change.mode) : touch(path);
}

Result<void> MemBackend::truncate(PathView path, uint64_t size) {
  MemContent old;  // destroyed after the lock is released
  const ForkSafeWriterLock lock(lock_);
  RAGFS_ASSIGN_OR_RETURN(auto node, find_file(path));
  old = node->content;
  RAGFS_RETURN_IF_ERROR(check_capacity(old.size(), size, 0, path));
  MemContent changed = old;
  if (!changed.resize(size)) return fail(ErrorCode::full, fmt::format("{}: out of memory", path.text()));
  set_content(*node, std::move(changed));
  return {};
}

Result<void> MemBackend::touch(PathView path) {
  const ForkSafeWriterLock lock(lock_);
  RAGFS_ASSIGN_OR_RETURN(auto node, find_or_add_file(path));
  touch_node(*node);
  return {};
}

Result<void> MemBackend::set_mtime(PathView path, int64_t mtime_ns) {
  const ForkSafeWriterLock lock(lock_);
  MemNode* node = mem_find(*root_, path);
  if (node == nullptr) return fail_at(ErrorCode::not_found, path);
  node->mtime_ns = mtime_ns;
  node->version = ++last_version_;
  return {};
}

Result<void> MemBackend::chmod(PathView path, uint32_t mode) {
  const ForkSafeWriterLock lock(lock_);
  MemNode* node = mem_find(*root_, path);
  if (node == nullptr) return fail_at(ErrorCode::not_found, path);
  node->mode = mode & kModeBits;
  node->version = ++last_version_;
  return {};
}

FlaggedResult<std::vector<FileInfo>> MemBackend::read_dir(const Context& /*ctx*/, PathView path,
                                                          const ReadDirOptions& options) {
  const ForkSafeReaderLock lock(lock_);
  const MemNode* node = mem_find(*root_, path);
  if (node == nullptr) return fail_at(ErrorCode::not_found, path);
  if (!node->is_dir) return fail_at(ErrorCode::not_a_directory, path);
  if (node->children.size() > options.max_entries) return fail_at(ErrorCode::too_large, path);
  std::vector<FileInfo> entries;
  entries.reserve(node->children.size());
  for (const auto& [name, child] : node->children) entries.push_back(child->info(name));
  return entries;
}

Result<FileStatus> MemBackend::stat(const Context& /*ctx*/, PathView path) {
  const ForkSafeReaderLock lock(lock_);
  const MemNode* node = mem_find(*root_, path);
  if (node == nullptr) return fail_at(ErrorCode::not_found, path);
  return FileStatus{node->info(path.is_root() ? "/" : path.name()), node->is_dir ? "" : node->meta().version};
}

FlaggedResult<void> MemBackend::rename(const Context& /*ctx*/, PathView from, PathView to, RenameSource allowed,
                                       const VersionCondition& /*condition*/) {
  std::unique_ptr<MemNode> replaced;
  {
    const ForkSafeWriterLock lock(lock_);
    const MemNode* source = mem_find(*root_, from);
    if (source == nullptr) return fail_at(ErrorCode::not_found, from);
    if (source->is_dir && allowed == RenameSource::file) {
      return fail(ErrorCode::invalid_operation, fmt::format("{} is a directory; replace moves files", from.text()));
    }
    if (from == to) return {};
    if (source->is_dir && to.is_within(from)) {
      return fail(ErrorCode::invalid_operation,
                  fmt::format("{} cannot be moved into itself ({})", from.text(), to.text()));
    }
    if (!to.is_root()) {
      RAGFS_RETURN_IF_ERROR(mem_find_parent(*root_, to));
    }
    RAGFS_RETURN_IF_ERROR(check_rename_target(from, to, *source, mem_find(*root_, to)));
    if (to.text().size() > from.text().size() &&
        to.text().size() + mem_usage("", *source).longest_path_bytes > kMaxPathBytes) {
      return fail(ErrorCode::invalid_path, fmt::format("{}: paths below it would be too long", to.text()));
    }
    RAGFS_ASSIGN_OR_RETURN(auto moved, move_node(from, to));
    replaced = std::move(moved);
  }
  destroy(to.name(), std::move(replaced));
  return {};
}

std::vector<Result<WriteResult>> MemBackend::copy_many(const Context& /*ctx*/, std::span<const CopyItem> items) {
  return one_by_one<WriteResult>(items, [this](const CopyItem& item) { return copy(item.from, item.to); });
}

Result<WriteResult> MemBackend::copy(PathView from, PathView to) {
  MemContent old;  // destroyed after the lock is released
  const ForkSafeWriterLock lock(lock_);
  RAGFS_ASSIGN_OR_RETURN(auto source, find_file(from));
  const MemContent content = source->content;
  const MemNode* existing = mem_find(*root_, to);
  if (existing != nullptr && existing->is_dir) return fail_at(ErrorCode::is_a_directory, to);
  const uint64_t old_bytes = existing == nullptr ? 0 : existing->content.size();
  // Count the nodes to create too (the file and its missing parents), so that a copy that exceeds capacity_bytes
  // creates none of them.
  uint64_t new_bytes = content.size();
  for (PathView path = to; !path.is_root() && mem_find(*root_, path) == nullptr; path = path.parent()) {
    new_bytes += mem_node_cost(path.name());
  }
  RAGFS_RETURN_IF_ERROR(check_capacity(old_bytes, new_bytes, 0, to));
  RAGFS_RETURN_IF_ERROR(add_parents(to, kDefaultDirMode));
  RAGFS_ASSIGN_OR_RETURN(auto target, find_or_add_file(to));
  old = target->content;
  if (from != to) set_content(*target, content);
  return WriteResult{.bytes = content.size(), .meta = target->meta()};
}

}  // namespace ragfs
