// BackupLease: the permission of one round (see round.h) to change a backup. Only the backup's current primary gets it.
//
// The backup's ownership record holds the ID of its primary and a counter, the generation. The primary stores the
// generation too. Before a round changes the backup, it raises the generation, first in the primary and then in the
// backup. A check reads the backup first and the primary second. It therefore finds a lower generation in the primary
// only if the primary is an older state, such as a restored snapshot or a clone. Such a primary is refused and may not
// raise its generation, so it stays refused.
// A successful check permits changes for kLeaseMs from the check's start. promote() relies on this limit when it waits
// for the old mirrors to stop (promotion.h).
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

// What a round (one pass of the mirror) is allowed to do. Background rounds have the lowest level, and an operator's
// commands have the higher ones. No level may change a backup that was promoted to a primary. Below, a file is "lost"
// if it has vanished from the primary without a removal through RAGFS. After a large loss, the backup keeps the copies
// of such files until an operator decides, which is called a "hold".
enum class Authority : uint8_t {
  copying,  // may change a backup that belongs to this primary, or that is used for the first time
  // May also end a hold after a large loss, if the primary has all the lost files again.
  repairing,
  // May also make this mount the backup's new primary, but only if the mount has every file that the backup has a copy
  // of. That condition applies even to a backup that has no primary yet.
  taking_over,
  // May also make any mount the backup's primary, even if the backup's storage was replaced. Also removes the copies of
  // files that the primary has lost, and overwrites files in the backup that the mirror did not write.
  forcing,
};

// Returns false if the root of `files` is empty, or has only the `lost+found` of a newly formatted disk.
// Errors: those of the storage.
Result<bool> has_any_data(const Context& ctx, FileSystem& files);

class BackupLease {
 public:
  static constexpr int64_t kLeaseMs = 1'000;
  // Modifies the ownership record. After a concurrent update, it is called again with the newer record.
  using RecordEdit = std::function<Result<void>(OwnershipRecord&)>;

  // Borrows `trees`. Sends no request.
  explicit BackupLease(const TreePair& trees) : trees_(trees) {}

  // All methods fail with invalid_operation if the backup refuses this primary. They also pass on the errors of the
  // primary's and the backup's storage.

  // Checks that the backup accepts this mount as its primary, or is used for the first time. Writes nothing.
  Result<void> check();
  // Call this before a restore. If the backup has data but no ownership record, OpenViking's own module may still be
  // writing to it, so the restored mount must not become its primary automatically. In that case, this method makes
  // later checks refuse the backup, until an operator runs `take-over` or uses `--force`. It writes only to the
  // primary.
  Result<void> forbid_claim();
  // Like check(), but also makes this mount the backup's current primary if necessary and `authority` allows it.
  Result<void> acquire(Authority authority);

  // The methods below require a successful acquire().

  // Call this directly before each change to the backup. It usually returns at once. Shortly before the lease expires,
  // one caller repeats the check. The other callers wait for that check only if the lease has already expired.
  Result<void> renew();
  // Raises the generation, a counter that both the primary and the backup store so that a rollback of the primary can
  // be detected. Call this before each batch of changes. Only the first call has an effect.
  Result<void> raise_generation();
  // Applies `edit` to the backup's stored ownership record, by compare-and-swap.
  Result<void> update(const RecordEdit& edit);

  // Returns the backup's ownership record as this object has last read or written it; the reads of renew() do not
  // update it. The record is empty if the backup has none.
  const OwnershipRecord& record() const { return record_; }

 private:
  enum class State : uint8_t { not_acquired, acquired, generation_raised };  // never goes back to an earlier value
  enum class Standing : uint8_t {
    current,
    unpaired,  // a new backup, or a backup that only release 0.3 or OpenViking's own module has written
    // The primary has used a backup of this name before, but the backup's storage has no ownership record.
    other_storage,
    other_primary,  // the backup's ownership record names another primary
    // The primary is an older state, such as a restored snapshot: its generation counter is lower than the backup's.
    rolled_back,
    promoted,
  };

  static std::unexpected<Error> refuse(Standing standing);
  Result<Standing> standing_of(const OwnershipRecord& record) const;
  // Reads the backup's ownership record into `record`, and returns how the backup relates to this primary. Extends the
  // lease if this mount is the backup's current primary.
  Result<Standing> read_standing(OwnershipRecord& record);
  Result<void> check_again();
  // Whether update() may skip a new check of the backup, given the `header` that it has just read there. It may if the
  // lease has not expired, and `header` shows no promotion, the same IDs as `record_`, and no higher generation.
  bool has_checked(const BackupHeader& header) const;
  Result<bool> may_pair(Standing standing, Authority authority) const;
  Result<void> pair();
  Result<void> store_generation();
  Result<void> edit_record(const RecordEdit& edit);

  const TreePair& trees_;
  OwnershipRecord record_;
  State state_ = State::not_acquired;
  std::atomic<int64_t> expires_ns_{0};  // the end of the lease, on the monotonic clock
  Mutex mutex_;
  CondVar renewal_ended_;
  bool is_renewing_ RAGFS_GUARDED_BY(mutex_) = false;
  uint64_t renewals_ RAGFS_GUARDED_BY(mutex_) = 0;  // the number of finished renewals
  Result<void> last_renewal_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs
