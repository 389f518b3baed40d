#include "openviking/snapshots/git_storage.h"

#include <fmt/format.h>

namespace ragfs::openviking {

std::string GitStorage::object_path(std::string_view oid) {
  return fmt::format("objects/{}/{}", oid.substr(0, 2), oid.substr(2));
}

ClientResult<std::optional<Oid>> GitStorage::parse_ref(std::string_view text, std::string_view where) {
  const std::string_view oid = text.substr(0, text.find_first_of(" \r\n"));
  if (oid.size() == kOidDigits && is_hex(oid)) return Oid(oid);
  // The quoted text is truncated, because a damaged file can be of any length.
  return ref_store_error(
      fmt::format("backend error: invalid oid in ref file: \"{}\" in {}", oid.substr(0, 2 * kOidDigits), where));
}

std::unexpected<ClientError> GitStorage::object_not_found(const Oid& oid) {
  return fail_with("AGFSNotFoundError", "object store error: object not found: " + oid);
}

std::unexpected<ClientError> GitStorage::ref_store_error(std::string_view text) {
  return fail_with("RuntimeError", fmt::format("ref store error: {}", text));
}

std::unexpected<ClientError> GitStorage::ref_moved(const std::string& ref, const std::optional<Oid>& expected,
                                                   const std::optional<Oid>& actual) {
  // "None" stands for a ref that does not exist.
  return fail_with("GitConcurrentCommitError",
                   fmt::format("concurrent commit: ref {} changed during commit (expected {}, actual {})", ref,
                               expected.value_or("None"), actual.value_or("None")));
}

}  // namespace ragfs::openviking
