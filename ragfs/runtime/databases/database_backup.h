// DatabaseBackup: compares one of OpenViking's databases with its copy in one backup, and updates that copy.
//
// A copy belongs to one database. The copy and the database both store a mark (database_image.h). An update takes a
// snapshot, then raises the generation in the database, and then stores the snapshot with that generation. In this
// order, a database whose generation is at least the copy's has every change that the copy has, and may replace it.
// Any other database is new, older or another workspace's, and only an operator can make it replace the copy.
// A failure between the steps leaves the database ahead of the copy, which the next update repairs.
// Thread safety: not synchronized. The updates of all processes of a host take turns.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "ragfs/config/ov_workspace.h"
#include "ragfs/mirror/mirror.h"
#include "ragfs/runtime/databases/database_copy.h"
#include "ragfs/runtime/databases/database_file.h"

namespace ragfs {

enum class DatabaseStanding : uint8_t {
  unused,        // there is neither a database nor a copy
  equal,         // the copy is up to date
  uncopied,      // there is no copy
  changed,       // the database has changed since its copy was made
  damaged_copy,  // this database has had a copy in the backup, and the file there cannot be read
  // The remaining cases need an operator.
  twin,     // the contents are equal, but the database lacks the copy's mark
  older,    // the database is an earlier state of the one that was copied
  foreign,  // the copy is from another database
  missing,
  damaged,
};

struct DatabaseComparison {
  // `backup` is the name of the backup that has `stored`.
  DatabaseStanding standing(std::string_view backup) const;

  DatabaseSnapshot snapshot;
  StoredDatabase stored;
};

// Returns the problem of the database `file` and its remedies, or "" if the standing needs no operator.
std::string describe_refusal(const std::string& file, const DatabaseComparison& comparison, std::string_view backup);

class DatabaseBackup {
 public:
  // Borrows `mirror`. Does no I/O.
  DatabaseBackup(Mirror& mirror, const OvDatabase& database, SqlRunner runner)
      : mirror_(mirror), name_(database.name), file_(database.file, std::move(runner)) {}

  const DatabaseFile& file() const { return file_; }

  // Changes neither side. Errors: those of the database's disk and of the backup's storage.
  Result<DatabaseComparison> compare(const Context& ctx) const;
  // Updates the copy, and moves the replaced one to the trash. Returns the text of describe_refusal() if it may not.
  // An operator's `authority` also accepts a twin, and Authority::forcing accepts every database that is not damaged.
  // Sends no request to the backup if the database is as this object's last successful update has left it.
  // Errors: as compare(); invalid_operation if the backup refuses the mount as its primary.
  Result<std::string> update(const Context& ctx, Authority authority);

 private:
  // The contents of a database, and its mark for this backup. Both are empty if the database is missing.
  using Fingerprint = std::pair<Hash128, std::optional<DatabaseMark>>;

  Result<std::string> update_in_round(Round& round, const DatabaseComparison& comparison, Authority authority);
  // Stores the snapshot. With `previous`, the new copy continues that mark of the database; otherwise it gets a new ID.
  Result<void> store(Round& round, const DatabaseComparison& comparison, std::optional<DatabaseMark> previous);
  Result<void> discard_copy(Round& round);
  Fingerprint fingerprint_of(const DatabaseSnapshot& snapshot) const;
  Error about_file(Error error) const;
  const std::string& backup() const { return mirror_.options().name; }

  Mirror& mirror_;
  std::string name_;
  DatabaseFile file_;
  std::optional<Fingerprint> copied_;  // what the backup is known to have
};

}  // namespace ragfs
