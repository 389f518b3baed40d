// DatabaseImage: a consistent state of one of OpenViking's SQLite databases, as the bytes of a database file.
//
// A database proves that a copy in a backup was made from it with a *mark*, which is a row of the table `ragfs_backups`
// (docs/internals/formats.md). The marks are inside the database, so that they travel with its contents: a dump that is
// put back brings its old marks, and a new database has none.
// Thread safety: a value type and pure functions.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/hash.h"
#include "ragfs/error.h"

namespace ragfs {

struct DatabaseMark {
  std::string backup;       // the backup's name
  uint64_t copy_id = 0;     // random, and below 2^63; it stays the same while the copy follows one database
  uint64_t generation = 0;  // rises with each new state of the copy
  friend bool operator==(const DatabaseMark&, const DatabaseMark&) = default;
};

struct DatabaseImage {
  // Checks the integrity of `bytes`, and opens no file. Errors: invalid_data; io.
  static Result<DatabaseImage> inspect(std::string bytes);

  std::optional<DatabaseMark> mark_of_copy(uint64_t copy_id) const;
  std::optional<DatabaseMark> mark_of_backup(std::string_view backup) const;

  std::string bytes = {};
  // The hash of the schema and of all rows, without the marks. It is never stored, so its definition may change.
  Hash128 digest = {};
  std::vector<DatabaseMark> marks = {};
  bool has_tables = false;  // other than that of the marks
};

// Returns the statements that store `mark` durably, in place of any mark of the same backup or copy.
std::string sql_to_set_mark(const DatabaseMark& mark);
// Returns the statements that raise the generation of `mark` by one. They change nothing in a database without that
// mark, so a file that has replaced the inspected database meanwhile does not become the copy's source.
std::string sql_to_raise_mark(const DatabaseMark& mark);

}  // namespace ragfs
