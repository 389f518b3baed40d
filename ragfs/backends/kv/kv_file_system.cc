#include "ragfs/backends/kv/kv_file_system.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "ragfs/clock.h"
#include "ragfs/base/fork_guard.h"

namespace ragfs {
namespace {

std::string prefix_of(PathView dir) { return dir.is_root() ? "/" : fmt::format("{}/", dir.text()); }

FileInfo directory_info(std::string_view name) {
  return {.name = std::string(name), .mode = kDefaultDirMode, .mtime_ns = 0, .kind = FileKind::directory};
}

}  // namespace

Result<void> KvConfig::validate() const {
  if (capacity_bytes > 0) return {};
  return fail(ErrorCode::config, "kvfs capacity_bytes is 0; it must be at least 1");
}

Result<std::unique_ptr<KvFileSystem>> KvFileSystem::open(const KvConfig& config) {
  if (auto valid = config.validate(); !valid) return std::unexpected(std::move(valid.error()));
  return std::unique_ptr<KvFileSystem>(new KvFileSystem(config));
}

// Without an identity: what is in memory already gains nothing from a cache.
KvFileSystem::KvFileSystem(const KvConfig& config)
    : config_(config), traits_{.type = "kvfs", .implicit_directories = true, .process_local = true} {}

FileMeta KvFileSystem::Value::meta() const {
  return {.size = bytes.size(), .mode = kDefaultFileMode, .mtime_ns = mtime_ns, .version = "", .cacheable = false};
}

KvFileSystem::Values::const_iterator KvFileSystem::first_below(PathView path) const {
  const std::string prefix = prefix_of(path);
  const auto at = values_.lower_bound(prefix);
  return at != values_.end() && at->first.starts_with(prefix) ? at : values_.end();
}

Result<KvFileSystem::Values::iterator> KvFileSystem::find(PathView path) {
  if (const auto at = values_.find(path.text()); at != values_.end()) return at;
  const bool is_dir = path.is_root() || first_below(path) != values_.end();
  return fail_at(is_dir ? ErrorCode::is_a_directory : ErrorCode::not_found, path);
}

Result<KvFileSystem::Values::iterator> KvFileSystem::put(PathView path, Bytes bytes) {
  if (path.is_root()) return fail_at(ErrorCode::is_a_directory, path);
  const auto at = values_.find(path.text());
  const uint64_t before = at == values_.end() ? 0 : path.text().size() + at->second.bytes.size();
  const uint64_t after = path.text().size() + bytes.size();
  if (used_bytes_ - before + after > config_.capacity_bytes) {
    return fail(ErrorCode::full,
                fmt::format("{} (kvfs holds {} of {} bytes)", path.text(), used_bytes_, config_.capacity_bytes));
  }
  used_bytes_ = used_bytes_ - before + after;
  return values_.insert_or_assign(std::string(path.text()), Value{std::move(bytes), Clock::system().wall_ns()}).first;
}

void KvFileSystem::erase(Values::const_iterator at) {
  used_bytes_ -= at->first.size() + at->second.bytes.size();
  values_.erase(at);
}

FlaggedResult<void> KvFileSystem::create(const Context& ctx, PathView path) {
  const auto made = write(ctx, path, "", 0, WriteFlag::create_new);
  if (!made) return std::unexpected(made.error());
  return {};
}

FlaggedResult<void> KvFileSystem::mkdir(const Context& ctx, PathView path, uint32_t mode) {
  if (auto fixed = check_fixed_mode(traits_, path, mode, kDefaultDirMode); !fixed) return fixed;
  return create(ctx, path);
}

FlaggedResult<void> KvFileSystem::ensure_parent_dirs(const Context& /*ctx*/, PathView path, uint32_t mode) {
  return check_fixed_mode(traits_, path.parent(), mode, kDefaultDirMode);
}

FlaggedResult<void> KvFileSystem::remove(const Context& /*ctx*/, PathView path) {
  const ForkSafeWriterLock lock(lock_);
  const auto at = find(path);
  if (!at) {
    return at.error().code == ErrorCode::is_a_directory ? Result<void>(fail_at(ErrorCode::directory_not_empty, path))
                                                        : std::unexpected(at.error());
  }
  erase(*at);
  return {};
}

FlaggedResult<void> KvFileSystem::remove_all(const Context& /*ctx*/, PathView path) {
  const ForkSafeWriterLock lock(lock_);
  const auto own = values_.find(path.text());
  bool found = own != values_.end() || path.is_root();
  if (own != values_.end()) erase(own);
  for (auto at = first_below(path); at != values_.end(); at = first_below(path)) {
    erase(at);
    found = true;
  }
  return found ? Result<void>() : fail_at(ErrorCode::not_found, path);
}

Result<Bytes> KvFileSystem::read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) {
  auto file = read_file(ctx, path);
  if (!file) return std::unexpected(std::move(file.error()));
  return std::move(file->data).slice(offset, size == 0 ? SIZE_MAX : size);
}

Result<FileContent> KvFileSystem::read_file(const Context& /*ctx*/, PathView path) {
  const ForkSafeReaderLock lock(lock_);
  const auto at = find(path);
  if (!at) return std::unexpected(at.error());
  return FileContent{(*at)->second.bytes, (*at)->second.meta()};
}

