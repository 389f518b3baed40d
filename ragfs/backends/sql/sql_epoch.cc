// SqlFileSystem: the epoch record. It is the row of `file_tree` whose key `one` is 2, so it needs no further table or
// privilege. No two records are equal, so the content serves as the version.
//
// Each call is one statement. It needs no session state, and does not wait for the tree lock.
#include <array>

#include "ragfs/backends/sql/sql_file_system.h"

namespace ragfs {
namespace {

// Precedes the content in a version, which must not be empty even if the row is.
constexpr std::string_view kEpochVersionPrefix = "=";

}  // namespace

Result<sql::QueryResult> SqlFileSystem::run_alone(std::string_view statement, std::span<const sql::Param> params,
                                                  Deadline deadline) {
  return with_retries(Context{.deadline = deadline}, [&](bool& conflict) -> Result<sql::QueryResult> {
    auto connection = pool_.take(deadline, /*for_writing=*/false);
    if (!connection) return std::unexpected(std::move(connection.error()));
    Result<sql::QueryResult> result = (*connection)->run(statement, params, deadline);
    conflict = !result && (result.error().code == ErrorCode::would_block || result.error().code == ErrorCode::network);
    return result;
  });
}

Result<StoredEpoch> SqlFileSystem::read_epoch(Deadline deadline) {
  const auto found = run_alone("SELECT id FROM file_tree WHERE one = 2", {}, deadline);
  if (!found) return std::unexpected(found.error());
  if (found->rows.empty()) return StoredEpoch();
  const std::string& bytes = found->rows.front().front().text;
  return StoredEpoch{bytes, std::string(kEpochVersionPrefix) + bytes};
}

// If a lost connection hides a success, the retry returns false. The caller reads the record again in either case.
Result<bool> SqlFileSystem::swap_epoch(std::string_view version, std::string_view bytes, Deadline deadline) {
  Result<sql::QueryResult> result;
  if (version.empty()) {
    const std::array<sql::Param, 1> params = {bytes};
    result = run_alone("INSERT INTO file_tree (one, id) VALUES (2, ?)", params, deadline);
  } else {
    const std::array<sql::Param, 2> params = {bytes, version.substr(kEpochVersionPrefix.size())};
    result = run_alone("UPDATE file_tree SET id = ? WHERE one = 2 AND id = ?", params, deadline);
  }
  if (result) return result->changed == 1;
  if (result.error().code == ErrorCode::already_exists) return false;
  return std::unexpected(std::move(result.error()));
}

}  // namespace ragfs
