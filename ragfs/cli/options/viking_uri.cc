#include "ragfs/cli/options/viking_uri.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <openssl/evp.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <span>
#include <string>
#include <vector>

#include "ragfs/backend.h"
#include "ragfs/base/encoding.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/cli/transfer/copy_privacy.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/reserved_paths.h"
#include "ragfs/runtime/setup/factories.h"
#include "ragfs/runtime/tree/openviking_finder.h"

namespace ragfs::cli {
namespace {

constexpr std::string_view kVikingScheme = "viking://";
// The directories of a user's space. Older versions of OpenViking accepted them without the user's name.
constexpr std::array kUserSpaceNames = {"memories", "resources", "skills", "peers", "privacy", "sessions"};

// OpenViking's rule for the names of accounts and users.
bool is_viking_identifier(std::string_view name) {
  const auto is_allowed = [](unsigned char c) {
    return std::isalnum(c) != 0 || std::string_view("_.@-").contains(static_cast<char>(c));
  };
  return !name.empty() && name != "." && name != ".." && std::ranges::all_of(name, is_allowed) &&
         std::ranges::count(name, '@') < 2;
}

// OpenViking cuts a name that is too long for a disk at a character boundary, and appends a hash of the whole name.
std::string stored_viking_name(std::string_view name) {
  constexpr size_t kMaxBytes = 255;
  constexpr size_t kHashBytes = 4;
  if (name.size() <= kMaxBytes) return std::string(name);
  std::array<unsigned char, EVP_MAX_MD_SIZE> digest{};
  EVP_Digest(name.data(), name.size(), digest.data(), nullptr, EVP_sha256(), nullptr);
  const std::string suffix = "_" + to_hex(std::span<const unsigned char>(digest).first(kHashBytes));
  size_t size = kMaxBytes - suffix.size();
  while (size > 0 && (static_cast<unsigned char>(name[size]) & 0xC0) == 0x80) --size;
  return std::string(name.substr(0, size)) + suffix;
}

// Returns why the URI with the components `names` has no path of its own, or "".
std::string viking_uri_problem(const std::vector<std::string_view>& names) {
  if (names.empty()) return "";
  if (names[0] == "~") return "~ is the user of a request; write viking://user/NAME instead";
  if (names[0] == "session") return "sessions belong to a user; write viking://user/NAME/sessions instead";
  if (std::ranges::count(kVikingScopes, names[0]) == 0) {
    return fmt::format("the first name must be one of {}; give the account with --account",
                       fmt::join(kVikingScopes, ", "));
  }
  const bool has_user = names[0] == "user" && names.size() > 1;
  if (has_user && std::ranges::count(kUserSpaceNames, names[1]) > 0) {
    return fmt::format("the user is missing; write viking://user/NAME/{} instead", names[1]);
  }
  if (has_user && !is_viking_identifier(names[1])) return fmt::format("\"{}\" is not the name of a user", names[1]);
  for (const std::string_view name : names) {
    const bool has_drive = name.size() > 1 && name[1] == ':' && std::isalpha(static_cast<unsigned char>(name[0])) != 0;
    if (name == "." || name == ".." || name.contains('\\') || has_drive) {
      return fmt::format("OpenViking does not allow the name \"{}\"", name);
    }
    if (name.contains("{calendar:")) return "a calendar variable depends on the time of a request; write the date";
    if (has_user && name.contains('?')) return "OpenViking ignores the text from \"?\" on; remove it";
  }
  return "";
}

Result<bool> has_storage_guard(MountConfig mount, const CacheConfig& cache, const Context& ctx) {
  if (!mount.has_local_dir() && mount.s3.bucket.empty()) return false;
  RAGFS_RETURN_IF_ERROR(resolve_null_prefix(mount));
  RAGFS_ASSIGN_OR_RETURN(const auto backend, open_backend(mount, cache));
  RAGFS_ASSIGN_OR_RETURN(const Path guard, Path::join(PathView(), kStorageGuardName));
  const auto info = backend->stat(ctx, guard);
  if (!info && !is_absence(info.error().code)) return std::unexpected(info.error());
  return info && !info->info.is_dir();
}

}  // namespace

Result<Path> path_of_viking_uri(std::string_view uri, std::string_view account) {
  const auto refuse = [&](std::string_view problem) {
    return fail(ErrorCode::invalid_argument, fmt::format("{}: {}", uri, problem));
  };
  if (!is_viking_identifier(account) || account.starts_with('_')) {
    return fail(ErrorCode::invalid_argument, fmt::format("--account: \"{}\" is not the name of an account", account));
  }
  if (!uri.starts_with(kVikingScheme)) return refuse("a URI must start with viking://");
  std::vector<std::string_view> names = split_text(uri.substr(kVikingScheme.size()), '/');
  const bool has_third_slash = names.front().empty();
  std::erase(names, "");
  if (has_third_slash && !names.empty()) return refuse("remove the third slash");
  if (const std::string problem = viking_uri_problem(names); !problem.empty()) return refuse(problem);
  std::string path = fmt::format("/{}", account);
  for (const std::string_view name : names) path += "/" + stored_viking_name(name);
  return Path::parse(path);
}

Result<Path> find_openviking_mount(const Config& config, const Context& ctx) {
  std::vector<Path> found;
  for (const MountConfig& mount : config.mounts) {
    Result<Path> path = Path::parse(mount.path);
    if (path && path->text() == kOpenVikingMountPath) return path;
  }
  for (const MountConfig& mount : config.mounts) {
    RAGFS_ASSIGN_OR_RETURN(const bool has_guard, has_storage_guard(mount, config.cache, ctx));
    RAGFS_ASSIGN_OR_RETURN(Path path, Path::parse(mount.path));
    if (has_guard) found.push_back(std::move(path));
  }
  if (found.size() == 1) return found.front();
  return fail(
      ErrorCode::invalid_argument,
      fmt::format("a viking:// path needs OpenViking's storage, but {}; use --config with its ov.conf",
                  found.empty() ? "no mount of this tree is its root" : "several mounts of this tree may be it"));
}

Result<void> check_viking_account(const Config& config, const Context& ctx, PathView mount_path,
                                  std::string_view account) {
  constexpr size_t kMaxNamedAccounts = 20;
  const MountConfig* const configured = mount_config_of(config, mount_path);
  if (configured == nullptr || (!configured->has_local_dir() && configured->s3.bucket.empty())) return {};
  MountConfig mount = *configured;
  mount.waits_for_outages = false;
  if (!resolve_null_prefix(mount)) return {};
  const Result<std::shared_ptr<Backend>> backend = open_backend(mount, config.cache);
  if (!backend) return {};
  const Result<Path> directory = Path::join(PathView(), account);
  if (!directory) return {};  // path_of_viking_uri() refuses the name
  const Result<FileStatus> status = (*backend)->stat(ctx, *directory);
  if (status ? status->info.is_dir() : status.error().code != ErrorCode::not_found) return {};
  std::vector<std::string> names;
  for (const FileInfo& entry : (*backend)->read_dir(ctx, PathView()).value_or(std::vector<FileInfo>())) {
    const bool is_account = is_viking_identifier(entry.name) && !entry.name.starts_with('_');
    if (is_account && entry.is_dir() && !is_internal_name(entry.name)) names.push_back(entry.name);
  }
  if (names.empty()) return {};
  std::ranges::sort(names);
  if (names.size() > kMaxNamedAccounts) {
    const size_t omitted = names.size() - kMaxNamedAccounts;
    names.resize(kMaxNamedAccounts);
    names.push_back(fmt::format("and {} more", omitted));
  }
  return fail(ErrorCode::invalid_argument,
              fmt::format("the storage has no account \"{}\"; create it in OpenViking, or use one of: {}", account,
                          fmt::join(names, ", ")));
}

Result<void> check_account_of_path(const Config& config, const Context& ctx, PathView path) {
  const MountConfig* const mount = mount_config_of(config, path);
  if (mount == nullptr) return {};
  RAGFS_ASSIGN_OR_RETURN(const Path root, Path::parse(mount->path));
  const PathView inner = path.relative_to(root);
  // Our own encrypted mounts have a guard file too.
  const bool is_encrypted = mount->encrypted && config.encryption.given();
  const bool is_storage = config.is_ov_conf
                              ? root.text() == kOpenVikingMountPath
                              : !is_encrypted && has_storage_guard(*mount, config.cache, ctx).value_or(false);
  if (!is_storage || inner.is_root()) return {};
  return check_viking_account(config, ctx, root, inner.text().substr(1, inner.prefix_bytes(1) - 1));
}

}  // namespace ragfs::cli
