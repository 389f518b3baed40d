#include "openviking/snapshots/git_names.h"

#include <fmt/format.h>

#include <algorithm>
#include <string_view>
#include "ragfs/fs/utf8.h"

namespace ragfs::openviking {
namespace {

bool is_control_character(char c) { return static_cast<unsigned char>(c) < ' ' || c == 0x7f; }

}  // namespace

ClientResult<void> check_git_account(const std::string& account) {
  const auto invalid = [](const std::string& reason) {
    return fail_with("AGFSInvalidPathError", "invalid account id: account_id " + reason);
  };
  if (account.empty()) return invalid("is empty");
  if (account == "." || account == "..") return invalid("must not be '.' or '..'");
  if (account.starts_with('_')) return invalid("cannot start with underscore _");
  const bool plain = std::ranges::all_of(account, [](char c) {
    return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') ||
           std::string_view("_-.@").contains(c);
  });
  if (!plain) return invalid(fmt::format("must be an alphanumeric string: \"{}\"", account));
  if (std::ranges::count(account, '@') > 1) return invalid("must have at most one @");
  return {};
}

ClientResult<void> check_git_ref(const std::string& ref) {
  const auto invalid = [](const std::string& reason) {
    return fail_with("AGFSInvalidOperationError", "ref store error: invalid ref name: ref name " + reason);
  };
  // The message is upstream's. A full name starts with "refs/", so only its end needs the check.
  if (ref.ends_with('/')) return invalid("cannot start or end with '/'");
  if (ref.contains("..")) return invalid("cannot contain '..'");
  // With "//" or ".", two names would be the same file in a directory but different keys in S3.
  if (ref.contains("//") || (ref + "/").contains("/./")) return invalid("cannot contain an empty or '.' segment");
  if (std::ranges::any_of(ref, is_control_character) || ref.find_first_of(" ~^:?*[\\") != std::string::npos) {
    return invalid("contains invalid characters");
  }
  return {};
}

ClientResult<void> check_git_path(const std::string& path, const std::string& argument) {
  const std::string prefix = fmt::format("invalid {0}: {0} ", argument);
  const auto invalid = [&](std::string_view reason) {
    return fail_with("AGFSInvalidPathError", fmt::format("{}{}: {:?}", prefix, reason, lossy_utf8(path)));
  };
  if (path.empty()) return fail_with("AGFSInvalidPathError", prefix + "must be non-empty");
  if (path.starts_with('/') || path.ends_with('/')) return invalid("must not start or end with '/'");
  if (path.contains('\\')) return invalid("must not contain backslash");
  if (std::ranges::any_of(path, is_control_character)) return invalid("contains control character");
  if (path.contains("//")) return invalid("contains empty segment");
  const std::string enclosed = fmt::format("/{}/", path);
  if (enclosed.contains("/./") || enclosed.contains("/../")) return invalid("contains '.' or '..' segment");
  return {};
}

}  // namespace ragfs::openviking
