#include <fmt/format.h>

#include <array>

#include "ragfs/backends/sql/dialect.h"
#include "ragfs/clock.h"
#include "ragfs/base/random.h"

namespace ragfs {
namespace {

// Adds a row that may be there already.
Result<void> ensure_row(sql::Connection& connection, std::string_view statement, const sql::Param& param) {
  const auto added = connection.run(statement, {&param, 1}, Deadline::never());
  if (!added && added.error().code != ErrorCode::already_exists) return std::unexpected(added.error());
  return {};
}

}  // namespace

Result<std::string> begin_tree(sql::Connection& connection) {
  const auto known =
      connection.run("SELECT dir, version, parts, mod_nanos, data FROM files WHERE path = ''", {}, Deadline::never());
  if (!known) {
    return fail(ErrorCode::config, fmt::format("the table `files` is not one of sqlfs: {}", known.error().message));
  }
  constexpr int64_t kNsPerSec = 1'000'000'000;
  auto ready = ensure_row(
      connection, "INSERT INTO files (path, is_dir, mode, size, mod_time, version) VALUES ('/', 1, 493, 0, ?, 1)",
      Clock::system().wall_ns() / kNsPerSec);
  const std::string id = random_uuid();
  if (ready) ready = ensure_row(connection, "INSERT INTO file_tree (one, id) VALUES (1, ?)", std::string_view(id));
  if (!ready) return std::unexpected(std::move(ready.error()));
  auto kept = connection.run("SELECT id FROM file_tree WHERE one = 1", {}, Deadline::never());
  if (!kept) return std::unexpected(std::move(kept.error()));
  if (kept->rows.empty()) return fail(ErrorCode::config, "the table `file_tree` is not one of sqlfs");
  return std::move(kept->rows.front().front().text);
}

}  // namespace ragfs
