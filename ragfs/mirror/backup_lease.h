// BackupLease: the permission of one round to change a backup. Only the backup's current primary gets it.
//
// The backup's record names its primary and a generation. Before a round changes the backup, it raises the generation,
// first in the primary and then in the backup. A check reads them in the opposite order, so it never finds the primary
// behind unless that was restored or cloned. A primary that is behind raises nothing, and so cannot catch up.
// A check is valid for kLeaseMs from its start. promote() relies on that (promotion.h).
// Thread safety: renew() may be called concurrently. The other methods belong to one thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <optional>

#include "ragfs/base/sync.h"
#include "ragfs/mirror/ownership_record.h"
#include "ragfs/mirror/tree_pair.h"

namespace ragfs {

// Who asks for a round. No level accepts a promoted backup.
enum class Authority : uint8_t {
  copying,      // accepts the current primary, and a backup that is used for the first time
  repairing,    // also ends a hold if no file is lost any more
  taking_over,  // like repairing, but accepts a new primary exactly if it has all copies
  forcing,      // also any primary and new storage; removes the copies of lost files, and overwrites unrelated files
};

// False for an empty directory or a newly formatted disk. Errors: those of the storage.
Result<bool> has_any_data(const Context& ctx, FileSystem& files);

class BackupLease {
 public:
  static constexpr int64_t kLeaseMs = 1'000;
  // May run several times, each time on the current record.
  using RecordEdit = std::function<Result<void>(OwnershipRecord&)>;

  // Borrows `trees`. Sends no request.
  explicit BackupLease(const TreePair& trees) : trees_(trees) {}

  // All methods fail with invalid_operation if the backup refuses this primary, and with the errors of both stores.

  // Changes nothing.
  Result<void> check();
  // Keeps this primary from claiming a backup that has data but no record, until an operator takes it over. Such a
  // backup may be in use by upstream's module. Changes only the primary.
  Result<void> forbid_claim();
  // Like check(), but pairs the backup with the primary if `authority` allows that.
  Result<void> acquire(Authority authority);

  // The methods below require a successful acquire().

  // Call this directly before each change. Shortly before the last check ends, one caller repeats it. The others wait
  // for that only once it has ended.
  Result<void> renew();
  // Call this before each batch of changes. Only the first call raises the generation.
  Result<void> raise_generation();
  // Applies `edit` to the stored record by compare-and-swap.
  Result<void> update(const RecordEdit& edit);

  // As of the last call other than renew(). Empty if the backup has none.
  const OwnershipRecord& record() const { return record_; }

 private:
  enum class State : uint8_t { not_acquired, acquired, generation_raised };  // only advances
  enum class Standing : uint8_t {
    current,
    unpaired,       // a new backup, or one of upstream
    other_storage,  // the primary knows a backup of this name, but the storage has no record
    other_primary,  // the record names another primary
    rolled_back,    // the primary's generation is behind
    promoted,
  };

  static std::unexpected<Error> refuse(Standing standing);
  Result<Standing> standing_of(const OwnershipRecord& record) const;
  // Reads the record into `record`, and extends the lease if the result is `current`.
  Result<Standing> read_standing(OwnershipRecord& record);
  Result<void> check_again();
  // Whether the last check is still valid, and has accepted this pairing and generation.
  bool has_checked(const BackupHeader& header) const;
  Result<bool> may_pair(Standing standing, Authority authority) const;
  Result<void> pair();
  Result<void> store_generation();
  Result<void> edit_record(const RecordEdit& edit);

  const TreePair& trees_;
  OwnershipRecord record_;
  State state_ = State::not_acquired;
  std::atomic<int64_t> expires_ns_{0};  // monotonic
  Mutex mutex_;
  CondVar renewal_ended_;
  bool is_renewing_ RAGFS_GUARDED_BY(mutex_) = false;
  uint64_t renewals_ RAGFS_GUARDED_BY(mutex_) = 0;  // that have ended
  Result<void> last_renewal_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs
