#include "ragfs/backends/sql/epoch_row.h"

#include <fmt/format.h>

#include <array>

#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"

namespace ragfs {

Result<StoredEpoch> EpochRow::read_epoch(Deadline deadline) {
  // One statement, because a pooler may send the next one to another server.
  const std::string statement = fmt::format(
      "SELECT (SELECT id FROM file_tree WHERE one = 2), (SELECT COUNT(*) FROM file_tree WHERE one = 2), {} "
      "FROM file_tree WHERE one = 1",
      database_.dialect().incarnation);
  RAGFS_ASSIGN_OR_RETURN(const auto found, database_.run_alone(statement, {}, deadline));
  // The record must not count as missing here. A new one would collide with the row that a restore is about to load.
  if (found.rows.empty()) {
    return fail(ErrorCode::unavailable, "the table `file_tree` has no tree ID; finish the restore, or restart RAGFS");
  }
  const sql::Row& row = found.rows.front();
  StoredEpoch stored{.bytes = row[0].text, .version = {}, .incarnation = hash64(row[2].text)};
  if (row[1].number != 0) stored.version = {.exists = true, .tag = stored.bytes};
  return stored;
}

Result<uint64_t> EpochRow::read_incarnation(Deadline deadline) {
  RAGFS_ASSIGN_OR_RETURN(const StoredEpoch stored, read_epoch(deadline));
  return stored.incarnation;
}

// If a lost connection hides a success, the retry finds a conflict. The caller reads the record again anyway.
Result<EpochStore::Swap> EpochRow::swap_epoch(const EpochVersion& version, std::string_view bytes, Deadline deadline) {
  if (version.exists && !version.tag) return Swap::conflict;
  Result<sql::QueryResult> result;
  if (!version.exists) {
    const std::array<sql::Param, 1> params = {bytes};
    result = database_.run_alone("INSERT INTO file_tree (one, id) VALUES (2, ?)", params, deadline);
  } else {
    const std::array<sql::Param, 2> params = {bytes, std::string_view(*version.tag)};
    result = database_.run_alone("UPDATE file_tree SET id = ? WHERE one = 2 AND id = ?", params, deadline);
  }
  if (result) return result->changed == 1 ? Swap::written : Swap::conflict;
  if (result.error().code == ErrorCode::already_exists) return Swap::conflict;
  return std::unexpected(std::move(result.error()));
}

}  // namespace ragfs
