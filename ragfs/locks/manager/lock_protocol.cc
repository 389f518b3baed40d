#include "ragfs/locks/manager/lock_protocol.h"

#include <fmt/format.h>

#include <algorithm>
#include <ranges>

#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"
#include "ragfs/locks/manager/lock_names.h"
#include "ragfs/locks/manager/lock_token.h"

namespace ragfs {
namespace {

// A handoff from before 0.5.3 has no mode, so the form of its lock paths must show it.
Result<std::string> handle_mode_of(const LockHandoff& handoff) {
  if (!handoff.handle_mode.empty()) return handoff.handle_mode;
  const auto is_file = [](std::string_view path) { return is_lock_file_name(path.substr(path.rfind('/') + 1)); };
  if (std::ranges::all_of(handoff.lock_paths, is_file)) return "lock_path";
  if (std::ranges::any_of(handoff.lock_paths, is_file)) {
    return fail(ErrorCode::invalid_argument, "the handoff's lock_paths mix lock files with locked paths");
  }
  if (handoff.covered.empty()) return fail_needing_recovery(kCoverageMissing);
  if (std::ranges::equal(handoff.lock_paths, handoff.covered, {}, {}, &LockRequest::path)) return "logical_path";
  return fail(ErrorCode::invalid_argument, "the handoff's lock_paths are neither lock files nor its covered_paths");
}

}  // namespace

std::unexpected<Error> fail_needing_recovery(std::string_view reason) {
  return fail(ErrorCode::not_found, std::string(reason));
}

LockProtocol::LockProtocol(const std::vector<int>& release, std::string_view provider) {
  const bool is_in_redis = provider == "cache";
  if (!is_in_redis && release >= std::vector{0, 5, 3}) version_ = Version::sidecars;
  if (!is_in_redis && release >= std::vector{0, 5, 4}) version_ = Version::holders;
  has_logical_paths_ = is_in_redis || (has_holders() && provider != "filesystem");
}

std::string LockProtocol::lock_path_of(const std::string& path) const {
  if (has_logical_paths_) return path;
  return is_from_0_5_3() ? sidecar_lock_path(path) : "";
}

Result<void> LockProtocol::check_path(std::string_view path) const {
  if (!is_from_0_5_3()) return {};
  const auto is_dots = [](const auto& name) {
    const std::string_view text(name.begin(), name.end());
    return text == "." || text == "..";
  };
  const bool has_alias = path.contains("//") || std::ranges::any_of(std::views::split(path, '/'), is_dots);
  if (path.starts_with('/') && !path.contains('\0') && !has_alias) return {};
  return fail(ErrorCode::invalid_argument,
              fmt::format("cannot lock '{}': give an absolute logical path, without '//', '.', '..' or NUL", path));
}

void LockProtocol::prepare(std::vector<LockRequest>& requests) const {
  if (!is_from_0_5_3()) return;
  const std::string holder_id = has_holders() ? random_uuid() : "";
  for (LockRequest& request : requests) {
    request.is_beside = true;
    request.holder_id = holder_id;
    if (request.is_lock_set()) request.lock_path = lock_path_of(request.path);
  }
}

Result<void> LockProtocol::check_handoff(const LockHandoff& handoff) const {
  if (handoff.lock_paths.empty()) return fail(ErrorCode::invalid_argument, "handoff_ref.lock_paths must not be empty");
  if (!is_from_0_5_3()) return {};
  for (const LockRequest& lock : handoff.covered) RAGFS_RETURN_IF_ERROR(check_path(lock.path));
  if (!handoff.covered.empty() && handoff.covered.size() != handoff.lock_paths.size()) {
    return fail(ErrorCode::invalid_argument, "the handoff's lock_paths and covered_paths differ in length");
  }
  if (has_holders() && handoff.holder_id) return check_holder_handoff(handoff);
  RAGFS_ASSIGN_OR_RETURN(const std::string mode, handle_mode_of(handoff));
  if (mode != handle_mode()) return fail_needing_recovery(kProviderChanged);
  if (!has_holders()) return {};
  return fail_needing_recovery(handoff.covered.empty() ? kCoverageMissing : kTokenUnavailable);
}

Result<void> LockProtocol::check_holder_handoff(const LockHandoff& handoff) const {
  const bool has_valid_ids = is_valid_lock_id(handoff.owner_id) && is_valid_lock_id(handoff.lease_ref) &&
                             handoff.holder_id == handoff.lease_ref;
  const bool has_valid_locks =
      !handoff.covered.empty() && have_same_locks(handoff.covered, deduplicated(handoff.covered));
  if (!has_valid_ids || !has_valid_locks || handoff.handle_mode.empty()) {
    return fail(ErrorCode::invalid_argument,
                "invalid holder handoff; pass the result of pathlock_to_handoff unchanged");
  }
  if (handoff.handle_mode != handle_mode()) return fail_needing_recovery(kProviderChanged);
  const auto lock_path = [this](const LockRequest& lock) { return lock_path_of(lock.path); };
  const auto is_normal = [](const LockRequest& lock) { return PathView::is_normal(lock.path); };
  if (std::ranges::all_of(handoff.covered, is_normal) &&
      std::ranges::equal(handoff.lock_paths, handoff.covered, {}, {}, lock_path)) {
    return {};
  }
  return fail(ErrorCode::invalid_argument, "the handoff's lock_paths do not belong to its covered_paths");
}

}  // namespace ragfs
