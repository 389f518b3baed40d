#include "ragfs/cli/commands/access_rules.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <filesystem>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/base/result_macros.h"
#include "ragfs/fs/backend_file_system.h"
#include "ragfs/fs/bulk_work.h"
#include "ragfs/fs/names.h"
#include "ragfs/mirror/trash.h"
#include "ragfs/runtime/setup/factories.h"
#include "ragfs/runtime/tree/index_guard.h"

namespace ragfs::cli {
namespace {

// `folder` is the root of `files`, or a folder of its trash.
Result<std::vector<std::string>> accounts_in(const Context& ctx, FileSystem& files, PathView folder, PathView root) {
  std::vector<std::string> names;
  if (root.is_root()) {
    RAGFS_ASSIGN_OR_RETURN(const std::vector<FileInfo> entries, files.read_dir(ctx, folder));
    for (const FileInfo& entry : entries) {
      if (entry.is_dir() && !is_internal_name(entry.name) && entry.name != "lost+found") names.push_back(entry.name);
    }
  } else {
    names.emplace_back(root.text().substr(1, root.prefix_bytes(1) - 1));
  }
  std::vector<Path> paths;
  for (const std::string& name : names) {
    RAGFS_ASSIGN_OR_RETURN(Path path, Path::parse(fmt::format("{}/{}/_system/setting.json", folder.text(), name)));
    paths.push_back(std::move(path));
  }
  const std::vector<Result<Bytes>> settings = files.read_many(ctx, std::vector<PathView>(paths.begin(), paths.end()));
  std::vector<std::string> accounts;
  for (size_t i = 0; i < names.size(); ++i) {
    if (!settings[i] && !is_absence(settings[i].error().code)) return std::unexpected(settings[i].error());
    if (settings[i] && enables_acls(settings[i]->view())) accounts.push_back(names[i]);
  }
  return accounts;
}

Result<void> add_accounts(const Context& ctx, const StoredTree& tree, PathView root, const RestoreOptions& options,
                          std::set<std::string>& accounts) {
  std::vector<Path> folders;
  if (options.uses_trash) {
    RAGFS_ASSIGN_OR_RETURN(folders, list_trash_folders(ctx, *tree.raw));
  }
  folders.emplace_back();
  std::vector<Result<std::vector<std::string>>> found(folders.size());
  run_in_parallel(ctx, Concurrency::between(tree.raw->traits(), tree.raw->traits()), folders.size(),
                  [&](size_t i) { found[i] = accounts_in(ctx, *tree.plain, folders[i], root); });
  for (const Result<std::vector<std::string>>& names : found) {
    if (!names && is_absence(names.error().code)) continue;  // the folder has expired
    RAGFS_RETURN_IF_ERROR(names);
    accounts.insert(names->begin(), names->end());
  }
  return {};
}

// Returns the host directories that have resources and may be accounts, if `top` is an export of one account, of
// OpenViking's storage, or of the tree above it.
std::vector<std::filesystem::path> accounts_with_resources(const std::filesystem::path& top) {
  std::vector<std::filesystem::path> accounts;
  const auto add_if_has_resources = [&](const std::filesystem::path& account) {
    std::error_code error;
    if (std::filesystem::exists(account / "resources", error)) accounts.push_back(account);
  };
  add_if_has_resources(top);
  for (const std::filesystem::path& storage : {top, top / "local"}) {
    std::error_code error;
    for (std::filesystem::directory_iterator at(storage, error), end; !error && at != end; at.increment(error)) {
      add_if_has_resources(at->path());
    }
  }
  return accounts;
}

}  // namespace

Result<std::set<std::string>> accounts_with_acls(const Context& ctx, const RestoreTrees& trees, PathView root,
                                                 const RestoreOptions& options) {
  std::set<std::string> accounts;
  // Only resources have ACLs.
  if (root.depth() > 1 && PathView::from_normal(root.text().substr(0, root.prefix_bytes(2))).name() != "resources") {
    return accounts;
  }
  RAGFS_RETURN_IF_ERROR(add_accounts(ctx, trees.primary, root, options, accounts));
  if (trees.backup) RAGFS_RETURN_IF_ERROR(add_accounts(ctx, *trees.backup, root, options, accounts));
  return accounts;
}

std::set<std::string> exported_accounts_with_acls(const std::string& directory) {
  std::set<std::string> accounts;
  std::error_code error;
  const std::filesystem::path top = std::filesystem::canonical(directory, error);
  if (error) return accounts;
  for (const std::filesystem::path& account : accounts_with_resources(top)) {
    if (has_acls_on_host(account)) accounts.insert(account.filename());
  }
  return accounts;
}

Result<std::set<std::string>> enclosing_accounts_with_acls(const Context& ctx, MountConfig mount,
                                                           const CacheConfig& cache) {
  std::set<std::string> accounts;
  if (!mount.has_local_dir()) {
    const Result<Path> root = Path::parse("/" + mount.s3.prefix);
    if (!root || !root->text().contains("/resources")) return accounts;
    mount.s3.prefix.clear();
    mount.s3.normalize_encoding_chars.clear();  // a prefix is never encoded
    RAGFS_ASSIGN_OR_RETURN(const std::shared_ptr<Backend> bucket, open_backend(mount, cache));
    BackendFileSystem files(bucket);
    Result<std::set<std::string>> found = receiving_accounts_with_acls(ctx, files, /*directory=*/"", *root);
    return found || found.error().code != ErrorCode::permission_denied ? found : accounts;
  }
  return accounts_with_acls_around(mount.local_dir);
}

Result<std::set<std::string>> receiving_accounts_with_acls(const Context& ctx, FileSystem& files,
                                                           const std::string& directory, PathView target) {
  std::vector<Path> paths;
  const auto add_settings_of = [&](std::string_view account) {
    // An account with an invalid path has no settings.
    if (Result<Path> path = Path::parse(fmt::format("{}/_system/setting.json", account))) {
      paths.push_back(*std::move(path));
    }
  };
  for (PathView dir = target; !dir.is_root(); dir = dir.parent()) {
    if (dir.name() == "resources") add_settings_of(dir.parent().text());
  }
  std::error_code error;
  if (const std::filesystem::path top = std::filesystem::canonical(directory, error); !error) {
    for (const std::filesystem::path& account : accounts_with_resources(top)) {
      add_settings_of(
          fmt::format("{}/{}", target.text(), account == top ? "" : account.lexically_relative(top).string()));
    }
  }
  std::set<std::string> accounts;
  if (paths.empty()) return accounts;
  const std::vector<Result<Bytes>> settings = files.read_many(ctx, std::vector<PathView>(paths.begin(), paths.end()));
  for (size_t i = 0; i < paths.size(); ++i) {
    if (!settings[i]) {
      const ErrorCode code = settings[i].error().code;
      if (is_absence(code) || code == ErrorCode::mount_point_not_found) continue;
      return std::unexpected(settings[i].error());
    }
    const PathView account = paths[i].view().parent().parent();
    if (enables_acls(settings[i]->view())) accounts.emplace(account.is_root() ? "/" : account.name());
  }
  return accounts;
}

std::string describe_lost_acls(const std::set<std::string>& accounts) {
  return fmt::format(
      "OpenViking uses access rules (ACLs) in these accounts: {}. The rules are in its vector index, which this copy "
      "does not hold, so every user of such an account can read the resources that the index lacks. To go on, add "
      "--accept-lost-acls, and set the rules again before you admit users; see \"OpenViking on a new machine\" in "
      "docs/operations/backup.md",
      fmt::join(accounts, ", "));
}

}  // namespace ragfs::cli
