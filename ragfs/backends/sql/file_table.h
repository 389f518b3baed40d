// FileTable: the rows behind a sqlfs, seen over one connection.
//
// One row a file or directory, found by its whole path, byte by byte. Files over kInlineBytes have their content in
// rows of their own, a part each; parts are never changed, only replaced, so that a reader needs no lock. Not for: the
// rules of the file system (SqlFileSystem has them), or transactions.
// Thread-safety: one thread, as the connection.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "ragfs/backends/sql/dialect.h"
#include "ragfs/path.h"
#include "ragfs/file_system.h"
#include "ragfs/clients/sql/connection.h"

namespace ragfs {

// The original's limit: such files it can read too.
inline constexpr uint64_t kInlineBytes = 5 << 20;

struct SqlEntry {
  bool is_dir = false;
  uint32_t mode = 0;
  uint64_t size = 0;
  int64_t mtime_ns = 0;
  int64_t version = 0;
  int64_t parts = 0;  // names the rows that hold the content; 0: the row itself does

  FileMeta meta() const;
  FileInfo info(std::string_view name) const;
};

struct SqlFile {
  std::string path;
  SqlEntry entry;
  std::string data;  // unless it is in parts
};

struct SqlListing {
  std::optional<SqlEntry> self;  // none: nothing is at the path
  std::vector<FileInfo> children;
};

class FileTable {
 public:
  FileTable(sql::Connection& connection, const Dialect& dialect, Deadline deadline)
      : connection_(connection), dialect_(dialect), deadline_(deadline) {}

  // Whether somebody else was faster or in the way, or the session had ended: all of it is worth another try.
  bool met_conflict() const { return met_conflict_; }
  // Whether it refused anything: the transaction cannot be committed.
  bool failed() const { return failed_; }

  // --- reading; all errors are those of the database ---
  Result<std::optional<SqlEntry>> find(PathView path);
  // The same, and keeps others from changing the row until the transaction ends.
  Result<std::optional<SqlEntry>> find_to_change(PathView path);
  Result<bool> has_children(PathView dir);
  // Rows that are there, in no order; a path may come twice in `paths`.
  Result<std::vector<SqlFile>> find_many(std::span<const PathView> paths, bool with_data);
  // One for each directory.
  Result<std::vector<SqlListing>> list(std::span<const PathView> dirs);
  // With the bytes from `offset`; size 0 = to the end. A directory comes without. Errors besides: io when the file kept
  // changing.
  Result<std::optional<SqlFile>> read(PathView path, uint64_t offset = 0, uint64_t size = 0);

  // --- changing, inside a transaction ---
  // Errors: invalid_path for what the database cannot hold. Those that add or move check it too.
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
  Result<std::optional<SqlEntry>> find_one(PathView path, std::string_view lock);
  Result<void> put_parts(PathView path, int64_t owner, std::string_view data);
  Result<void> drop_parts(PathView path, int64_t owner);
  // Nothing: the file was replaced meanwhile.
  Result<std::optional<std::string>> read_parts(PathView path, const SqlEntry& entry, uint64_t offset, uint64_t size);

  sql::Connection& connection_;
  const Dialect& dialect_;
  const Deadline deadline_;
  bool failed_ = false;
  bool met_conflict_ = false;
};

}  // namespace ragfs
