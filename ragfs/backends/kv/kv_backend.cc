#include "ragfs/backends/kv/kv_backend.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "ragfs/base/drop_value.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clock.h"
#include "ragfs/fs/byte_range.h"

namespace ragfs {
namespace {

std::string prefix_of(PathView dir) { return dir.is_root() ? "/" : fmt::format("{}/", dir.text()); }

FileInfo directory_info(std::string_view name) {
  return {.name = std::string(name), .mode = kDefaultDirMode, .mtime_ns = 0, .kind = FileKind::directory};
}

}  // namespace

// The traits have no identity, which disables caching: the data is already in memory.
KvBackend::KvBackend(uint64_t capacity_bytes)
    : Backend(FileSystemTraits{.type = "kvfs",
                               .directories = DirectoryModel::flat_keys,
                               .process_local = true,
                               .guarantees = {.no_aliases = true,
                                              .atomic_mutations = true,
                                              .reports_effects = true,
                                              .late_apply_bound_ms = 0}}),
      capacity_bytes_(capacity_bytes) {}

FileMeta KvBackend::Value::meta() const {
  return {.size = bytes.size(), .mode = kDefaultFileMode, .mtime_ns = mtime_ns, .version = "", .is_exact = false};
}

FileInfo KvBackend::Value::info(std::string_view name) const {
  return {.name = std::string(name), .size = bytes.size(), .mode = kDefaultFileMode, .mtime_ns = mtime_ns};
}

KvBackend::Values::const_iterator KvBackend::first_below(PathView path) const {
  const std::string prefix = prefix_of(path);
  const auto it = values_.lower_bound(prefix);
  return it != values_.end() && it->first.starts_with(prefix) ? it : values_.end();
}

Result<KvBackend::Values::iterator> KvBackend::find(PathView path) {
  if (const auto it = values_.find(path.text()); it != values_.end()) return it;
  const bool is_dir = path.is_root() || first_below(path) != values_.end();
  return fail_at(is_dir ? ErrorCode::is_a_directory : ErrorCode::not_found, path);
}

Result<KvBackend::Values::iterator> KvBackend::put(PathView path, Bytes bytes) {
  if (path.is_root()) return fail_at(ErrorCode::is_a_directory, path);
  const auto it = values_.find(path.text());
  const uint64_t before = it == values_.end() ? 0 : path.text().size() + it->second.bytes.size();
  const uint64_t after = path.text().size() + bytes.size();
  if (used_bytes_ - before + after > capacity_bytes_) {
    return fail(ErrorCode::full,
                fmt::format("{} (kvfs holds {} of {} bytes)", path.text(), used_bytes_, capacity_bytes_));
  }
  used_bytes_ = used_bytes_ - before + after;
  return values_.insert_or_assign(std::string(path.text()), Value{std::move(bytes), Clock::system().wall_ns()}).first;
}

void KvBackend::erase(Values::const_iterator it) {
  used_bytes_ -= it->first.size() + it->second.bytes.size();
  values_.erase(it);
}

FlaggedResult<void> KvBackend::mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints /*hints*/) {
  RAGFS_RETURN_IF_ERROR(check_fixed_mode(traits_, path, mode, kDefaultDirMode));
  return drop_value(write(ctx, path, "", 0, WriteFlag::create_new));
}

FlaggedResult<void> KvBackend::ensure_parent_dirs(const Context& /*ctx*/, PathView path, uint32_t mode) {
  return check_fixed_mode(traits_, path.parent(), mode, kDefaultDirMode);
}

FlaggedResult<void> KvBackend::remove(const Context& /*ctx*/, PathView path, const VersionCondition& /*condition*/) {
  const ForkSafeWriterLock lock(lock_);
  const auto it = find(path);
  if (!it && it.error().code == ErrorCode::is_a_directory) return fail_at(ErrorCode::directory_not_empty, path);
  RAGFS_RETURN_IF_ERROR(it);
  erase(*it);
  return {};
}

FlaggedResult<void> KvBackend::remove_all(const Context& /*ctx*/, PathView path,
                                          const VersionCondition& /*condition*/) {
  const ForkSafeWriterLock lock(lock_);
  const auto exact = values_.find(path.text());
  bool found = exact != values_.end() || path.is_root();
  if (exact != values_.end()) erase(exact);
  for (auto it = first_below(path); it != values_.end(); it = first_below(path)) {
    erase(it);
    found = true;
  }
  return found ? Result<void>() : fail_at(ErrorCode::not_found, path);
}

Result<FileContent> KvBackend::read(const Context& /*ctx*/, PathView path, const ReadRange& range) {
  const ForkSafeReaderLock lock(lock_);
  RAGFS_ASSIGN_OR_RETURN(const auto it, find(path));
  return FileContent{byte_range(it->second.bytes, range.offset, range.size), it->second.meta()};
}

Result<WriteResult> KvBackend::write(const Context& /*ctx*/, PathView path, std::string_view data, uint64_t offset,
                                     WriteFlag flag, const WriteOptions& /*options*/) {
  const bool in_place = flag == WriteFlag::append || flag == WriteFlag::none;
  const ForkSafeWriterLock lock(lock_);
  const auto found = values_.find(path.text());
  const bool present = found != values_.end();
  if (flag == WriteFlag::create_new && (present || path.is_root())) return fail_at(ErrorCode::already_exists, path);
  if (!present && (in_place || flag == WriteFlag::truncate)) return std::unexpected(find(path).error());
  std::string content;
  if (in_place) {
    content = found->second.bytes.str();
    const uint64_t start = flag == WriteFlag::append ? content.size() : offset;
    if (start > capacity_bytes_) return fail_at(ErrorCode::full, path);
    if (!data.empty() && content.size() < start + data.size()) content.resize(start + data.size());
    content.replace(std::min<size_t>(start, content.size()), data.size(), data);
  } else {
    content = data;
  }
  RAGFS_ASSIGN_OR_RETURN(const auto it, put(path, Bytes::from_string(std::move(content))));
  return WriteResult{.bytes = data.size(), .meta = it->second.meta()};
}

