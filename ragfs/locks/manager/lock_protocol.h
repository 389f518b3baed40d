// LockProtocol: what differs between the path locks of OpenViking's versions.
//
//                                    up to 0.5.2      0.5.3            from 0.5.4
//   the lock file of a directory     inside it        beside it        beside it
//   the token (lock_token.h)         old format       old format       one for each holder
//   a lock in memory is named by     its lock file    its lock file    its path, and creates no directory
//   a handoff that cannot be adopted is a conflict    asks for recovery, which means that its job locks the paths again
//
// The rules say only what this process writes and answers. It reads the lock files of all versions. The default rules
// are the oldest, because every version can read what they write.
// Thread-safety: an immutable value.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/locks/manager/lock_request.h"

namespace ragfs {

// Why a job must lock its paths again instead of adopting them. OpenViking knows these names.
inline constexpr std::string_view kTokenUnavailable = "token_unavailable";
inline constexpr std::string_view kProviderChanged = "provider_changed";
inline constexpr std::string_view kCoverageMissing = "coverage_missing";

// Returns the error not_found, whose message is `reason`.
std::unexpected<Error> fail_needing_recovery(std::string_view reason);

class LockProtocol {
 public:
  LockProtocol() = default;
  // `release` is OpenViking's version, such as {0, 6, 0}, and is empty for a program without OpenViking. `provider` is
  // the setting pathlock.provider. Locks in Redis always follow the oldest rules.
  LockProtocol(const std::vector<int>& release, std::string_view provider);

  bool is_from_0_5_3() const { return version_ >= Version::sidecars; }
  // Whether each lock set is a holder, whose ID is its lease_ref.
  bool has_holders() const { return version_ == Version::holders; }
  // Whether LockRequest::lock_path is the locked path instead of a lock file.
  bool has_logical_paths() const { return has_logical_paths_; }
  std::string_view handle_mode() const { return has_logical_paths_ ? "logical_path" : "lock_path"; }

  // Returns the LockRequest::lock_path of a lock set, or "" if it depends on whether `path` is a directory.
  std::string lock_path_of(const std::string& path) const;
  // Errors: invalid_argument if the rules forbid this spelling of a path.
  Result<void> check_path(std::string_view path) const;
  // Makes the requests of one attempt follow the rules, and gives them a new holder if there are holders.
  void prepare(std::vector<LockRequest>& requests) const;
  // The checks of an adoption that need no token.
  // Errors: invalid_argument if the handoff contradicts itself; fail_needing_recovery().
  Result<void> check_handoff(const LockHandoff& handoff) const;

 private:
  enum class Version : uint8_t { first, sidecars, holders };

  Result<void> check_holder_handoff(const LockHandoff& handoff) const;

  Version version_ = Version::first;
  bool has_logical_paths_ = false;
};

}  // namespace ragfs
