// initialize_tree(): the schema setup that all three databases share. The row of `file_tree` whose key `one` is 1 holds
// the tree ID, a UUID that is part of the backend identity. epoch_row.h describes the only other row.
// The root's mode 493 is 0755.
#include <fmt/format.h>

#include "ragfs/backends/sql/dialect.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clock.h"

namespace ragfs {
namespace {

// Runs an INSERT. A duplicate key is not an error, because another process may be initializing the same database.
Result<void> ensure_row(sql::Connection& connection, std::string_view statement, const sql::Param& param) {
  const auto added = connection.run(statement, {&param, 1}, Deadline::never());
  if (!added && added.error().code != ErrorCode::already_exists) return std::unexpected(added.error());
  return {};
}

// Returns "" if the root row or the tree ID is missing.
Result<std::string> stored_tree_id(sql::Connection& connection) {
  RAGFS_ASSIGN_OR_RETURN(auto stored, connection.run("SELECT id FROM file_tree, files WHERE one = 1 AND path = '/'", {},
                                                     Deadline::never()));
  return stored.rows.empty() ? std::string() : std::move(stored.rows.front().front().text);
}

}  // namespace

Result<std::string> initialize_tree(sql::Connection& connection) {
  // Matches no row, but fails if `files` lacks one of these columns and therefore belongs to another application.
  const auto probe =
      connection.run("SELECT dir, version, parts, mod_nanos, data FROM files WHERE path = ''", {}, Deadline::never());
  if (!probe) {
    const ErrorCode code = probe.error().code;
    if (code == ErrorCode::timeout || code == ErrorCode::network || code == ErrorCode::permission_denied ||
        code == ErrorCode::read_only) {
      return std::unexpected(probe.error());
    }
    return fail(ErrorCode::config,
                fmt::format("the table `files` was not created by sqlfs: {}", probe.error().message));
  }
  if (auto id = stored_tree_id(connection); !id || !id->empty()) return id;
  auto ready = ensure_row(
      connection, "INSERT INTO files (path, is_dir, mode, size, mod_time, version) VALUES ('/', 1, 493, 0, ?, 1)",
      Clock::system().wall_ns() / kNsPerSec);
  const std::string id = random_uuid();
  if (ready) ready = ensure_row(connection, "INSERT INTO file_tree (one, id) VALUES (1, ?)", std::string_view(id));
  RAGFS_RETURN_IF_ERROR(ready);
  // Read the ID back, because another process may have inserted its own ID first.
  auto stored = stored_tree_id(connection);
  if (stored && stored->empty()) return fail(ErrorCode::config, "the table `file_tree` was not created by sqlfs");
  return stored;
}

}  // namespace ragfs
