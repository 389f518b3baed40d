#include "ragfs/backends/sql/sql_backend.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <map>
#include <utility>

#include "ragfs/base/drop_value.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/file_size_limit.h"

namespace ragfs {
namespace {

constexpr uint32_t kModeBits = 07777;

WriteResult write_result(uint64_t bytes, const SqlEntry& entry) { return {.bytes = bytes, .meta = entry.meta()}; }

// Locks and returns the row of `path`. Errors: not_found.
Result<SqlEntry> lock_entry(FileTable& table, PathView path) {
  RAGFS_ASSIGN_OR_RETURN(auto found, table.find_for_update(path));
  if (!found) return fail_at(ErrorCode::not_found, path);
  return *found;
}

// Locks the row of `path` if `condition` is set. Errors: stale_handle.
Result<void> check_row_version(FileTable& table, const VersionCondition& condition, PathView path) {
  if (!condition.is_set()) return {};
  RAGFS_ASSIGN_OR_RETURN(const auto found, table.find_for_update(path));
  if (found && (found->is_dir || condition.matches(found->meta().version))) return {};
  return fail(ErrorCode::stale_handle, fmt::format("{}: another process has changed the file", path.text()));
}

// Locks and returns the file at `path` if its content equals `expected`. Errors: is_a_directory.
Result<std::optional<SqlEntry>> lock_file_if_equal(FileTable& table, PathView path, std::string_view expected) {
  const auto entry = lock_entry(table, path);
  if (!entry && entry.error().code == ErrorCode::not_found) return std::nullopt;
  RAGFS_RETURN_IF_ERROR(entry);
  if (entry->is_dir) return fail_at(ErrorCode::is_a_directory, path);
  if (entry->size != expected.size()) return std::nullopt;
  RAGFS_ASSIGN_OR_RETURN(const auto file, table.read(path));
  return file.data == expected ? std::optional(*entry) : std::nullopt;
}

// Checks that the parent of `path` is a directory. Errors: not_found or not_a_directory, naming the parent.
// If the parent is missing, the nearest existing ancestor decides the error: a file gives not_a_directory, as in POSIX.
Result<void> check_parent(FileTable& table, PathView path) {
  const PathView parent = path.parent();
  for (PathView ancestor = parent;; ancestor = ancestor.parent()) {
    RAGFS_ASSIGN_OR_RETURN(const auto found, table.find(ancestor));
    if (found && !found->is_dir) return fail_at(ErrorCode::not_a_directory, parent);
    if (found && ancestor == parent) return {};
    if (found || ancestor.is_root()) return fail_at(ErrorCode::not_found, parent);
  }
}

Result<WriteResult> insert_file_row(FileTable& table, PathView path, std::string_view data, int64_t now_ns) {
  RAGFS_RETURN_IF_ERROR(table.check_new(path));
  RAGFS_RETURN_IF_ERROR(check_parent(table, path));
  RAGFS_ASSIGN_OR_RETURN(const SqlEntry entry, table.add_file(path, data, now_ns));
  return write_result(data.size(), entry);
}

// Like pwrite(2): fills a gap with zeros, but does not extend `content` if `data` is empty.
void overwrite_range(std::string& content, uint64_t offset, std::string_view data) {
  if (data.empty()) return;
  if (content.size() < offset + data.size()) content.resize(offset + data.size());
  content.replace(offset, data.size(), data);
}

Result<void> add_parents(FileTable& table, PathView path, uint32_t mode, int64_t now_ns) {
  std::vector<PathView> missing;  // deepest first
  for (PathView ancestor = path.parent();; ancestor = ancestor.parent()) {
    RAGFS_ASSIGN_OR_RETURN(const auto found, table.find(ancestor));
    if (found && !found->is_dir) return fail_at(ErrorCode::not_a_directory, ancestor);
    if (found || ancestor.is_root()) break;
    missing.push_back(ancestor);
  }
  for (; !missing.empty(); missing.pop_back()) {
    RAGFS_RETURN_IF_ERROR(table.add_directory(missing.back(), mode & kModeBits, now_ns));
  }
  return {};
}

// Checks that `source` may replace `to`, and removes `to` if it exists. Errors: those of rename().
Result<void> clear_rename_target(FileTable& table, PathView from, const SqlEntry& source, PathView to) {
  // An ancestor of `from` is never empty.
  if (to.is_root() || from.is_within(to)) return fail_at(ErrorCode::directory_not_empty, to);
  RAGFS_RETURN_IF_ERROR(check_parent(table, to));
  RAGFS_ASSIGN_OR_RETURN(const auto target, table.find_for_update(to));
  if (!target) return {};
  if (source.is_dir && !target->is_dir) return fail_at(ErrorCode::not_a_directory, to);
  if (!source.is_dir && target->is_dir) return fail_at(ErrorCode::is_a_directory, to);
  if (source.is_dir) {
    RAGFS_ASSIGN_OR_RETURN(const auto has_children, table.has_children(to));
    if (has_children) return fail_at(ErrorCode::directory_not_empty, to);
  }
  return table.erase(to, *target);
}

// Returns one result per path: `convert` applied to its row, or not_found.
template <typename T, typename Convert>
std::vector<Result<T>> results_for(std::span<const PathView> paths, Result<std::vector<SqlFile>>&& found,
                                   Convert convert) {
  if (!found) return {paths.size(), Result<T>(std::unexpected(found.error()))};
  std::map<std::string_view, SqlFile*> by_path;
  for (SqlFile& file : *found) by_path.emplace(file.path, &file);
  std::vector<Result<T>> results;
  results.reserve(paths.size());
  for (const PathView path : paths) {
    const auto it = by_path.find(path.text());
    results.push_back(it == by_path.end() ? Result<T>(fail_at(ErrorCode::not_found, path))
                                          : convert(path, *it->second));
  }
  return results;
}

std::string_view display_name(PathView path) { return path.is_root() ? "/" : path.name(); }

}  // namespace

Result<std::unique_ptr<SqlBackend>> SqlBackend::open(const SqlConfig& config, const Clock& clock) {
  RAGFS_ASSIGN_OR_RETURN(auto database, SqlDatabase::open(config));
  return std::unique_ptr<SqlBackend>(new SqlBackend(std::move(database), clock, config.max_file_bytes));
}

SqlBackend::SqlBackend(std::unique_ptr<SqlDatabase> database, const Clock& clock, uint64_t max_file_bytes)
    : Backend(database->traits()), database_(std::move(database)), clock_(clock) {
  traits_.type = "sqlfs";
  traits_.directories = DirectoryModel::records;
  traits_.max_file_bytes = max_file_bytes;
  traits_.costs = {.call = database_->is_embedded() ? CallCost::local_query : CallCost::round_trip,
                   .batched_reads = true,
                   .conditional_reads = true,
                   .partial_write = PartialWrite::rewrites_file};
  traits_.guarantees.no_aliases = true;
  traits_.guarantees.atomic_mutations = true;
  traits_.guarantees.stores_attributes = true;
  traits_.guarantees.reports_effects = true;
  traits_.guarantees.versions = VersionKind::unique;
  traits_.guarantees.conditions = ConditionSupport::files;
  traits_.guarantees.listings_prove_absence = true;
  traits_.guarantees.listings_include_versions = true;
  if (!database_->is_embedded()) services_.epoch_store = &epoch_row_;  // only one host can reach SQLite
  // Every write gets a new random version. Triggers do the same for writes by other programs.
  services_.proves_content = [](std::string_view version, std::string_view /*data*/) { return !version.empty(); };
}

Result<FileContent> SqlBackend::read(const Context& ctx, PathView path, const ReadRange& range) {
  const std::optional<int64_t> cached = SqlEntry::parse_version(range.cached_version);
  auto file =
      database_->query(ctx, [&](FileTable& table) { return table.read(path, range.offset, range.size, cached); });
  RAGFS_RETURN_IF_ERROR(file);
  return FileContent{.data = Bytes::from_string(std::move(file->data)),
                     .meta = file->entry.meta(),
                     .is_unchanged = file->entry.version == cached};
}

Result<FileStatus> SqlBackend::stat(const Context& ctx, PathView path) {
  const auto entry = database_->query(ctx, [&](FileTable& table) { return table.find(path); });
  RAGFS_RETURN_IF_ERROR(entry);
  if (!*entry) return fail_at(ErrorCode::not_found, path);
  return FileStatus{(*entry)->info(display_name(path)), (*entry)->is_dir ? "" : (*entry)->meta().version};
}

FlaggedResult<std::vector<FileInfo>> SqlBackend::read_dir(const Context& ctx, PathView path,
                                                          const ReadDirOptions& options) {
  const auto max_entries = static_cast<uint32_t>(std::min<size_t>(options.max_entries, UINT32_MAX));
  return std::move(list(ctx, {&path, 1}, max_entries).front());
}

std::vector<Result<std::vector<FileInfo>>> SqlBackend::read_dir_many(const Context& ctx,
                                                                     std::span<const PathView> paths) {
  return list(ctx, paths, UINT32_MAX);
}

std::vector<Result<std::vector<FileInfo>>> SqlBackend::list(const Context& ctx, std::span<const PathView> paths,
                                                            uint32_t max_entries) {
  using Listing = Result<std::vector<FileInfo>>;
  auto listings = database_->query(ctx, [&](FileTable& table) { return table.list(paths, max_entries); });
  if (!listings) return {paths.size(), Listing(std::unexpected(listings.error()))};
  std::vector<Listing> results;
  results.reserve(paths.size());
  for (size_t i = 0; i < paths.size(); ++i) {
    const std::optional<SqlEntry>& self = (*listings)[i].self;
    if (!self) {
      results.push_back(fail_at(ErrorCode::not_found, paths[i]));
    } else if (!self->is_dir) {
      results.push_back(fail_at(ErrorCode::not_a_directory, paths[i]));
    } else {
      results.push_back(std::move((*listings)[i].children));
    }
  }
  return results;
}

std::vector<Result<FileInfo>> SqlBackend::stat_many(const Context& ctx, std::span<const PathView> paths) {
  auto found = database_->query(ctx, [&](FileTable& table) { return table.find_many(paths, /*with_data=*/false); });
  return results_for<FileInfo>(paths, std::move(found), [](PathView path, const SqlFile& file) {
    return Result<FileInfo>(file.entry.info(display_name(path)));
  });
}

std::vector<Result<Bytes>> SqlBackend::read_many(const Context& ctx, std::span<const PathView> paths) {
  auto found = database_->query(ctx, [&](FileTable& table) { return table.find_many(paths, /*with_data=*/true); });
  return results_for<Bytes>(paths, std::move(found), [&](PathView path, const SqlFile& file) -> Result<Bytes> {
    if (file.entry.is_dir) return fail_at(ErrorCode::is_a_directory, path);
    // A large file is stored in parts in another table, so it needs its own query.
    return file.entry.parts == 0 ? Bytes::copy(file.data) : Backend::read_many(ctx, {&path, 1}).front();
  });
}

Result<void> SqlBackend::check_size(uint64_t size) const { return check_file_size(traits_, size); }

Result<void> SqlBackend::check_range(PathView path, uint64_t offset, uint64_t size) const {
  if (size == 0) return {};
  if (offset > UINT64_MAX - size) {
    return fail(ErrorCode::invalid_operation, fmt::format("{}: offset + size exceeds 64 bits", path.text()));
  }
  return check_size(offset + size);
}

Result<WriteResult> SqlBackend::write_in(FileTable& table, PathView path, std::string_view data, uint64_t offset,
                                         WriteFlag flag) const {
  RAGFS_ASSIGN_OR_RETURN(const auto found, table.find_for_update(path));
  const int64_t now_ns = clock_.wall_ns();
  if (!found) {
    if (flag != WriteFlag::create && flag != WriteFlag::create_new) return fail_at(ErrorCode::not_found, path);
    return insert_file_row(table, path, data, now_ns);
  }
  if (flag == WriteFlag::create_new) return fail_at(ErrorCode::already_exists, path);
  if (found->is_dir) return fail_at(ErrorCode::is_a_directory, path);

  const bool appends = flag == WriteFlag::append;
  const bool is_whole_file = !appends && flag != WriteFlag::none;
  if (is_whole_file) {
    RAGFS_ASSIGN_OR_RETURN(const SqlEntry entry, table.set_content(path, *found, data, now_ns));
    return write_result(data.size(), entry);
  }

  RAGFS_RETURN_IF_ERROR(check_range(path, appends ? found->size : offset, data.size()));
  RAGFS_ASSIGN_OR_RETURN(SqlFile file, table.read(path));
  // Append at the real end, because another program may have set the column `data` without `size`.
  overwrite_range(file.data, appends ? file.data.size() : offset, data);
  RAGFS_ASSIGN_OR_RETURN(const SqlEntry entry, table.set_content(path, *found, file.data, now_ns));
  return write_result(data.size(), entry);
}

Result<WriteResult> SqlBackend::write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                                      WriteFlag flag, const WriteOptions& options) {
  RAGFS_RETURN_IF_ERROR(check_size(data.size()));
  return database_->transact(ctx, TreeLock::shared, [&](FileTable& table) -> Result<WriteResult> {
    if (flag != WriteFlag::create_new) RAGFS_RETURN_IF_ERROR(check_row_version(table, options.condition, path));
    return write_in(table, path, data, offset, flag);
  });
}

