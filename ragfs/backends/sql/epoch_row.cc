#include "ragfs/backends/sql/epoch_row.h"

#include <array>

#include "ragfs/base/result_macros.h"

namespace ragfs {

Result<StoredEpoch> EpochRow::read_epoch(Deadline deadline) {
  RAGFS_ASSIGN_OR_RETURN(const auto found, database_.run_alone("SELECT id FROM file_tree WHERE one = 2", {}, deadline));
  if (found.rows.empty()) return StoredEpoch();
  const std::string& bytes = found.rows.front().front().text;
  return StoredEpoch{bytes, {.exists = true, .tag = bytes}};
}

// If a lost connection hides a success, the retry returns false. The caller reads the record again in either case.
Result<bool> EpochRow::swap_epoch(const EpochVersion& version, std::string_view bytes, Deadline deadline) {
  if (version.exists && !version.tag) return false;
  Result<sql::QueryResult> result;
  if (!version.exists) {
    const std::array<sql::Param, 1> params = {bytes};
    result = database_.run_alone("INSERT INTO file_tree (one, id) VALUES (2, ?)", params, deadline);
  } else {
    const std::array<sql::Param, 2> params = {bytes, std::string_view(*version.tag)};
    result = database_.run_alone("UPDATE file_tree SET id = ? WHERE one = 2 AND id = ?", params, deadline);
  }
  if (result) return result->changed == 1;
  if (result.error().code == ErrorCode::already_exists) return false;
  return std::unexpected(std::move(result.error()));
}

}  // namespace ragfs
