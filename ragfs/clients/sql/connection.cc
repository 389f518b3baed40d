#include "ragfs/clients/sql/connection.h"

#include <utility>

#include "ragfs/base/pause_point.h"

namespace ragfs::sql {
namespace {

// A rollback has its own timeout, because the caller's deadline may already have passed.
constexpr int64_t kRollbackTimeoutMs = 1'000;

}  // namespace

Result<Transaction> Transaction::begin(Connection& connection, std::string_view begin, Deadline deadline) {
  if (auto begun = connection.script(begin, deadline); !begun) {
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
