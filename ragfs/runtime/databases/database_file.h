// DatabaseFile: one of OpenViking's SQLite databases in its workspace.
//
// Only is_open_elsewhere() opens the database directly. All other access goes through the SqlRunner (sql_runner.h).
// Thread safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "ragfs/base/file_io.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/runtime/databases/database_image.h"
#include "ragfs/runtime/databases/sql_runner.h"

namespace ragfs {

struct DatabaseSnapshot {
  // nullopt if the database is damaged or missing. A file without tables counts as missing, because OpenViking has not
  // initialized it yet.
  std::optional<DatabaseImage> image = {};
  std::string damage = {};  // SQLite's message if the database is damaged
};

// The exclusive right, among the processes of a host, to copy one database to one backup. It ends with this object.
struct DatabaseTurn {
  ForkGuard closer = {};  // outlives `lock`, so that no child of fork() inherits the lock
  OwnedFd lock = {};
  std::string snapshot_file = {};  // a temporary name that only the holder uses
};

class DatabaseFile {
 public:
  DatabaseFile(std::string path, SqlRunner runner) : path_(std::move(path)), runner_(std::move(runner)) {}

  const std::string& path() const { return path_; }
  // Returns true unless the file is known to be missing.
  bool exists() const;
  uint32_t mode() const;
  // Returns a text that changes with each write to the database or its log, within the resolution of file times.
  std::string signature() const;

  // The database must exist. Errors: would_block if another process keeps its turn for a minute; those of open(2).
  Result<DatabaseTurn> wait_for_turn(const Context& ctx, std::string_view backup) const;
  // The snapshot has every transaction that had written to the files before this call. Pass `turn` if there is one.
  // Errors: too_large; those of the SqlRunner and of the disk.
  Result<DatabaseSnapshot> take_snapshot(const Context& ctx, const DatabaseTurn* turn) const;
  // Errors: those of the SqlRunner.
  Result<void> run(const Context& ctx, const std::string& script) const;

  // Whether a process holds one of SQLite's locks, as each connection in WAL mode does. This closes a descriptor of the
  // database, so OpenViking's process must never call it.
  bool is_open_elsewhere() const;
  // Durably makes `image` the database, with `mark` added. No process may have the database open. Renames the existing
  // files, and returns the new name of the database among them, or "" if there were none. Errors: those of the disk.
  Result<std::string> install(const Context& ctx, const DatabaseImage& image, const DatabaseMark& mark) const;

 private:
  std::string path_;
  SqlRunner runner_;
};

}  // namespace ragfs