template <typename Item, typename Apply>
std::vector<Result<WriteResult>> SqlBackend::in_transactions(const Context& ctx, std::span<const Item> items,
                                                             const Apply& apply) {
  using Results = std::vector<Result<WriteResult>>;
  constexpr size_t kItemsPerTransaction = 256;
  Results all;
  for (size_t at = 0; at < items.size(); at += kItemsPerTransaction) {
    const std::span<const Item> batch = items.subspan(at, std::min(items.size() - at, kItemsPerTransaction));
    auto results = database_->transact(ctx, TreeLock::shared, [&](FileTable& table) -> Result<Results> {
      Results out;
      for (const Item& item : batch) {
        out.push_back(apply(table, item));
        // A failed statement aborts the transaction, including the earlier items of this batch. Other errors, such as
        // not_found, affect only their own item. A single copy must not leave its new parents behind.
        if (table.failed() || (batch.size() == 1 && !out.back())) return std::unexpected(out.back().error());
      }
      return out;
    });
    if (!results) results = Results(batch.size(), std::unexpected(results.error()));
    std::ranges::move(*results, std::back_inserter(all));
  }
  return all;
}

std::vector<Result<WriteResult>> SqlBackend::write_many(const Context& ctx, std::span<const WriteItem> items) {
  return in_transactions(ctx, items, [this](FileTable& table, const WriteItem& item) -> Result<WriteResult> {
    RAGFS_RETURN_IF_ERROR(check_size(item.data.size()));
    return write_in(table, item.path, item.data, 0, WriteFlag::create);
  });
}