FlaggedResult<bool> KvBackend::compare_and_swap(const Context& /*ctx*/, PathView path, std::string_view expected,
                                                std::optional<std::string_view> replacement,
                                                const VersionCondition& /*condition*/) {
  const ForkSafeWriterLock lock(lock_);
  const auto it = values_.find(path.text());
  if (it == values_.end() || it->second.bytes.view() != expected) return false;
  if (!replacement) {
    erase(it);
  } else if (const auto stored = put(path, Bytes::copy(*replacement)); !stored) {
    return std::unexpected(stored.error());
  }
  return true;
}

FlaggedResult<void> KvBackend::set_attributes(const Context& ctx, PathView path, const AttributeChange& change) {
  if (change.mode || change.mtime_ns) return Backend::set_attributes(ctx, path, change);  // neither can be set
  const ForkSafeWriterLock lock(lock_);
  const auto it = find(path);
  if (!change.size) return drop_value(put(path, it ? (*it)->second.bytes : Bytes()));  // touch
  RAGFS_RETURN_IF_ERROR(it);
  if (*change.size > capacity_bytes_) return fail_at(ErrorCode::full, path);
  std::string content = (*it)->second.bytes.str();
  content.resize(*change.size);
  return drop_value(put(path, Bytes::from_string(std::move(content))));
}

FlaggedResult<std::vector<FileInfo>> KvBackend::read_dir(const Context& /*ctx*/, PathView path,
                                                         const ReadDirOptions& /*options*/) {
  const ForkSafeReaderLock lock(lock_);
  std::vector<FileInfo> entries;
  const std::string prefix = prefix_of(path);
  auto it = first_below(path);
  if (it == values_.end() && !path.is_root() && !values_.contains(path.text())) {
    return fail_at(ErrorCode::not_found, path);
  }
  while (it != values_.end() && it->first.starts_with(prefix)) {
    const std::string_view rest = std::string_view(it->first).substr(prefix.size());
    const std::string_view name = rest.substr(0, rest.find('/'));
    const auto exact = values_.find(prefix + std::string(name));
    if (exact == values_.end()) {
      entries.push_back(directory_info(name));
    } else if (exact == it) {  // otherwise `it` is below a key with a value, which is already listed
      entries.push_back(exact->second.info(name));
    }
    // Skip the subtree of this name ('0' follows '/'). A plain value advances by one key only, because names such as
    // "a.b" sort between "a" and "a/".
    it = rest.size() == name.size() ? std::next(it) : values_.lower_bound(fmt::format("{}{}0", prefix, name));
  }
  return entries;
}

Result<FileStatus> KvBackend::stat(const Context& /*ctx*/, PathView path) {
  if (path.is_root()) return FileStatus{directory_info("/")};
  const ForkSafeReaderLock lock(lock_);
  const auto it = values_.find(path.text());
  if (it != values_.end()) return FileStatus{it->second.info(path.name())};
  if (first_below(path) == values_.end()) return fail_at(ErrorCode::not_found, path);
  return FileStatus{directory_info(path.name())};
}

FlaggedResult<void> KvBackend::rename(const Context& /*ctx*/, PathView from, PathView to, RenameSource allowed,
                                      const VersionCondition& /*condition*/) {
  const ForkSafeWriterLock lock(lock_);
  const bool has_value = values_.contains(from.text());
  if (!has_value && first_below(from) == values_.end()) return fail_at(ErrorCode::not_found, from);
  if (allowed == RenameSource::file) {
    if (!has_value) return fail(ErrorCode::invalid_operation, fmt::format("{} is a directory", from.text()));
    const auto target = find(to);
    if (!target && target.error().code == ErrorCode::is_a_directory) return std::unexpected(target.error());
  }
  if (from == to) return {};
  if (from.is_root() || to.is_within(from)) {
    return fail(ErrorCode::invalid_operation,
                fmt::format("{} cannot be moved into itself ({})", from.text(), to.text()));
  }
  if (values_.contains(to.text()) || first_below(to) != values_.end()) return fail_at(ErrorCode::already_exists, to);
  std::vector<std::string> names;
  if (has_value) names.emplace_back(from.text());
  const std::string prefix = prefix_of(from);
  for (auto it = first_below(from); it != values_.end() && it->first.starts_with(prefix); ++it) {
    names.push_back(it->first);
  }
  const size_t growth_bytes = to.text().size() - std::min(to.text().size(), from.text().size());
  if (std::ranges::any_of(names, [&](const std::string& name) { return name.size() + growth_bytes > kMaxPathBytes; })) {
    return fail(ErrorCode::invalid_path, fmt::format("{}: paths below it would be too long", to.text()));
  }
  if (used_bytes_ + growth_bytes * names.size() > capacity_bytes_) return fail_at(ErrorCode::full, to);
  for (const std::string& name : names) {
    auto node = values_.extract(name);
    node.key() = std::string(to.text()) + name.substr(from.text().size());
    used_bytes_ += node.key().size();
    used_bytes_ -= name.size();
    values_.insert(std::move(node));
  }
  return {};
}

}  // namespace ragfs
