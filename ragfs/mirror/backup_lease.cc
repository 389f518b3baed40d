#include "ragfs/mirror/backup_lease.h"

#include <fmt/format.h>

#include <algorithm>
#include <new>
#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"
#include "ragfs/mirror/record_file.h"

namespace ragfs {
namespace {

std::unexpected<Error> refuse_primary(std::string_view problem) {
  return fail(
      ErrorCode::invalid_operation,
      fmt::format("{}, so no change is copied. In a trial restore, that is as it should be. Otherwise mount the "
                  "primary's disk, or replace the previous primary: after a complete `ragfs backup restore / "
                  "--no-trash`, run `ragfs backup take-over`. `ragfs backup verify --repair --force` instead moves the "
                  "copies that differ to the trash",
                  problem));
}

std::unexpected<Error> refuse_incomplete_restore() {
  return fail(ErrorCode::invalid_operation,
              "the backup has files that the primary lacks or that differ there, so it was not taken over. "
              "Complete the restore with `ragfs backup restore / --no-trash`, which names them, and try again");
}

}  // namespace

Result<bool> has_any_data(const Context& ctx, FileSystem& files) {
  RAGFS_ASSIGN_OR_RETURN(const std::vector<FileInfo> entries, files.read_dir(ctx, PathView()));
  return std::ranges::any_of(entries, [](const FileInfo& entry) { return entry.name != "lost+found"; });
}

std::unexpected<Error> BackupLease::refuse(Standing standing) {
  switch (standing) {
    case Standing::promoted:
      return fail(ErrorCode::invalid_operation,
                  "the backup was promoted: it has been written as a primary, so this mount no longer changes it; "
                  "stop using the old primary, or remove the backup from its configuration");
    case Standing::unpaired:
    case Standing::other_storage:
      return fail(
          ErrorCode::invalid_operation,
          "the backup is unmounted, emptied, replaced or not taken over, so nothing is written there; mount "
          "its disk, run `ragfs backup take-over` after a complete restore, or accept new storage with `ragfs backup "
          "verify NAME --repair --force`");
    case Standing::rolled_back:
      return refuse_primary("the primary is older than the backup, as after a restore or in a clone");
    default: return refuse_primary("the backup still belongs to another primary");
  }
}

Result<BackupLease::Standing> BackupLease::standing_of(const OwnershipRecord& record) const {
  const BackupHeader& header = record.header;
  if (header.role != BackupRole::backup) return Standing::promoted;
  RAGFS_ASSIGN_OR_RETURN(const PairingTable pairings, trees_.primary.read_pairings(trees_.ctx));
  const BackupStore::Options& backup = trees_.backup.options();
  const bool is_known = backup.is_persistent && pairings.has_name(backup.name);
  if (header.primary_id == 0) return is_known ? Standing::other_storage : Standing::unpaired;

  RAGFS_ASSIGN_OR_RETURN(const std::optional<uint64_t> primary_id, trees_.primary.read_id(trees_.ctx));
  if (primary_id != header.primary_id) return Standing::other_primary;
  // A record of release 0.3 names the primary, but has no backup ID. pair() adds one, and keeps the ownership rules.
  if (header.backup_id == 0) return Standing::unpaired;
  return pairings.generation(header.backup_id) < header.generation ? Standing::rolled_back : Standing::current;
}

Result<BackupLease::Standing> BackupLease::read_standing(OwnershipRecord& record) {
  Deadline expiry = Deadline::in_ms(kLeaseMs);
  Standing standing = Standing::current;
  // If the backup does not seem to belong to this primary, read the state of both once more. Another process may have
  // made this mount the backup's primary between our read of the backup and our read of the primary.
  for (int attempt = 0; attempt < 2; ++attempt) {
    RAGFS_ASSIGN_OR_RETURN(record, read_ownership_record(trees_.ctx, *trees_.copies.raw));
    RAGFS_ASSIGN_OR_RETURN(standing, standing_of(record));
    if (standing == Standing::current) break;
  }
  // If the reads took longer than the lease, read the backup's ownership record again. A read of the primary waits
  // while the primary has an outage, and the backup may have been promoted to a primary itself during that wait.
  if (standing == Standing::current && expiry.expired()) {
    expiry = Deadline::in_ms(kLeaseMs);
    RAGFS_ASSIGN_OR_RETURN(const OwnershipRecord latest, read_ownership_record(trees_.ctx, *trees_.copies.raw));
    if (latest.header.role != BackupRole::backup) standing = Standing::promoted;
  }
  expires_ns_ = standing == Standing::current ? expiry.at_monotonic_ns() : 0;
  ++trees_.counters.steps;
  return standing;
}

Result<void> BackupLease::check() {
  RAGFS_ASSIGN_OR_RETURN(const Standing standing, read_standing(record_));
  if (standing != Standing::current && standing != Standing::unpaired) return refuse(standing);
  return {};
}

Result<void> BackupLease::forbid_claim() {
  RAGFS_ASSIGN_OR_RETURN(const Standing standing, read_standing(record_));
  if (standing != Standing::unpaired) return {};
  RAGFS_ASSIGN_OR_RETURN(const bool has_data, has_any_data(trees_.ctx, *trees_.copies.raw));
  if (!has_data) return {};
  return trees_.primary.update_pairings(trees_.ctx, [&](PairingTable& pairings) -> Result<void> {
    // Add the backup's name to the primary's list of backups, with a made-up ID. Background rounds refuse a backup that
    // is in this list but has no ownership record, because its storage seems to have been replaced
    // (Standing::other_storage).
    pairings.raise_generation(random_u64() | 1, trees_.backup.options().name);
    return {};
  });
}

Result<void> BackupLease::renew() {
  constexpr int64_t kRenewAheadNs = kLeaseMs / 3 * kNsPerMs;
  RAGFS_DCHECK(state_ != State::not_acquired);
  if (!Deadline::at_ns(expires_ns_ - kRenewAheadNs).expired()) return {};
  {
    const MutexLock lock(mutex_);
    if (is_renewing_ && !Deadline::at_ns(expires_ns_).expired()) return {};
    if (is_renewing_) {
      for (const uint64_t seen = renewals_; renewals_ == seen;) {
        if (!wait_interruptibly(renewal_ended_, mutex_, Deadline::never())) return fail(ErrorCode::timeout, "stopped");
      }
      return last_renewal_;
    }
    is_renewing_ = true;
  }
  const Result<void> checked = check_again();
  const MutexLock lock(mutex_);
  is_renewing_ = false;
  ++renewals_;
  last_renewal_ = checked;
  renewal_ended_.notify_all();
  return checked;
}

Result<void> BackupLease::check_again() try {
  OwnershipRecord record;
  RAGFS_ASSIGN_OR_RETURN(const Standing standing, read_standing(record));
  if (standing != Standing::current) return refuse(standing);
  return {};
} catch (const std::bad_alloc&) {
  // Return an error instead of throwing, because other threads wait in renew() until this check has a result.
  return fail(ErrorCode::too_large, "not enough memory to check the backup");
}

bool BackupLease::has_checked(const BackupHeader& header) const {
  const BackupHeader& checked = record_.header;
  if (Deadline::at_ns(expires_ns_).expired() || header.role != BackupRole::backup) return false;
  return header.primary_id == checked.primary_id && header.backup_id == checked.backup_id &&
         header.generation <= checked.generation;
}

Result<void> BackupLease::acquire(Authority authority) {
  RAGFS_DCHECK(state_ == State::not_acquired);
  RAGFS_ASSIGN_OR_RETURN(const Standing standing, read_standing(record_));
  if (standing != Standing::current) {
    RAGFS_ASSIGN_OR_RETURN(const bool is_accepted, may_pair(standing, authority));
    const bool is_replaceable = standing == Standing::other_primary || standing == Standing::rolled_back;
    if (!is_accepted && is_replaceable && authority == Authority::taking_over) return refuse_incomplete_restore();
    if (!is_accepted) return refuse(standing);
  }
  state_ = State::acquired;
  if (standing != Standing::current) RAGFS_RETURN_IF_ERROR(pair());
  // A backup that has just accepted this primary has a generation counter of 0. Raise the counter at once, because that
  // step also adds the backup to the primary's list of backups (PairingTable).
  return record_.header.generation == 0 ? raise_generation() : Result<void>();
}

Result<bool> BackupLease::may_pair(Standing standing, Authority authority) const {
  if (standing == Standing::promoted) return false;
  if (authority == Authority::forcing) return true;
  if (authority < Authority::taking_over) return standing == Standing::unpaired;
  if (record_.header.primary_id != 0) return trees_.primary_has_all_copies(record_);

  // The backup has no ownership record, which would say which paths a mirror wrote. Treat all of its data as copies of
  // the primary's files, as a restore does too.
  RAGFS_ASSIGN_OR_RETURN(const bool has_data, has_any_data(trees_.ctx, *trees_.copies.raw));
  if (!has_data) return standing == Standing::unpaired;
  RAGFS_ASSIGN_OR_RETURN(const std::vector<FileInfo> entries, trees_.copies.raw->read_dir(trees_.ctx, PathView()));
  OwnershipRecord everything;
  for (const FileInfo& entry : entries) {
    if (const Result<Path> path = Path::join(PathView(), entry.name)) everything.set_owned(*path, true);
  }
  return trees_.primary_has_all_copies(everything);
}

// Makes this mount the backup's primary. The backup gets a new ID. Other clones and snapshots of the primary do not
// know that ID, so the backup refuses them.
Result<void> BackupLease::pair() {
  const BackupHeader judged = record_.header;
  RAGFS_DCHECK(judged.role == BackupRole::backup);  // a backup that was promoted to a primary never gets here
  BackupHeader paired = judged;
  RAGFS_ASSIGN_OR_RETURN(paired.primary_id, trees_.primary.read_or_create_id(trees_.ctx));
  paired.backup_id = random_u64() | 1;
  paired.generation = 0;
  if (judged.backup_id == 0) {
    RAGFS_ASSIGN_OR_RETURN(const bool is_takeover, has_any_data(trees_.ctx, *trees_.copies.raw));
    if (is_takeover) paired.taken_over_at_ns = Clock::system().wall_ns();
  }
  RAGFS_RETURN_IF_ERROR(edit_record([&](OwnershipRecord& record) -> Result<void> {
    if (record.header == judged) record.header = paired;
    return {};
  }));
  // Check the stored header again, because another process may have assigned a primary to the backup before us.
  return renew();
}

Result<void> BackupLease::raise_generation() {
  RAGFS_DCHECK(state_ != State::not_acquired);
  if (state_ == State::generation_raised || !trees_.backup.options().is_persistent) return {};
  Result<void> stored = store_generation();
  // If the primary or the backup is full or read-only, continue without raising the generation counter. Such a primary
  // must still be backed up, and removals must still be applied to a full backup.
  const bool is_unwritable =
      !stored && (stored.error().code == ErrorCode::full || stored.error().code == ErrorCode::read_only);
  if (!stored && !is_unwritable) return stored;
  state_ = State::generation_raised;
  return {};
}

Result<void> BackupLease::store_generation() {
  const BackupHeader seen = record_.header;
  uint64_t generation = 0;
  RAGFS_RETURN_IF_ERROR(trees_.primary.update_pairings(trees_.ctx, [&](PairingTable& pairings) -> Result<void> {
    if (pairings.generation(seen.backup_id) < seen.generation) return refuse(Standing::rolled_back);
    generation = pairings.raise_generation(seen.backup_id, trees_.backup.options().name);
    return {};
  }));
  return update([&](OwnershipRecord& record) -> Result<void> {
    BackupHeader& header = record.header;
    if (header.backup_id == seen.backup_id) header.generation = std::max(header.generation, generation);
    return {};
  });
}

Result<void> BackupLease::update(const RecordEdit& edit) {
  RAGFS_DCHECK(state_ != State::not_acquired);
  return edit_record([&](OwnershipRecord& record) -> Result<void> {
    if (has_checked(record.header)) return edit(record);
    RAGFS_ASSIGN_OR_RETURN(const Standing standing, standing_of(record));
    if (standing != Standing::current) return refuse(standing);
    return edit(record);
  });
}

Result<void> BackupLease::edit_record(const RecordEdit& edit) {
  OwnershipRecord record;
  const auto edit_bytes = [&](const std::optional<Bytes>& stored) -> Result<std::string> {
    RAGFS_ASSIGN_OR_RETURN(record, decode_ownership_record(stored));
    RAGFS_RETURN_IF_ERROR(edit(record));
    return record.encode();
  };
  const PathView path = PathView::from_normal(kMirrorRecordPath);
  RAGFS_RETURN_IF_ERROR(update_file(trees_.ctx, *trees_.copies.raw, path, edit_bytes));
  record_ = std::move(record);
  ++trees_.counters.steps;
  return {};
}

}  // namespace ragfs
