// The mutations of SqlFileSystem. The reads are in sql_reads.cc; open() and sync() are in sql_open.cc.
#include "ragfs/backends/sql/sql_file_system.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <utility>

#include "ragfs/base/drop_value.h"

namespace ragfs {
namespace {

constexpr uint32_t kModeBits = 07777;

WriteResult write_result(uint64_t bytes, const SqlEntry& entry) { return {.bytes = bytes, .meta = entry.meta()}; }

// Locks and returns the row of `path`. Errors: not_found.
Result<SqlEntry> lock_entry(FileTable& table, PathView path) {
  auto found = table.find_for_update(path);
  if (!found) return std::unexpected(std::move(found.error()));
  if (!*found) return fail_at(ErrorCode::not_found, path);
  return **found;
}

// Locks the row of `path` if the call has a Context::expected_version. Errors: stale_handle.
Result<void> check_expected_version(FileTable& table, const Context& ctx, PathView path) {
  if (ctx.expected_version.empty()) return {};
  const auto found = table.find_for_update(path);
  if (!found) return std::unexpected(found.error());
  if (*found && ((*found)->is_dir || (*found)->meta().version == ctx.expected_version)) return {};
  return fail(ErrorCode::stale_handle, fmt::format("{}: another process has changed the file", path.text()));
}

// Like lock_entry(), for files only. Errors: not_found, is_a_directory.
Result<SqlEntry> lock_file(FileTable& table, PathView path) {
  auto entry = lock_entry(table, path);
  if (entry && entry->is_dir) return fail_at(ErrorCode::is_a_directory, path);
  return entry;
}

// Locks and returns the file at `path` if its content equals `expected`. Errors: is_a_directory.
Result<std::optional<SqlEntry>> lock_file_if_equal(FileTable& table, PathView path, std::string_view expected) {
  const auto entry = lock_file(table, path);
  if (!entry && entry.error().code == ErrorCode::not_found) return std::nullopt;
  if (!entry) return std::unexpected(entry.error());
  if (entry->size != expected.size()) return std::nullopt;
  const auto file = table.read(path);
  if (!file) return std::unexpected(file.error());
  return file->data == expected ? std::optional(*entry) : std::nullopt;
}

// Checks that the parent of `path` is a directory. Errors: not_found or not_a_directory, naming the parent.
// If the parent is missing, the nearest existing ancestor decides the error: a file gives not_a_directory, as in POSIX.
Result<void> check_parent(FileTable& table, PathView path) {
  const PathView parent = path.parent();
  for (PathView ancestor = parent;; ancestor = ancestor.parent()) {
    const auto found = table.find(ancestor);
    if (!found) return std::unexpected(found.error());
    if (*found && !(*found)->is_dir) return fail_at(ErrorCode::not_a_directory, parent);
    if (*found && ancestor == parent) return {};
    if (*found || ancestor.is_root()) return fail_at(ErrorCode::not_found, parent);
  }
}

Result<void> add_parents(FileTable& table, PathView path, uint32_t mode, int64_t now_ns) {
  std::vector<PathView> missing;  // deepest first
  for (PathView ancestor = path.parent();; ancestor = ancestor.parent()) {
    const auto found = table.find(ancestor);
    if (!found) return std::unexpected(found.error());
    if (*found && !(*found)->is_dir) return fail_at(ErrorCode::not_a_directory, ancestor);
    if (*found || ancestor.is_root()) break;
    missing.push_back(ancestor);
  }
  for (; !missing.empty(); missing.pop_back()) {
    if (auto added = table.add_directory(missing.back(), mode & kModeBits, now_ns); !added) return added;
  }
  return {};
}

// Checks that `source` may replace `to`, and removes `to` if it exists. Errors: those of rename().
Result<void> clear_rename_target(FileTable& table, PathView from, const SqlEntry& source, PathView to) {
  // An ancestor of `from` is never empty.
  if (to.is_root() || from.is_within(to)) return fail_at(ErrorCode::directory_not_empty, to);
  if (auto parent = check_parent(table, to); !parent) return parent;
  const auto target = table.find_for_update(to);
  if (!target) return std::unexpected(target.error());
  if (!*target) return {};
  if (source.is_dir && !(*target)->is_dir) return fail_at(ErrorCode::not_a_directory, to);
  if (!source.is_dir && (*target)->is_dir) return fail_at(ErrorCode::is_a_directory, to);
  if (source.is_dir) {
    const auto has_children = table.has_children(to);
    if (!has_children) return std::unexpected(has_children.error());
    if (*has_children) return fail_at(ErrorCode::directory_not_empty, to);
  }
  return table.erase(to, **target);
}

}  // namespace

// Here already_exists is a duplicate key: a concurrent transaction inserted the same path first.
Error SqlFileSystem::conflict_to_timeout(Error error) {
  if (error.code != ErrorCode::would_block && error.code != ErrorCode::already_exists) return error;
  return {ErrorCode::timeout, error.message + " (too many conflicts with concurrent writers; retry later)",
          error.sys_errno};
}

Result<void> SqlFileSystem::check_size(uint64_t size) const {
  if (size <= config_.max_file_bytes) return {};
  return fail(ErrorCode::invalid_operation, fmt::format("file size exceeds maximum limit of {}MB (got {} bytes)",
                                                        config_.max_file_bytes >> 20, size));
}

Result<WriteResult> SqlFileSystem::write_in(FileTable& table, PathView path, std::string_view data, uint64_t offset,
                                            WriteFlag flag) const {
  const auto found = table.find_for_update(path);
  if (!found) return std::unexpected(found.error());
  const int64_t now_ns = clock_.wall_ns();
  Result<SqlEntry> entry;
  if (!*found) {
    if (flag != WriteFlag::create && flag != WriteFlag::create_new) return fail_at(ErrorCode::not_found, path);
    if (auto valid = table.check_new(path); !valid) return std::unexpected(std::move(valid.error()));
    if (auto parent = check_parent(table, path); !parent) return std::unexpected(std::move(parent.error()));
    entry = table.add_file(path, data, now_ns);
  } else if (flag == WriteFlag::create_new) {
    return fail_at(ErrorCode::already_exists, path);
  } else if ((*found)->is_dir) {
    return fail_at(ErrorCode::is_a_directory, path);
  } else if (flag == WriteFlag::append || flag == WriteFlag::none) {
    uint64_t start = flag == WriteFlag::append ? (*found)->size : offset;
    if (start > UINT64_MAX - data.size()) {
      return fail(ErrorCode::invalid_operation, fmt::format("{}: offset + size exceeds 64 bits", path.text()));
    }
    if (auto valid = check_size(data.empty() ? 0 : start + data.size()); !valid) {
      return std::unexpected(std::move(valid.error()));
    }
    auto file = table.read(path);
    if (!file) return std::unexpected(std::move(file.error()));
    std::string& content = file->data;
    if (flag == WriteFlag::append) start = content.size();  // another program may have set `data` without `size`
    if (!data.empty() && content.size() < start + data.size()) content.resize(start + data.size());
    content.replace(std::min<size_t>(start, content.size()), data.size(), data);
    entry = table.set_content(path, **found, content, now_ns);
  } else {
    entry = table.set_content(path, **found, data, now_ns);
  }
  if (!entry) return std::unexpected(std::move(entry.error()));
  return write_result(data.size(), *entry);
}

FlaggedResult<void> SqlFileSystem::create(const Context& ctx, PathView path) {
  return drop_value(write(ctx, path, "", 0, WriteFlag::create_new));
}

Result<WriteResult> SqlFileSystem::write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                                         WriteFlag flag) {
  if (offset != 0 && flag != WriteFlag::append && flag != WriteFlag::none) {
    return fail(ErrorCode::invalid_operation,
                fmt::format("{}: offset {} with a whole-file write", path.text(), offset));
  }
  if (auto valid = check_size(data.size()); !valid) return std::unexpected(std::move(valid.error()));
  return transact(ctx, TreeLock::shared, [&](FileTable& table) -> Result<WriteResult> {
    const Result<void> same = flag == WriteFlag::create_new ? Result<void>() : check_expected_version(table, ctx, path);
    return same ? write_in(table, path, data, offset, flag) : std::unexpected(same.error());
  });
}

