// FileTable: the SQL statements of sqlfs, run on one connection. SqlBackend adds transactions and file system
// semantics.
//
// Each file or directory is one row of `files`, keyed by its full path. The content of a file larger than kInlineBytes
// is split into rows of `file_parts`. These rows are never updated, only replaced under a new ID, so readers need no
// lock.
// Thread-safety: not thread-safe, like its connection.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "ragfs/backends/sql/dialect.h"
#include "ragfs/clients/sql/connection.h"
#include "ragfs/file_system.h"
#include "ragfs/path.h"

namespace ragfs {

// The largest file that upstream RAGFS can read.
inline constexpr uint64_t kInlineBytes = 5 << 20;

struct SqlEntry {
  bool is_dir = false;
  uint32_t mode = 0;
  uint64_t size = 0;
  int64_t mtime_ns = 0;
  int64_t version = 0;  // random; replaced when the content, mode or time is set
  int64_t parts = 0;    // the `owner` ID of the rows in `file_parts`; 0 if the content is inline

  FileMeta meta() const;
  // Returns the `version` that a FileMeta::version of meta() stands for, or nullopt for any other text.
  static std::optional<int64_t> parse_version(std::string_view text);
  FileInfo info(std::string_view name) const;
};

struct SqlFile {
  std::string path;
  SqlEntry entry;
  std::string data;  // find_many() leaves this empty for a file that is stored in parts
};

struct SqlListing {
  std::optional<SqlEntry> self;  // nullopt if the path does not exist
  std::vector<FileInfo> children;
};

class FileTable {
 public:
  FileTable(sql::Connection& connection, const Dialect& dialect, Deadline deadline)
      : connection_(connection), dialect_(dialect), deadline_(deadline) {}

  // Whether the last error was a lock conflict, a duplicate key or a lost session. The whole operation may be retried.
  bool had_conflict() const { return had_conflict_; }
  // Whether any statement failed. The transaction must then be rolled back.
  bool failed() const { return failed_; }

  // --- Reads. Errors come from the database; a missing path is an error only for read(). ---
  Result<std::optional<SqlEntry>> find(PathView path);
  // Like find(), but locks the row until the transaction ends.
  Result<std::optional<SqlEntry>> find_for_update(PathView path);
  Result<bool> has_children(PathView dir);
  // Returns the rows that exist, in no particular order. `paths` may contain duplicates.
  Result<std::vector<SqlFile>> find_many(std::span<const PathView> paths, bool with_data);
  // Returns one listing per directory, in input order.
  // Errors: too_large if `dirs` is a single directory with more than `max_entries` children.
  Result<std::vector<SqlListing>> list(std::span<const PathView> dirs, uint32_t max_entries);
  // Returns a file's entry and a byte range of its content; `size == 0` reads to the end.
  // Errors: not_found, is_a_directory, io (the file was replaced during every attempt).
  // The result has no data if the file has `cached_version`.
  Result<SqlFile> read(PathView path, uint64_t offset = 0, uint64_t size = 0,
                       std::optional<int64_t> cached_version = {});

  // --- Writes. The caller has started a transaction. ---
  // Errors: invalid_path if the path is too long or not UTF-8. add_*() and move() call this themselves.
  Result<void> check_new(PathView path) const;
  Result<void> add_directory(PathView path, uint32_t mode, int64_t now_ns);
  Result<SqlEntry> add_file(PathView path, std::string_view data, int64_t now_ns);
  Result<SqlEntry> set_content(PathView path, const SqlEntry& old, std::string_view data, int64_t now_ns);
  Result<void> set_mode(PathView path, uint32_t mode);
  Result<void> set_time(PathView path, int64_t now_ns);
  Result<void> erase(PathView path, const SqlEntry& entry);
  Result<void> erase_below(PathView dir);
  Result<void> move(PathView from, PathView to, bool is_dir);

 private:
  Result<sql::QueryResult> run(PathView path, std::string_view statement, std::span<const sql::Param> params);
  Result<sql::QueryResult> run(PathView path, std::string_view statement, std::initializer_list<sql::Param> params);
  // For statements whose duration grows with the data; see Connection::run_bulk().
  Result<sql::QueryResult> run_bulk(PathView path, std::string_view statement,
                                    std::initializer_list<sql::Param> params);
  // Records a failure, and adds `path` to its message.
  Result<sql::QueryResult> checked(PathView path, Result<sql::QueryResult> result);
  // `lock` is appended to the SELECT: Dialect::lock_row, or "" for no lock.
  Result<std::optional<SqlEntry>> find_one(PathView path, std::string_view lock);
  // Selects the rows of `dirs` and of their children. `limit` is appended to the statement.
  Result<sql::QueryResult> select_listings(std::span<const PathView> dirs, std::string_view limit);
  // Errors: too_large. No statement has run then, so the transaction can continue with other files.
  Result<void> check_content_size(PathView path, uint64_t size) const;
  Result<void> put_parts(PathView path, int64_t owner, std::string_view data);
  Result<void> drop_parts(PathView path, int64_t owner);
  Result<std::optional<std::string>> read_parts_unless_replaced(PathView path, const SqlEntry& entry, uint64_t offset,
                                                                uint64_t size);

  sql::Connection& connection_;
  const Dialect& dialect_;
  const Deadline deadline_;
  bool failed_ = false;
  bool had_conflict_ = false;
};

}  // namespace ragfs
