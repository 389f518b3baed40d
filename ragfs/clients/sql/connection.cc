#include "ragfs/clients/sql/connection.h"

#include <algorithm>
#include <utility>

#include "ragfs/base/pause_point.h"

namespace ragfs::sql {
namespace {

// A rollback has its own timeout, because the caller's deadline may already have passed.
constexpr int64_t kRollbackTimeoutMs = 1'000;
constexpr int64_t kBulkTimeoutFactor = 15;

}  // namespace

Result<QueryResult> Connection::run_bulk(std::string_view statement, std::span<const Param> params, Deadline deadline) {
  is_bulk_ = true;
  Result<QueryResult> result = run(statement, params, deadline);
  is_bulk_ = false;
  return result;
}

Deadline Connection::stall_deadline(int64_t stall_timeout_ms, Deadline deadline) const {
  return Deadline::earlier(deadline, Deadline::in_ms(stall_timeout_ms * (is_bulk_ ? kBulkTimeoutFactor : 1)));
}

int64_t Connection::lock_wait_ms(int64_t lock_timeout_ms, Deadline deadline) {
  return std::max<int64_t>(1, std::min(lock_timeout_ms, deadline.remaining_ns() / kNsPerMs / 2));
}

Error Connection::stall_error(std::string_view server, Deadline deadline) {
  const char* advice = deadline.expired() ? "" : "; check the server, or raise stall_timeout_ms if it is only slow";
  return {ErrorCode::timeout, std::string(server) + ": timed out waiting for the server" + advice};
}

Result<Transaction> Transaction::begin(Connection& connection, std::string_view begin, Deadline deadline) {
  if (auto begun = connection.begin(begin, deadline); !begun) {
    // `begin` may contain several statements and may have failed after opening the transaction.
    (void)connection.script("ROLLBACK", Deadline::in_ms(kRollbackTimeoutMs));
    return std::unexpected(std::move(begun.error()));
  }
  return Transaction(connection);
}

Transaction::~Transaction() {
  if (connection_ != nullptr) (void)connection_->script("ROLLBACK", Deadline::in_ms(kRollbackTimeoutMs));
}

Result<void> Transaction::commit(Deadline deadline) {
  RAGFS_PAUSE_POINT("sql.commit");
  if (deadline.expired()) return fail(ErrorCode::timeout, "the deadline passed before the commit; nothing was done");
  auto done = connection_->script("COMMIT", deadline);
  if (done) connection_ = nullptr;
  if (done || done.error().code == ErrorCode::would_block) return done;
  // Any other error may follow the commit: a proxy has lost its server, the session was killed, or a sync has failed.
  Error& error = done.error();
  if (connection_->locks_file() && error.code != ErrorCode::io) return done;
  if (!connection_->locks_file()) error.code = ErrorCode::timeout;
  error.flags.may_apply_late = true;
  error.effect = Effect::unknown;
  return done;
}

}  // namespace ragfs::sql