template <typename Item, typename Apply>
std::vector<Result<WriteResult>> SqlFileSystem::in_transactions(const Context& ctx, std::span<const Item> items,
                                                                const Apply& apply) {
  using Results = std::vector<Result<WriteResult>>;
  constexpr size_t kItemsPerTransaction = 256;
  Results all;
  for (size_t at = 0; at < items.size(); at += kItemsPerTransaction) {
    const std::span<const Item> batch = items.subspan(at, std::min(items.size() - at, kItemsPerTransaction));
    auto results = transact(ctx, TreeLock::shared, [&](FileTable& table) -> Result<Results> {
      Results out;
      for (const Item& item : batch) {
        out.push_back(apply(table, item));
        // A failed statement aborts the transaction, including the earlier items of this batch. Other errors, such as
        // not_found, affect only their own item.
        if (table.failed()) return std::unexpected(out.back().error());
      }
      return out;
    });
    if (!results) results = Results(batch.size(), std::unexpected(results.error()));
    std::ranges::move(*results, std::back_inserter(all));
  }
  return all;
}

std::vector<Result<WriteResult>> SqlFileSystem::write_many(const Context& ctx, std::span<const WriteItem> items) {
  if (auto distinct = check_distinct(items); !distinct) {
    return {items.size(), Result<WriteResult>(std::unexpected(distinct.error()))};
  }
  return in_transactions(ctx, items, [this](FileTable& table, const WriteItem& item) -> Result<WriteResult> {
    if (auto valid = check_size(item.data.size()); !valid) return std::unexpected(std::move(valid.error()));
    return write_in(table, item.path, item.data, 0, WriteFlag::create);
  });
}

