#include "ragfs/clients/sql/connection.h"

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
  auto done = connection_->script("COMMIT", deadline);
  if (done) connection_ = nullptr;
  return done;
}

}  // namespace ragfs::sql
