// LockRequest, LockConflict and LockHandoff: the arguments and results of path-lock calls. lock_manager.h defines the
// terms lock set, owner, token and handoff.
// Thread-safety: these are plain values without synchronization.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/error.h"

namespace ragfs {

// Facts about a path that LockStore::probe() has found, so that LockStore::acquire() need not ask the backend again.
struct LockHints {
  std::optional<bool> is_directory;
  bool has_parent = false;  // the parent directory is known to exist
};

struct LockRequest {
  std::string path;
  bool tree = false;         // true: locks `path` and everything below it; false: an exact lock of `path` alone
  std::string lock_path;     // the lock file of a lock set's lock; "" for the lock of a single mutation
  bool make_parents = true;  // false: fail with not_found instead of creating the directory of the lock file
  LockHints hints = {};      // what LockStore::probe() has found out about `path`
  uint64_t grant_id = 0;     // tells equal requests of one owner apart; set by LockStore::begin_grant()
  // LockProtocol::prepare() sets these two.
  bool is_beside = false;      // the lock file is a sidecar (lock_names.h), even for a directory
  std::string holder_id = {};  // the token's holder (lock_token.h); "" for a token of the old format
  // The caller has named the owner, so other processes may have locks of the same owner.
  bool has_named_owner = false;

  bool is_lock_set() const { return !lock_path.empty(); }
};

// Describes the existing lock that prevents a request from being granted.
struct LockConflict {
  std::string lock_path;
  std::string owner;  // "" if unknown
  bool tree = false;
  int64_t renewed_ns = 0;   // the time in the conflicting lock's token; 0 if unknown
  bool is_running = false;  // the holder of the conflicting lock is known to be running
  // The lock file is on a local disk, where KernelLocks can prove that a holder has exited.
  bool has_kernel_locks = false;
  // True if the holder of the conflicting lock may have been killed before this process started: its token has not been
  // renewed since that start, and is still valid or has expired only in the last 5 s. Always false if `is_running` or
  // `has_kernel_locks` is set. LockManager sets it to extend the wait for the lock (lock_timeout.h).
  bool may_be_orphan = false;
  std::string account_id = {};  // of the refused request; set only in a LockReport
};

// The caller of an acquisition.
struct LockCaller {
  std::string account_id = {};  // only for LockManager::report(); "" if unknown
  // The owner of the new lock set, for a job that must acquire its locks again after a failed adoption. Requires
  // LockProtocol::has_holders().
  std::string owner_id = {};
};

// The result of an attempt or of a search: no conflict, a conflict, or an error.
using LockOutcome = Result<std::optional<LockConflict>>;
inline bool is_free(const LockOutcome& outcome) { return outcome && !*outcome; }

// The result of writing or checking the tokens of a lock.
enum class LockStatus : uint8_t {
  held,
  lost,  // another process has the lock, or may have had it
};

// Identifies a lock set that its holder has handed off, so that another thread or process can take it over ("adopt"
// it). Comes from the caller, so every field must be verified.
struct LockHandoff {
  // The ID of the lock set in the holder's process. "" in handoffs of old OpenViking versions, which skip
  // LockManager::hand_off().
  std::string lease_ref;
  std::string owner_id;                 // the owner that is recorded in the lock set's lock files
  std::vector<std::string> lock_paths;  // the LockRequest::lock_path of each lock of the lock set
  // The locks that the lock set claims to hold. Their `lock_path` is not set. Empty for old OpenViking versions.
  std::vector<LockRequest> covered;
  // OpenViking 0.5.3 has added the mode (LockProtocol::handle_mode()), and 0.5.4 the holder whose tokens are handed
  // off.
  std::string handle_mode = {};
  std::optional<std::string> holder_id = {};
  // LockManager sets this if its own process has handed the locks off, so that those without a token are held too.
  bool is_local = false;
};

// Returns a lock_conflict error with the message `lock acquire timed out after Nms`.
Error lock_timeout_error(int64_t timeout_ms);
// Whether `path` is strictly below `dir`.
bool is_descendant(std::string_view path, std::string_view dir);
// Returns the parent of the normalized `path`, or "/" for "/".
std::string_view parent_of_locked(std::string_view path);
// Sorts by path length and then by path, with a tree lock before an exact one. Every caller thus gets the same order,
// with ancestors before their descendants.
void sort_locks(std::vector<LockRequest>& requests);
// Sorts the requests, and keeps one per path, preferring a tree lock.
std::vector<LockRequest> deduplicated(std::vector<LockRequest> requests);
// Whether both lists have the same paths and kinds, in the same order.
bool have_same_locks(const std::vector<LockRequest>& a, const std::vector<LockRequest>& b);
// Returns the outermost element of `held` that covers `request`, or nullptr. `held` must be in the order of
// sort_locks(). A tree lock covers every request at or below its path. An exact lock covers only an exact request for
// the same path.
const LockRequest* find_cover(const std::vector<LockRequest>& held, const LockRequest& request);
// Checks that the locks `held` cover every lock that a handed-off lock set claims to have (`handoff.covered`).
// Errors: invalid_argument if they do not.
Result<void> check_claims(const LockHandoff& handoff, const std::vector<LockRequest>& held);

}  // namespace ragfs