FlaggedResult<void> SqlFileSystem::mkdir(const Context& ctx, PathView path, uint32_t mode) {
  return transact(ctx, TreeLock::shared, [&](FileTable& table) -> Result<void> {
    const auto found = table.find(path);
    if (!found) return std::unexpected(found.error());
    if (*found) return fail_at(ErrorCode::already_exists, path);
    if (auto parent = check_parent(table, path); !parent) return parent;
    return table.add_directory(path, mode & kModeBits, clock_.wall_ns());
  });
}

FlaggedResult<void> SqlFileSystem::ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) {
  // Usually the parent exists, which a read can confirm without taking the write lock.
  const auto parent = stat(ctx, path.parent());
  if (parent && parent->is_dir()) return {};
  return transact(ctx, TreeLock::shared,
                  [&](FileTable& table) { return add_parents(table, path, mode, clock_.wall_ns()); });
}

FlaggedResult<void> SqlFileSystem::remove(const Context& ctx, PathView path) {
  return transact(ctx, TreeLock::exclusive, [&](FileTable& table) -> Result<void> {
    if (auto same = check_expected_version(table, ctx, path); !same) return std::unexpected(same.error());
    const auto entry = lock_entry(table, path);
    if (!entry) return std::unexpected(entry.error());
    if (entry->is_dir) {
      const auto has_children = table.has_children(path);
      if (!has_children) return std::unexpected(has_children.error());
      if (*has_children) return fail_at(ErrorCode::directory_not_empty, path);
    }
    if (path.is_root()) return fail(ErrorCode::invalid_operation, "the root cannot be removed");
    return table.erase(path, *entry);
  });
}

FlaggedResult<void> SqlFileSystem::remove_all(const Context& ctx, PathView path) {
  return transact(ctx, TreeLock::exclusive, [&](FileTable& table) -> Result<void> {
    const auto entry = lock_entry(table, path);
    if (!entry) return std::unexpected(entry.error());
    if (entry->is_dir) {
      if (auto erased = table.erase_below(path); !erased) return erased;
    }
    return path.is_root() ? Result<void>() : table.erase(path, *entry);
  });
}

FlaggedResult<bool> SqlFileSystem::compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                                     std::string_view replacement) {
  if (auto valid = check_size(replacement.size()); !valid) return std::unexpected(std::move(valid.error()));
  return transact(ctx, TreeLock::shared, [&](FileTable& table) -> Result<bool> {
    if (auto same = check_expected_version(table, ctx, path); !same) return std::unexpected(same.error());
    const auto matching = lock_file_if_equal(table, path, expected);
    if (!matching) return std::unexpected(matching.error());
    if (!*matching) return false;
    const auto set = table.set_content(path, **matching, replacement, clock_.wall_ns());
    if (!set) return std::unexpected(set.error());
    return true;
  });
}

// Unlike remove(), this never removes a directory, so the shared tree lock is sufficient.
FlaggedResult<bool> SqlFileSystem::compare_and_remove(const Context& ctx, PathView path, std::string_view expected) {
  return transact(ctx, TreeLock::shared, [&](FileTable& table) -> Result<bool> {
    const auto matching = lock_file_if_equal(table, path, expected);
    if (!matching) return std::unexpected(matching.error());
    if (!*matching) return false;
    if (auto erased = table.erase(path, **matching); !erased) return std::unexpected(std::move(erased.error()));
    return true;
  });
}