FlaggedResult<void> SqlBackend::mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints /*hints*/) {
  return database_->transact(ctx, TreeLock::shared, [&](FileTable& table) -> Result<void> {
    RAGFS_ASSIGN_OR_RETURN(const auto found, table.find(path));
    if (found) return fail_at(ErrorCode::already_exists, path);
    RAGFS_RETURN_IF_ERROR(check_parent(table, path));
    return table.add_directory(path, mode & kModeBits, clock_.wall_ns());
  });
}

FlaggedResult<void> SqlBackend::ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) {
  // Usually the parent exists, which a read can confirm without taking the write lock.
  const auto parent = stat(ctx, path.parent());
  if (parent && parent->info.is_dir()) return {};
  return database_->transact(ctx, TreeLock::shared,
                             [&](FileTable& table) { return add_parents(table, path, mode, clock_.wall_ns()); });
}

FlaggedResult<void> SqlBackend::remove(const Context& ctx, PathView path, const VersionCondition& condition) {
  return database_->transact(ctx, TreeLock::exclusive, [&](FileTable& table) -> Result<void> {
    RAGFS_RETURN_IF_ERROR(check_row_version(table, condition, path));
    RAGFS_ASSIGN_OR_RETURN(const auto entry, lock_entry(table, path));
    if (entry.is_dir) {
      RAGFS_ASSIGN_OR_RETURN(const auto has_children, table.has_children(path));
      if (has_children) return fail_at(ErrorCode::directory_not_empty, path);
    }
    if (path.is_root()) return fail(ErrorCode::invalid_operation, "the root cannot be removed");
    return table.erase(path, entry);
  });
}

