// FakeFileSystem: a simple in-memory FileSystem for unit tests.
//
// It records every call, and a test can install a hook that makes calls fail or block. One mutex guards all state. The
// in-memory backend of the product is ragfs/backends/mem.
// Thread safety: all methods may be called from any thread. Hooks run without the mutex.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/file_system.h"
#include "ragfs/fs/byte_range.h"

namespace ragfs {

class FakeFileSystem : public FileSystem {
 public:
  // Runs before every call. If it returns an error, the call fails with that error.
  using Hook = std::function<std::optional<Error>(std::string_view operation, PathView path)>;

  explicit FakeFileSystem(std::string identity = "testing") {
    traits_.type = "fakefs";
    traits_.identity = std::move(identity);
    traits_.guarantees = {
        .no_aliases = true, .atomic_mutations = true, .stores_attributes = true, .late_apply_bound_ms = 0};
    nodes_["/"] = {true, {}, 0};
  }

  void set_hook(Hook hook) {
    const MutexLock lock(mutex_);
    hook_ = std::move(hook);
  }
  // Returns the recorded calls as "OPERATION PATH".
  std::vector<std::string> calls() const {
    const MutexLock lock(mutex_);
    return calls_;
  }
  void clear_calls() {
    const MutexLock lock(mutex_);
    calls_.clear();
  }
  // Creates a file and its parents, without recording a call or running the hook.
  void put(std::string_view path, std::string_view data) {
    const MutexLock lock(mutex_);
    const Path normal = *Path::parse(path);
    for (PathView dir = normal.view().parent(); !dir.is_root(); dir = dir.parent()) nodes_[text(dir)].is_dir = true;
    nodes_[normal.text()] = {false, std::string(data), ++time_};
  }

  const FileSystemTraits& traits() const override { return traits_; }
  FileSystemTraits& mutable_traits() { return traits_; }