FlaggedResult<void> SqlFileSystem::truncate(const Context& ctx, PathView path, uint64_t size) {
  if (auto valid = check_size(size); !valid) return valid;
  return transact(ctx, TreeLock::shared, [&](FileTable& table) -> Result<void> {
    const auto entry = lock_file(table, path);
    if (!entry) return std::unexpected(entry.error());
    auto file = table.read(path);
    if (!file) return std::unexpected(std::move(file.error()));
    file->data.resize(size);
    return drop_value(table.set_content(path, *entry, file->data, clock_.wall_ns()));
  });
}

FlaggedResult<void> SqlFileSystem::touch(const Context& ctx, PathView path) {
  return transact(ctx, TreeLock::shared, [&](FileTable& table) -> Result<void> {
    const auto found = table.find_for_update(path);
    if (!found) return std::unexpected(found.error());
    if (*found && (*found)->is_dir) return fail_at(ErrorCode::is_a_directory, path);
    if (*found) return table.set_time(path, clock_.wall_ns());
    return drop_value(write_in(table, path, "", 0, WriteFlag::create));
  });
}

FlaggedResult<void> SqlFileSystem::chmod(const Context& ctx, PathView path, uint32_t mode) {
  return transact(ctx, TreeLock::shared, [&](FileTable& table) -> Result<void> {
    if (const auto entry = lock_entry(table, path); !entry) return std::unexpected(entry.error());
    return table.set_mode(path, mode & kModeBits);
  });
}

FlaggedResult<void> SqlFileSystem::rename(const Context& ctx, PathView from, PathView to) {
  return transact(ctx, TreeLock::exclusive, [&](FileTable& table) -> Result<void> {
    const auto source = lock_entry(table, from);
    if (!source) return std::unexpected(source.error());
    if (from == to) return {};
    if (source->is_dir && to.is_within(from)) {
      return fail(ErrorCode::invalid_operation,
                  fmt::format("{} cannot be moved into itself ({})", from.text(), to.text()));
    }
    if (auto cleared = clear_rename_target(table, from, *source, to); !cleared) return cleared;
    return table.move(from, to, source->is_dir);
  });
}

FlaggedResult<void> SqlFileSystem::replace(const Context& ctx, PathView from, PathView to) {
  return transact(ctx, TreeLock::exclusive, [&](FileTable& table) -> Result<void> {
    const auto source = lock_entry(table, from);
    if (!source) return std::unexpected(source.error());
    if (source->is_dir) {
      return fail(ErrorCode::invalid_operation, fmt::format("{} is a directory; replace moves files", from.text()));
    }
    if (from == to) return {};
    const auto target = table.find(to);
    if (!target) return std::unexpected(target.error());
    if (*target && (*target)->is_dir) return fail_at(ErrorCode::is_a_directory, to);
    if (auto cleared = clear_rename_target(table, from, *source, to); !cleared) return cleared;
    return table.move(from, to, /*is_dir=*/false);
  });
}

Result<WriteResult> SqlFileSystem::copy_in(FileTable& table, PathView from, PathView to) const {
  const auto source = table.read(from);
  if (!source) return std::unexpected(source.error());
  if (from == to) return write_result(source->entry.size, source->entry);
  if (auto valid = table.check_new(to); !valid) return std::unexpected(std::move(valid.error()));
  if (auto parents = add_parents(table, to, kDefaultDirMode, clock_.wall_ns()); !parents) {
    return std::unexpected(std::move(parents.error()));
  }
  return write_in(table, to, source->data, 0, WriteFlag::create);
}

Result<WriteResult> SqlFileSystem::copy(const Context& ctx, PathView from, PathView to) {
  return transact(ctx, TreeLock::shared, [&](FileTable& table) { return copy_in(table, from, to); });
}

std::vector<Result<WriteResult>> SqlFileSystem::copy_many(const Context& ctx, std::span<const CopyItem> items) {
  return in_transactions(ctx, items, [this](FileTable& table, const CopyItem& item) -> Result<WriteResult> {
    return copy_in(table, item.from, item.to);
  });
}

}  // namespace ragfs
