// SqlFileSystem (sqlfs): a tree in a table of an SQL database.
//
// For: a tree that several machines reach through a database they have anyway, and the database files of the Rust
// original. Not for: large files (SqlConfig::max_file_bytes).
// Every change is one transaction, whatever it touches: it happened whole or not at all. What somebody else was faster
// with is tried again. Names are UTF-8, for databases keep text.
//
// Thread-safety: all methods may be called from any thread; a bounded pool of connections serves them. No connection is
// held while a caller's function runs.
#pragma once

#include <memory>
#include <string>
#include <type_traits>
#include <vector>

#include "ragfs/backends/sql/dialect.h"
#include "ragfs/backends/sql/file_table.h"
#include "ragfs/backends/sql/sql_config.h"
#include "ragfs/clock.h"
#include "ragfs/file_system.h"
#include "ragfs/fs/walk.h"
#include "ragfs/clients/sql/pool.h"

namespace ragfs {

class SqlFileSystem final : public FileSystem {
 public:
  // Connects, and makes the tables or brings them up to date. Errors: config, and those of the database.
  static Result<std::unique_ptr<SqlFileSystem>> open(const SqlConfig& config, const Clock& clock = Clock::system());

  const FileSystemTraits& traits() const override { return traits_; }

  FlaggedResult<void> create(const Context& ctx, PathView path) override;
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path) override;

  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override;
  Result<FileContent> read_file(const Context& ctx, PathView path) override;
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                            WriteFlag flag) override;
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement) override;
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected) override;
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size) override;
  FlaggedResult<void> touch(const Context& ctx, PathView path) override;
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override;
  Result<void> sync(const Context& ctx, PathView path) override;

  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path) override;
  Result<FileInfo> stat(const Context& ctx, PathView path) override;
  FlaggedResult<std::string> version(const Context& ctx, PathView path) override;
  // Each write draws a version of its own; triggers do for other programs.
  bool proves_content(std::string_view version, std::string_view /*data*/) const override { return !version.empty(); }

  // One statement for up to 512 paths.
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override;
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override;
  std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx,
                                                           std::span<const PathView> paths) override;
  // One transaction for up to 256 files.
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override;

  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to) override;
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override;
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override;
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override;

  // These list the directories of a level together.
  Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options) override;
  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                        const GlobOptions& options) override;
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override;

 private:
  enum class Beside : uint8_t { others, nobody };  // who may change the tree beside a transaction
  static constexpr int kAttempts = 16;             // of what others were in the way of

  SqlFileSystem(const SqlConfig& config, const Clock& clock, const Dialect& dialect, const sql::PoolConfig& pool,
                sql::Pool::Open open)
      : config_(config), clock_(clock), dialect_(dialect), pool_(pool, std::move(open)) {}

  // Runs `act` on the table, without a transaction.
  template <typename Act>
  std::invoke_result_t<Act, FileTable&> ask(const Context& ctx, Act act);
  // Runs `act` in a transaction, which is committed unless it fails; again when others were in the way.
  template <typename Act>
  std::invoke_result_t<Act, FileTable&> change(const Context& ctx, Beside beside, Act act);

  // Others were in the way all the time.
  static Error told_as_timeout(Error error);

  // The file at `path`, about to be changed. Errors: not_found, is_a_directory.
  static Result<SqlEntry> file_at(FileTable& table, PathView path);
  // Whether something can be added at `path`. Errors: not_found or not_a_directory, naming the parent.
  static Result<void> check_parent(FileTable& table, PathView path);
  static Result<void> add_parents(FileTable& table, PathView path, uint32_t mode, int64_t now_ns);
  // The file at `path` if its content is `expected`. Errors: is_a_directory.
  static Result<std::optional<SqlEntry>> file_with(FileTable& table, PathView path, std::string_view expected);
  // Removes what a move to `to` replaces. Errors: those of rename().
  static Result<void> make_way(FileTable& table, PathView from, const SqlEntry& source, PathView to);
  Result<void> check_size(uint64_t size) const;
  // `one` for each item, in transactions of many.
  template <typename Item, typename One>
  std::vector<Result<WriteResult>> in_transactions(const Context& ctx, std::span<const Item> items, const One& one);
  Result<WriteResult> copy_in(FileTable& table, PathView from, PathView to) const;
  Result<WriteResult> write_in(FileTable& table, PathView path, std::string_view data, uint64_t offset,
                               WriteFlag flag) const;

  const SqlConfig config_;
  const Clock& clock_;
  const Dialect& dialect_;
  FileSystemTraits traits_;
  sql::Pool pool_;
};

template <typename Act>
std::invoke_result_t<Act, FileTable&> SqlFileSystem::ask(const Context& ctx, Act act) {
  for (int attempt = 1;; ++attempt) {
    auto connection = pool_.take(ctx.deadline, false);
    if (!connection) return std::unexpected(std::move(connection.error()));
    FileTable table(**connection, dialect_, ctx.deadline);
    auto outcome = act(table);
    if (outcome || !table.met_conflict() || attempt == kAttempts || ctx.deadline.expired()) return outcome;
  }
}

template <typename Act>
std::invoke_result_t<Act, FileTable&> SqlFileSystem::change(const Context& ctx, Beside beside, Act act) {
  for (int attempt = 1;; ++attempt) {
    auto connection = pool_.take(ctx.deadline, true);
    if (!connection) return std::unexpected(std::move(connection.error()));
    const std::string_view begin = beside == Beside::others ? dialect_.begin : dialect_.begin_alone;
    auto transaction = sql::Transaction::begin(**connection, begin, ctx.deadline);
    if (!transaction) {
      if (transaction.error().code == ErrorCode::network && attempt < kAttempts) continue;  // it had ended before
      return std::unexpected(told_as_timeout(std::move(transaction.error())));
    }
    FileTable table(**connection, dialect_, ctx.deadline);
    std::invoke_result_t<Act, FileTable&> outcome = act(table);
    bool conflict = table.met_conflict();
    if (outcome) {
      auto committed = transaction->commit(ctx.deadline);
      if (committed) return outcome;
      conflict = committed.error().code == ErrorCode::would_block;
      // Without an answer nobody knows whether it took effect, or still will.
      if (committed.error().code == ErrorCode::network) committed.error().code = ErrorCode::timeout;
      outcome = std::unexpected(std::move(committed.error()));
    }
    if (!conflict) return outcome;
    if (attempt == kAttempts || ctx.deadline.expired()) return std::unexpected(told_as_timeout(outcome.error()));
  }
}

}  // namespace ragfs