FlaggedResult<void> SqlBackend::remove_all(const Context& ctx, PathView path, const VersionCondition& /*condition*/) {
  return database_->transact(ctx, TreeLock::exclusive, [&](FileTable& table) -> Result<void> {
    RAGFS_ASSIGN_OR_RETURN(const auto entry, lock_entry(table, path));
    if (entry.is_dir) {
      RAGFS_RETURN_IF_ERROR(table.erase_below(path));
    }
    return path.is_root() ? Result<void>() : table.erase(path, entry);
  });
}

// Unlike remove(), this never removes a directory, so the shared tree lock is sufficient.
FlaggedResult<bool> SqlBackend::compare_and_swap(const Context& ctx, PathView path, std::string_view expected,
                                                 std::optional<std::string_view> replacement,
                                                 const VersionCondition& condition) {
  RAGFS_RETURN_IF_ERROR(check_size(replacement.value_or("").size()));
  return database_->transact(ctx, TreeLock::shared, [&](FileTable& table) -> Result<bool> {
    RAGFS_RETURN_IF_ERROR(check_row_version(table, condition, path));
    RAGFS_ASSIGN_OR_RETURN(const auto matching, lock_file_if_equal(table, path, expected));
    if (!matching) return false;
    RAGFS_RETURN_IF_ERROR(replacement ? drop_value(table.set_content(path, *matching, *replacement, clock_.wall_ns()))
                                      : table.erase(path, *matching));
    return true;
  });
}

