// EpochRow: the epoch record. It is the row of `file_tree` whose key `one` is 2, so it needs no further table or
// privilege. No two records are equal, so the content serves as the version.
//
// Each call is one statement. It needs no session state, and does not wait for the tree lock.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include "ragfs/backends/sql/sql_database.h"
#include "ragfs/coordination/epoch_store.h"

namespace ragfs {

class EpochRow final : public EpochStore {
 public:
  // `database` must outlive the object.
  explicit EpochRow(SqlDatabase& database) : database_(database) {}

  Result<StoredEpoch> read_epoch(Deadline deadline) override;
  Result<uint64_t> read_incarnation(Deadline deadline) override;
  Result<Swap> swap_epoch(const EpochVersion& version, std::string_view bytes, Deadline deadline) override;

 private:
  SqlDatabase& database_;
};

}  // namespace ragfs
