// MapBackend: a complete backend that keeps its files in a std::map. custom_backend.cc mounts it.
// Thread safety: one mutex serializes all calls. It is recursive, so that compare_and_swap() can use the others.
#pragma once

#include <ragfs/backend.h>

#include <algorithm>
#include <map>
#include <mutex>
#include <random>
#include <ranges>

namespace ragfs::example {

class MapBackend : public Backend {
 public:
  MapBackend() {
    std::random_device random;
    traits_.type = "mapfs";
    traits_.identity = "map:" + std::to_string(uint64_t{random()} << 32 | random());  // names the data in cache keys
    traits_.process_local = true;
    // Optional: each guarantee lets the library do more, or saves calls.
    traits_.guarantees.no_aliases = true;
    traits_.guarantees.atomic_mutations = true;
    traits_.guarantees.late_apply_bound_ms = 0;
    traits_.guarantees.listings_prove_absence = true;
    traits_.guarantees.conditions = ConditionSupport::files;  // see satisfies()
    nodes_["/"].is_dir = true;
  }

  Result<FileStatus> stat(const Context&, PathView path) override {
    const std::scoped_lock lock(mutex_);
    const Node* node = find(path);
    if (node == nullptr) return fail_at(ErrorCode::not_found, path);
    return FileStatus{{.name = std::string(path.is_root() ? "/" : path.name()),
                       .size = node->meta.size,
                       .mode = node->is_dir ? kDefaultDirMode : kDefaultFileMode,
                       .mtime_ns = node->meta.mtime_ns,
                       .kind = node->is_dir ? FileKind::directory : FileKind::file},
                      node->meta.version};
  }
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path, const ReadDirOptions&) override {
    const std::scoped_lock lock(mutex_);
    const Node* dir = find(path);
    if (dir == nullptr || !dir->is_dir) return fail_at(dir ? ErrorCode::not_a_directory : ErrorCode::not_found, path);
    std::vector<FileInfo> entries;
    for (const auto& [key, node] : below(path)) {
      if (key.find('/', path.text().size() + 1) != std::string::npos) continue;  // not a direct child
      entries.push_back(stat(ctx, PathView::from_normal(key))->info);
    }
    return entries;
  }
  Result<FileContent> read(const Context&, PathView path, const ReadRange& range) override {
    const std::scoped_lock lock(mutex_);
    const Node* node = find(path);
    if (node == nullptr || node->is_dir) return fail_at(node ? ErrorCode::is_a_directory : ErrorCode::not_found, path);
    return FileContent{node->data.slice(range.offset, range.size == 0 ? SIZE_MAX : range.size), node->meta};
  }
  Result<WriteResult> write(const Context&, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options) override {
    const std::scoped_lock lock(mutex_);
    const Node* old = find(path);
    if (old != nullptr && flag == WriteFlag::create_new) return fail_at(ErrorCode::already_exists, path);
    if (old != nullptr && old->is_dir) return fail_at(ErrorCode::is_a_directory, path);
    if (flag != WriteFlag::create_new && !satisfies(old, options.condition)) {
      return fail_at(ErrorCode::stale_handle, path);
    }
    const bool may_create = flag == WriteFlag::create || flag == WriteFlag::create_new;
    if (old == nullptr && !may_create) return fail_at(ErrorCode::not_found, path);
    if (const auto parent = check_parent(path); !parent) return std::unexpected(parent.error());
    std::string text = flag == WriteFlag::none || flag == WriteFlag::append ? old->data.str() : "";
    if (flag == WriteFlag::append || data.empty()) offset = text.size();
    if (offset > kMaxFileBytes || data.size() > kMaxFileBytes - offset) return fail_at(ErrorCode::full, path);
    text.resize(std::max<size_t>(text.size(), offset));
    text.replace(offset, data.size(), data);
    const FileMeta meta{
        .size = text.size(), .mtime_ns = Clock::system().wall_ns(), .version = std::to_string(++writes_)};
    nodes_[std::string(path.text())] = {.data = Bytes::from_string(std::move(text)), .meta = meta};
    return WriteResult{data.size(), meta};
  }
  FlaggedResult<void> mkdir(const Context&, PathView path, uint32_t mode, CreationHints) override {
    const std::scoped_lock lock(mutex_);
    if (auto supported = check_fixed_mode(traits_, path, mode, kDefaultDirMode); !supported) return supported;
    if (find(path) != nullptr) return fail_at(ErrorCode::already_exists, path);
    if (auto parent = check_parent(path); !parent) return parent;
    nodes_[std::string(path.text())].is_dir = true;
    return {};
  }
  FlaggedResult<void> remove(const Context&, PathView path, const VersionCondition& condition) override {
    const std::scoped_lock lock(mutex_);
    if (!satisfies(find(path), condition)) return fail_at(ErrorCode::stale_handle, path);
    if (!below(path).empty()) return fail_at(ErrorCode::directory_not_empty, path);
    if (path.is_root()) return fail_at(ErrorCode::invalid_operation, path);
    if (nodes_.erase(std::string(path.text())) == 0) return fail_at(ErrorCode::not_found, path);
    return {};
  }
  FlaggedResult<void> rename(const Context&, PathView from, PathView to, RenameSource allowed,
                             const VersionCondition&) override {
    const std::scoped_lock lock(mutex_);
    const Node* source = find(from);
    if (source == nullptr) return fail_at(ErrorCode::not_found, from);
    if (source->is_dir && allowed == RenameSource::file) return fail_at(ErrorCode::invalid_operation, from);
    if (from == to) return {};
    if (source->is_dir && to.is_within(from)) return fail_at(ErrorCode::invalid_operation, to);
    if (const Node* target = find(to); target != nullptr && target->is_dir != source->is_dir && !from.is_within(to)) {
      return fail_at(target->is_dir ? ErrorCode::is_a_directory : ErrorCode::not_a_directory, to);
    }
    if (!below(to).empty()) return fail_at(ErrorCode::directory_not_empty, to);
    if (auto parent = check_parent(to); !parent) return parent;
    Nodes moved = {{std::string(to.text()), *source}};
    for (const auto& [key, node] : below(from)) moved[std::string(to.text()) + key.substr(from.text().size())] = node;
    nodes_.erase(below(from).begin(), below(from).end());
    nodes_.erase(std::string(from.text()));
    for (const auto& [key, node] : moved) nodes_[key] = node;
    return {};
  }
  FlaggedResult<bool> compare_and_swap(const Context& ctx, PathView path, std::string_view expected,
                                       std::optional<std::string_view> replacement,
                                       const VersionCondition& condition) override {
    const std::scoped_lock lock(mutex_);
    const Node* node = find(path);
    if (node != nullptr && node->is_dir) return fail_at(ErrorCode::is_a_directory, path);
    if (node == nullptr || node->data.view() != expected) return false;
    if (!satisfies(node, condition)) return fail_at(ErrorCode::stale_handle, path);
    if (!replacement) return remove(ctx, path, {}).has_value();
    const Result<WriteResult> written = write(ctx, path, *replacement, 0, WriteFlag::truncate, {});
    return written ? Result<bool>(true) : std::unexpected(written.error());
  }