Result<WriteResult> KvFileSystem::write(const Context& /*ctx*/, PathView path, std::string_view data, uint64_t offset,
                                        WriteFlag flag) {
  const bool in_place = flag == WriteFlag::append || flag == WriteFlag::none;
  if (offset != 0 && !in_place) {
    return fail(ErrorCode::invalid_operation,
                fmt::format("{}: offset {} with a whole-file write", path.text(), offset));
  }
  const ForkSafeWriterLock lock(lock_);
  const auto found = values_.find(path.text());
  const bool there = found != values_.end();
  if (flag == WriteFlag::create_new && (there || path.is_root())) return fail_at(ErrorCode::already_exists, path);
  if (!there && (in_place || flag == WriteFlag::truncate)) return std::unexpected(find(path).error());
  std::string whole;
  if (in_place) {
    whole = found->second.bytes.str();
    const uint64_t start = flag == WriteFlag::append ? whole.size() : offset;
    if (start > config_.capacity_bytes) return fail_at(ErrorCode::full, path);
    if (!data.empty() && whole.size() < start + data.size()) whole.resize(start + data.size());
    whole.replace(std::min<size_t>(start, whole.size()), data.size(), data);
  } else {
    whole = data;
  }
  const auto at = put(path, Bytes::from_string(std::move(whole)));
  if (!at) return std::unexpected(at.error());
  return WriteResult{.bytes = data.size(), .meta = (*at)->second.meta()};
}

FlaggedResult<bool> KvFileSystem::compare_and_write(const Context& /*ctx*/, PathView path, std::string_view expected,
                                                    std::string_view replacement) {
  const ForkSafeWriterLock lock(lock_);
  const auto at = values_.find(path.text());
  if (at == values_.end() || at->second.bytes.view() != expected) return false;
  const auto done = put(path, Bytes::copy(replacement));
  if (!done) return std::unexpected(done.error());
  return true;
}

FlaggedResult<bool> KvFileSystem::compare_and_remove(const Context& /*ctx*/, PathView path, std::string_view expected) {
  const ForkSafeWriterLock lock(lock_);
  const auto at = values_.find(path.text());
  if (at == values_.end() || at->second.bytes.view() != expected) return false;
  erase(at);
  return true;
}

FlaggedResult<void> KvFileSystem::truncate(const Context& /*ctx*/, PathView path, uint64_t size) {
  const ForkSafeWriterLock lock(lock_);
  const auto at = find(path);
  if (!at) return std::unexpected(at.error());
  if (size > config_.capacity_bytes) return fail_at(ErrorCode::full, path);
  std::string whole = (*at)->second.bytes.str();
  whole.resize(size);
  const auto done = put(path, Bytes::from_string(std::move(whole)));
  if (!done) return std::unexpected(done.error());
  return {};
}

FlaggedResult<void> KvFileSystem::touch(const Context& /*ctx*/, PathView path) {
  const ForkSafeWriterLock lock(lock_);
  const auto at = values_.find(path.text());
  const auto done = put(path, at == values_.end() ? Bytes() : at->second.bytes);
  if (!done) return std::unexpected(done.error());
  return {};
}

FlaggedResult<void> KvFileSystem::chmod(const Context& ctx, PathView path, uint32_t mode) {
  const auto there = stat(ctx, path);
  if (!there) return std::unexpected(there.error());
  return check_fixed_mode(traits_, path, mode, there->mode);
}

FlaggedResult<std::vector<FileInfo>> KvFileSystem::read_dir(const Context& /*ctx*/, PathView path) {
  const ForkSafeReaderLock lock(lock_);
  std::vector<FileInfo> entries;
  const std::string prefix = prefix_of(path);
  auto at = first_below(path);
  if (at == values_.end() && !path.is_root() && !values_.contains(path.text())) {
    return fail_at(ErrorCode::not_found, path);
  }
  while (at != values_.end() && at->first.starts_with(prefix)) {
    const std::string_view rest = std::string_view(at->first).substr(prefix.size());
    const std::string_view name = rest.substr(0, rest.find('/'));
    const auto own = values_.find(prefix + std::string(name));
    if (own == values_.end()) {
      entries.push_back(directory_info(name));
    } else if (own == at) {
      entries.push_back({.name = std::string(name),
                         .size = own->second.bytes.size(),
                         .mode = kDefaultFileMode,
                         .mtime_ns = own->second.mtime_ns});
    }
    // Past what is below this name: '0' follows '/'. Names such as "a.b" stand between "a" and "a/".
    at = rest.size() == name.size() ? std::next(at) : values_.lower_bound(fmt::format("{}{}0", prefix, name));
  }
  return entries;
}

Result<FileInfo> KvFileSystem::stat(const Context& /*ctx*/, PathView path) {
  if (path.is_root()) return directory_info("/");
  const ForkSafeReaderLock lock(lock_);
  const auto at = values_.find(path.text());
  if (at != values_.end()) {
    return FileInfo{.name = std::string(path.name()),
                    .size = at->second.bytes.size(),
                    .mode = kDefaultFileMode,
                    .mtime_ns = at->second.mtime_ns};
  }
  if (first_below(path) == values_.end()) return fail_at(ErrorCode::not_found, path);
  return directory_info(path.name());
}

FlaggedResult<void> KvFileSystem::rename(const Context& /*ctx*/, PathView from, PathView to) {
  const ForkSafeWriterLock lock(lock_);
  const bool has_value = values_.contains(from.text());
  if (!has_value && first_below(from) == values_.end()) return fail_at(ErrorCode::not_found, from);
  if (from == to) return {};
  if (from.is_root() || to.is_within(from)) {
    return fail(ErrorCode::invalid_operation,
                fmt::format("{} cannot be moved into itself ({})", from.text(), to.text()));
  }
  if (values_.contains(to.text()) || first_below(to) != values_.end()) return fail_at(ErrorCode::already_exists, to);
  std::vector<std::string> names;
  if (has_value) names.emplace_back(from.text());
  const std::string prefix = prefix_of(from);
  for (auto at = first_below(from); at != values_.end() && at->first.starts_with(prefix); ++at) {
    names.push_back(at->first);
  }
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