  FlaggedResult<void> create(const Context&, PathView path) override {
    if (auto error = begin_call("create", path)) return std::unexpected(*error);
    const Result<WriteResult> result = put_file(path, "", 0, WriteFlag::create_new);
    return result ? Result<void>{} : std::unexpected(result.error());
  }
  FlaggedResult<void> mkdir(const Context&, PathView path, uint32_t, CreationHints /*hints*/ = {}) override {
    if (auto error = begin_call("mkdir", path)) return std::unexpected(*error);
    const MutexLock lock(mutex_);
    if (nodes_.contains(path.text())) return fail(ErrorCode::already_exists, text(path));
    if (auto error = check_parent(path)) return std::unexpected(*error);
    nodes_[text(path)] = {true, {}, ++time_};
    return {};
  }
  FlaggedResult<void> remove(const Context&, PathView path, const VersionCondition& /*condition*/ = {}) override {
    if (auto error = begin_call("remove", path)) return std::unexpected(*error);
    const MutexLock lock(mutex_);
    if (path.is_root()) return fail(ErrorCode::invalid_operation, "/");
    if (!nodes_.contains(path.text())) return fail(ErrorCode::not_found, text(path));
    if (has_children(path)) return fail(ErrorCode::directory_not_empty, text(path));
    nodes_.erase(text(path));
    return {};
  }
  FlaggedResult<void> remove_all(const Context&, PathView path, const VersionCondition& /*condition*/ = {}) override {
    if (auto error = begin_call("remove_all", path)) return std::unexpected(*error);
    const MutexLock lock(mutex_);
    if (!nodes_.contains(path.text())) return fail(ErrorCode::not_found, text(path));
    std::erase_if(nodes_, [&](const auto& node) {
      return node.first != "/" && PathView::from_normal(node.first).is_within(path);
    });
    return {};
  }
  Result<Bytes> read(const Context&, PathView path, uint64_t offset, uint64_t size) override {
    if (auto error = begin_call("read", path)) return std::unexpected(*error);
    const MutexLock lock(mutex_);
    if (auto error = check_file(path)) return std::unexpected(*error);
    const std::string_view data = nodes_.find(path.text())->second.data;
    if (offset >= data.size()) return Bytes();
    return Bytes::copy(data.substr(offset, size == 0 ? std::string_view::npos : size));
  }
  Result<FileContent> read_range(const Context&, PathView path, const ReadRange& range) override {
    if (auto error = begin_call(range.is_whole() ? "read_file" : "read", path)) return std::unexpected(*error);
    const MutexLock lock(mutex_);
    if (auto error = check_file(path)) return std::unexpected(*error);
    const Node& node = nodes_.find(path.text())->second;
    if (auto same = check_expected_version(path, range, meta(node).version); !same)
      return std::unexpected(same.error());
    return FileContent{byte_range(Bytes::copy(node.data), range.offset, range.size), meta(node)};
  }
  Result<WriteResult> write(const Context&, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& /*options*/ = {}) override {
    if (auto error = begin_call("write", path)) return std::unexpected(*error);
    return put_file(path, data, offset, flag);
  }
  FlaggedResult<void> truncate(const Context&, PathView path, uint64_t size,
                               const VersionCondition& /*condition*/ = {}) override {
    if (auto error = begin_call("truncate", path)) return std::unexpected(*error);
    const MutexLock lock(mutex_);
    if (auto error = check_file(path)) return std::unexpected(*error);
    nodes_[text(path)].data.resize(size);
    return {};
  }
  FlaggedResult<void> touch(const Context&, PathView path) override {
    if (auto error = begin_call("touch", path)) return std::unexpected(*error);
    const MutexLock lock(mutex_);
    if (auto error = check_parent(path)) return std::unexpected(*error);
    nodes_[text(path)].mtime_ns = ++time_;
    return {};
  }
  FlaggedResult<void> chmod(const Context&, PathView path, uint32_t) override {
    if (auto error = begin_call("chmod", path)) return std::unexpected(*error);
    const MutexLock lock(mutex_);
    if (!nodes_.contains(path.text())) return fail(ErrorCode::not_found, text(path));
    return {};
  }
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context&, PathView path,
                                                const ReadDirOptions& /*options*/ = {}) override {
    if (auto error = begin_call("read_dir", path)) return std::unexpected(*error);
    const MutexLock lock(mutex_);
    const auto found = nodes_.find(path.text());
    if (found == nodes_.end()) return fail(ErrorCode::not_found, text(path));
    if (!found->second.is_dir) return fail(ErrorCode::not_a_directory, text(path));
    std::vector<FileInfo> entries;
    for (const auto& [name, node] : nodes_) {
      const PathView child = PathView::from_normal(name);
      if (!child.is_root() && child.parent() == path) entries.push_back(info(child, node));
    }
    return entries;
  }
  Result<FileInfo> stat(const Context&, PathView path) override {
    if (auto error = begin_call("stat", path)) return std::unexpected(*error);
    const MutexLock lock(mutex_);
    const auto found = nodes_.find(path.text());
    if (found == nodes_.end()) return fail(ErrorCode::not_found, text(path));
    return info(path, found->second);
  }
  FlaggedResult<void> rename(const Context&, PathView from, PathView to,
                             const VersionCondition& /*condition*/ = {}) override {
    if (auto error = begin_call("rename", from)) return std::unexpected(*error);
    const MutexLock lock(mutex_);
    if (!nodes_.contains(from.text())) return fail(ErrorCode::not_found, text(from));
    if (from == to) return {};
    if (to.is_within(from)) return fail(ErrorCode::invalid_operation, text(to));
    if (auto error = check_rename(from, to)) return std::unexpected(*error);
    std::map<std::string, Node, std::less<>> moved;
    std::erase_if(nodes_, [&](auto& node) {
      const PathView path = PathView::from_normal(node.first);
      if (!path.is_within(from)) return false;
      const std::string rest = path == from ? "" : text(path.relative_to(from));
      moved[text(to) + rest] = std::move(node.second);
      return true;
    });
    for (auto& [name, node] : moved) nodes_[name] = std::move(node);
    return {};
  }

 private:
  struct Node {
    bool is_dir = false;
    std::string data;
    int64_t mtime_ns = 0;
  };

  static std::string text(PathView path) { return std::string(path.text()); }