 private:
  static constexpr uint64_t kMaxFileBytes = 64 << 20;
  struct Node {
    bool is_dir = false;
    Bytes data;
    FileMeta meta;
  };
  using Nodes = std::map<std::string, Node, std::less<>>;  // by path

  static bool satisfies(const Node* node, const VersionCondition& condition) {
    if (node == nullptr) return !condition.is_set();
    return node->is_dir || condition.matches(node->meta.version);
  }
  const Node* find(PathView path) const {
    const auto found = nodes_.find(path.text());
    return found == nodes_.end() ? nullptr : &found->second;
  }
  std::ranges::subrange<Nodes::const_iterator> below(PathView dir) const {
    const std::string prefix(dir.is_root() ? "" : dir.text());
    return {nodes_.upper_bound(prefix + '/'), nodes_.lower_bound(prefix + '0')};  // '0' follows '/' in ASCII
  }
  Result<void> check_parent(PathView path) const {
    PathView ancestor = path.parent();
    while (find(ancestor) == nullptr) ancestor = ancestor.parent();
    if (!find(ancestor)->is_dir) return fail_at(ErrorCode::not_a_directory, ancestor);
    return ancestor == path.parent() ? Result<void>() : fail_at(ErrorCode::not_found, path.parent());
  }

  std::recursive_mutex mutex_;
  Nodes nodes_;
  uint64_t writes_ = 0;
};

}  // namespace ragfs::example