FlaggedResult<void> SqlBackend::set_attributes(const Context& ctx, PathView path, const AttributeChange& change) {
  RAGFS_RETURN_IF_ERROR(check_size(change.size.value_or(0)));
  return database_->transact(ctx, TreeLock::shared, [&](FileTable& table) -> Result<void> {
    RAGFS_RETURN_IF_ERROR(check_row_version(table, change.condition, path));
    RAGFS_ASSIGN_OR_RETURN(const auto entry, table.find_for_update(path));
    if (!entry && change.touch) return drop_value(write_in(table, path, "", 0, WriteFlag::create));
    if (!entry) return fail_at(ErrorCode::not_found, path);
    if (change.mtime_ns) return table.set_time(path, *change.mtime_ns);
    if (change.mode) return table.set_mode(path, *change.mode & kModeBits);
    if (entry->is_dir) return fail_at(ErrorCode::is_a_directory, path);
    if (!change.size) return table.set_time(path, clock_.wall_ns());
    RAGFS_ASSIGN_OR_RETURN(auto file, table.read(path));
    file.data.resize(*change.size);
    return drop_value(table.set_content(path, *entry, file.data, clock_.wall_ns()));
  });
}

FlaggedResult<void> SqlBackend::rename(const Context& ctx, PathView from, PathView to, RenameSource allowed,
                                       const VersionCondition& /*condition*/) {
  return database_->transact(ctx, TreeLock::exclusive, [&](FileTable& table) -> Result<void> {
    RAGFS_ASSIGN_OR_RETURN(const auto source, lock_entry(table, from));
    if (source.is_dir && allowed == RenameSource::file) {
      return fail(ErrorCode::invalid_operation, fmt::format("{} is a directory; replace moves files", from.text()));
    }
    if (from == to) return {};
    if (source.is_dir && to.is_within(from)) {
      return fail(ErrorCode::invalid_operation,
                  fmt::format("{} cannot be moved into itself ({})", from.text(), to.text()));
    }
    RAGFS_RETURN_IF_ERROR(clear_rename_target(table, from, source, to));
    return table.move(from, to, source.is_dir);
  });
}

Result<WriteResult> SqlBackend::copy_in(FileTable& table, PathView from, PathView to) const {
  RAGFS_ASSIGN_OR_RETURN(const auto source, table.read(from));
  if (from == to) return write_result(source.entry.size, source.entry);
  RAGFS_RETURN_IF_ERROR(table.check_new(to));
  RAGFS_RETURN_IF_ERROR(add_parents(table, to, kDefaultDirMode, clock_.wall_ns()));
  return write_in(table, to, source.data, 0, WriteFlag::create);
}

std::vector<Result<WriteResult>> SqlBackend::copy_many(const Context& ctx, std::span<const CopyItem> items) {
  return in_transactions(ctx, items, [this](FileTable& table, const CopyItem& item) -> Result<WriteResult> {
    return copy_in(table, item.from, item.to);
  });
}

// SQLite with durability `atomic` syncs only at checkpoints, so this forces one.
Result<void> SqlBackend::sync(const Context& ctx, PathView path) {
  if (!database_->is_embedded() || traits_.guarantees.durability != Durability::atomic) return Backend::sync(ctx, path);
  RAGFS_RETURN_IF_ERROR(stat(ctx, path));
  const Result<void> synced = database_->checkpoint(ctx.deadline);
  if (synced || synced.error().code != ErrorCode::would_block) return synced;
  return fail(ErrorCode::timeout, fmt::format("{} was not synced: the database is busy; try again", path.text()));
}

Result<void> SqlBackend::health(Deadline deadline) {
  RAGFS_RETURN_IF_ERROR(Backend::health(deadline));
  if (!database_->are_writes_blocked(deadline)) return {};
  return fail(ErrorCode::read_only, "another session holds the database's write lock");
}

}  // namespace ragfs