  // Records a call and runs the hook.
  std::optional<Error> begin_call(std::string_view operation, PathView path) {
    Hook hook;
    {
      const MutexLock lock(mutex_);
      calls_.push_back(std::string(operation) + " " + text(path));
      hook = hook_;
    }
    return hook ? hook(operation, path) : std::nullopt;
  }

  std::optional<Error> check_parent(PathView path) const RAGFS_REQUIRES(mutex_) {
    const auto parent = nodes_.find(path.parent().text());
    if (parent == nodes_.end()) return Error{ErrorCode::not_found, text(path.parent())};
    if (!parent->second.is_dir) return Error{ErrorCode::not_a_directory, text(path.parent())};
    return std::nullopt;
  }
  std::optional<Error> check_file(PathView path) const RAGFS_REQUIRES(mutex_) {
    const auto found = nodes_.find(path.text());
    if (found == nodes_.end()) return Error{ErrorCode::not_found, text(path)};
    if (found->second.is_dir) return Error{ErrorCode::is_a_directory, text(path)};
    return std::nullopt;
  }
  std::optional<Error> check_rename(PathView from, PathView to) const RAGFS_REQUIRES(mutex_) {
    if (auto error = check_parent(to)) return error;
    const auto target = nodes_.find(to.text());
    if (target == nodes_.end()) return std::nullopt;
    const bool from_dir = nodes_.find(from.text())->second.is_dir;
    if (from_dir && !target->second.is_dir) return Error{ErrorCode::not_a_directory, text(to)};
    if (!from_dir && target->second.is_dir) return Error{ErrorCode::is_a_directory, text(to)};
    if (from_dir && has_children(to)) return Error{ErrorCode::directory_not_empty, text(to)};
    return std::nullopt;
  }
  bool has_children(PathView path) const RAGFS_REQUIRES(mutex_) {
    for (const auto& [name, node] : nodes_) {
      const PathView child = PathView::from_normal(name);
      if (child != path && child.is_within(path)) return true;
    }
    return false;
  }
  Result<WriteResult> put_file(PathView path, std::string_view data, uint64_t offset, WriteFlag flag) {
    const MutexLock lock(mutex_);
    const auto found = nodes_.find(path.text());
    const bool existed = found != nodes_.end();
    if (existed && found->second.is_dir) return fail(ErrorCode::is_a_directory, text(path));
    if (existed && flag == WriteFlag::create_new) return fail(ErrorCode::already_exists, text(path));
    const bool creates = flag == WriteFlag::create || flag == WriteFlag::create_new;
    if (!existed && !creates) return fail(ErrorCode::not_found, text(path));
    if (auto error = check_parent(path)) return std::unexpected(*error);
    Node& node = nodes_[text(path)];
    if (flag == WriteFlag::append) {
      node.data += data;
    } else if (flag == WriteFlag::none) {
      if (node.data.size() < offset + data.size()) node.data.resize(offset + data.size());
      node.data.replace(offset, data.size(), data);
    } else {
      node.data = data;
    }
    node.mtime_ns = ++time_;
    return WriteResult{data.size(), meta(node)};
  }
  static FileMeta meta(const Node& node) {
    FileMeta meta;
    meta.size = node.data.size();
    meta.mtime_ns = node.mtime_ns;
    meta.version = std::to_string(node.mtime_ns);
    return meta;
  }
  static FileInfo info(PathView path, const Node& node) {
    FileInfo info;
    info.name = path.is_root() ? "/" : std::string(path.name());
    info.size = node.data.size();
    info.mode = node.is_dir ? kDefaultDirMode : kDefaultFileMode;
    info.mtime_ns = node.mtime_ns;
    info.kind = node.is_dir ? FileKind::directory : FileKind::file;
    return info;
  }

  FileSystemTraits traits_;
  mutable Mutex mutex_;
  Hook hook_ RAGFS_GUARDED_BY(mutex_);
  std::vector<std::string> calls_ RAGFS_GUARDED_BY(mutex_);
  std::map<std::string, Node, std::less<>> nodes_ RAGFS_GUARDED_BY(mutex_);
  int64_t time_ RAGFS_GUARDED_BY(mutex_) = 0;
};

}  // namespace ragfs
