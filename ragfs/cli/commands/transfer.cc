// The `import` and `export` commands.
//
// Every file is written atomically, and a repeated command finds the finished files by comparing the two sides.
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <memory>
#include <nlohmann/json.hpp>
#include <set>

#include "ragfs/base/result_macros.h"
#include "ragfs/cli/commands/access_rules.h"
#include "ragfs/cli/commands/command_support.h"
#include "ragfs/cli/commands/commands.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/cli/stop_signals.h"
#include "ragfs/cli/transfer/copy_privacy.h"
#include "ragfs/cli/transfer/host_directory.h"
#include "ragfs/cli/transfer/stored_digests.h"
#include "ragfs/cli/transfer/tree_copy.h"
#include "ragfs/cli/transfer/tree_lease.h"
#include "ragfs/encryption/encrypted_file_system.h"
#include "ragfs/fs/data_source.h"
#include "ragfs/fs/file_size_limit.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/with_parents.h"
#include "ragfs/mirror/mirror.h"
#include "ragfs/mirror/privacy.h"
#include "ragfs/runtime/tree/root_config.h"
#include "ragfs/runtime/tree/url.h"

namespace ragfs::cli {
namespace {

constexpr uint64_t kMaxWholeFileBytes = 2ULL << 30;  // for a mount that needs the whole file in memory
constexpr std::string_view kControlMountReason = "its files are commands or status, not data";

bool has_same_size(const CopyEntry& file) { return file.existing && file.existing->size == file.info.size; }
bool is_large(const CopyEntry& file) { return file.info.size > kCopyBatchBytes; }

// `path` and `info` describe the file in the tree. A file that cannot be read differs.
bool has_same_content(StoredDigests& digests, const Context& context, PathView path, const FileInfo& info,
                      const Result<DataSource>& content) {
  const Result<StoredDigests::File> file = digests.locate(path);
  return content && file && file->mount.has_content(context, file->path, info, *content).value_or(false);
}

class Importer final : public Copier {
 public:
  Importer(Instance& instance, const Context& context, const HostDirectory& host, StoredDigests& digests,
           PathView target, IndexGuard index)
      : instance_(instance),
        fs_(instance.fs()),
        context_(context),
        host_(host),
        digests_(digests),
        target_(target),
        index_(index) {}

  Result<std::vector<FileInfo>> list_source(PathView dir) override { return host_.list(dir); }

  IgnoreReason reason_to_ignore(PathView path, const FileInfo& info) override {
    if (info.kind == FileKind::other) {
      return host_.is_reserved(path) ? IgnoreReason{"it is the tree's own database"} : kSpecialFileReason;
    }
    if (is_obsolete_guard_file(path, info)) return {"it only marks the source as unencrypted"};
    return {is_internal_name(info.name) ? "RAGFS reserves this name" : ""};
  }

  Result<std::vector<FileInfo>> open_target(CopyEntry& dir, std::span<const FileInfo> children) override {
    if (instance_.is_control(dir.to)) {
      return fail(ErrorCode::invalid_operation, fmt::format("{}: {}", dir.to.text(), kControlMountReason));
    }
    if (dir.existing) return fs_.read_dir(context_, dir.to);
    const Result<Mount> mount = instance_.table().mount_of(dir.to);
    if (children.empty() || !mount || !mount->file_system->traits().has_implicit_directories()) {
      const Result<void> created = fs_.mkdir(context_, dir.to, mode_for_directory(dir));
      if (!created && created.error().code == ErrorCode::already_exists) {
        dir.existing = FileInfo{.kind = FileKind::directory};
        return fs_.read_dir(context_, dir.to);
      }
      RAGFS_RETURN_IF_ERROR(created);
    }
    return std::vector<FileInfo>();
  }

  std::vector<Result<CopiedFile>> copy(std::span<const CopyEntry> files) override {
    std::vector<Result<CopiedFile>> results(files.size(), CopiedFile{.skipped = true});
    std::vector<std::pair<size_t, Bytes>> sources;
    for (size_t i = 0; i < files.size(); ++i) {
      const CopyEntry& file = files[i];
      if (is_large(file)) {
        results[i] = copy_large(file);
        continue;
      }
      Result<Bytes> source = host_.read(file.from);
      if (!source) {
        results[i] = std::unexpected(std::move(source.error()));
        continue;
      }
      if (is_finished(file, source_of(source->view()))) continue;
      if (Result<void> allowed = check_replacement(file); !allowed) {
        results[i] = std::unexpected(std::move(allowed.error()));
        continue;
      }
      sources.emplace_back(i, *std::move(source));
    }
    if (sources.empty()) return results;
    std::vector<WriteItem> items;
    for (const auto& [index, source] : sources) items.emplace_back(files[index].to.view(), source.view());
    const std::vector<Result<WriteResult>> written = fs_.write_many(context_, items);
    for (size_t i = 0; i < sources.size(); ++i) {
      results[sources[i].first] = finish(items[i].path, source_of(items[i].data), written[i]);
    }
    return results;
  }

 private:
  bool is_finished(const CopyEntry& file, const DataSource& content) const {
    return has_same_size(file) && has_same_content(digests_, context_, file.to, *file.existing, content);
  }

  Result<void> check_replacement(const CopyEntry& file) const {
    return file.existing ? index_.check_replacement(context_, file.to) : Result<void>();
  }

  Result<CopiedFile> finish(PathView path, const DataSource& content, const Result<WriteResult>& written) const {
    RAGFS_RETURN_IF_ERROR(written);
    if (const auto file = digests_.locate(path)) file->mount.remember(file->path, written->meta, content);
    return CopiedFile{.bytes = written->bytes};
  }

  // An encrypted mount keeps its own guard file in its root, and rejects the empty one of unencrypted storage.
  bool is_obsolete_guard_file(PathView source, const FileInfo& info) const {
    if (instance_.keys() == nullptr || info.name != kStorageGuardName || info.is_dir() || info.size != 0) return false;
    const Result<Path> dir = Path::parse(fmt::format("{}{}", target_.text(), source.parent().text()));
    if (!dir) return false;
    const Result<Mount> mount = instance_.table().mount_of(*dir);
    return mount && mount->path == *dir;
  }

  Result<CopiedFile> copy_large(const CopyEntry& file) const {
    RAGFS_ASSIGN_OR_RETURN(const DataSource source, host_.open_source(file.from));
    if (is_finished(file, source)) return CopiedFile{.skipped = true};
    RAGFS_RETURN_IF_ERROR(check_replacement(file));
    const Result<Mount> mount = instance_.table().mount_of(file.to);
    if (mount) RAGFS_RETURN_IF_ERROR(check_file_size(mount->file_system->traits(), source.size));
    if (mount && !mount->file_system->traits().costs.streams_writes && source.size > kMaxWholeFileBytes) {
      return fail(ErrorCode::too_large,
                  fmt::format("{}: larger than {}; only an unencrypted localfs or s3fs mount takes such a file",
                              file.to.text(), format_bytes(kMaxWholeFileBytes)));
    }
    return finish(file.to, source, fs_.write_from(context_, file.to, source, WriteFlag::create));
  }

  Instance& instance_;
  FileSystem& fs_;
  const Context& context_;
  const HostDirectory& host_;
  StoredDigests& digests_;
  const Path target_;
  const IndexGuard index_;
};

// An exported file gets the modification time of its source.
class Exporter final : public Copier {
 public:
  Exporter(Instance& instance, const Context& context, const HostDirectory& host, StoredDigests& digests,
           IndexGuard index)
      : instance_(instance), context_(context), host_(host), digests_(digests), index_(index) {}

  // read_dir() hides all internal names, but not all of them are ours. read_internal_dir() lacks the mount points.
  Result<std::vector<FileInfo>> list_source(PathView dir) override {
    if (!instance_.table().mount_of(dir)) return instance_.fs().read_dir(context_, dir);
    Result<std::vector<FileInfo>> stored = instance_.fs().read_internal_dir(context_, dir);
    if (stored) std::erase_if(*stored, is_own_file);
    if (instance_.table().mounts_below(dir).empty()) return stored;
    if (!stored && !is_absence(stored.error().code)) return stored;
    Result<std::vector<FileInfo>> entries = instance_.fs().read_dir(context_, dir);
    if (entries && stored) {
      std::ranges::copy_if(*stored, std::back_inserter(*entries), is_internal_name, &FileInfo::name);
    }
    return entries;
  }

  IgnoreReason reason_to_ignore(PathView path, const FileInfo& info) override {
    if (info.kind == FileKind::other) return kSpecialFileReason;
    return {info.is_dir() && instance_.is_control(path) ? kControlMountReason : ""};
  }

  Result<std::vector<FileInfo>> open_target(CopyEntry& dir, std::span<const FileInfo> /*children*/) override {
    if (dir.existing) return host_.list(dir.to);
    RAGFS_RETURN_IF_ERROR(host_.make_directory(dir.to, (dir.info.mode & 0777) | S_IRWXU));
    return std::vector<FileInfo>();
  }

  std::vector<Result<CopiedFile>> copy(std::span<const CopyEntry> files) override {
    std::vector<Result<CopiedFile>> results(files.size(), CopiedFile{.skipped = true});
    std::vector<size_t> indexes;
    std::vector<PathView> paths;
    for (size_t i = 0; i < files.size(); ++i) {
      if (is_finished(files[i])) continue;
      if (is_large(files[i])) {
        results[i] = copy_large(files[i]);
      } else {
        indexes.push_back(i);
        paths.push_back(files[i].from);
      }
    }
    const std::vector<Result<Bytes>> contents = instance_.fs().read_many(context_, paths);
    for (size_t i = 0; i < indexes.size(); ++i) results[indexes[i]] = copy_small(files[indexes[i]], contents[i]);
    return results;
  }

 private:
  bool is_finished(const CopyEntry& file) const {
    return has_same_size(file) &&
           has_same_content(digests_, context_, file.from, file.info, host_.open_source(file.to));
  }

  Result<CopiedFile> copy_small(const CopyEntry& file, const Result<Bytes>& content) const {
    RAGFS_RETURN_IF_ERROR(content);
    if (const auto from = digests_.locate(file.from)) {
      from->mount.remember_listed(from->path, file.info, content->view());
    }
    return write(file, source_of(content->view()));
  }

  Result<CopiedFile> copy_large(const CopyEntry& file) const {
    RAGFS_ASSIGN_OR_RETURN(const StoredDigests::File from, digests_.locate(file.from));
    RAGFS_ASSIGN_OR_RETURN(const DataSource content, from.mount.open(context_, from.path));
    return write(file, content);
  }

  Result<CopiedFile> write(const CopyEntry& file, const DataSource& content) const {
    if (file.existing) RAGFS_RETURN_IF_ERROR(index_.check_host_replacement(host_.host_path(file.to)));
    uint64_t offset = 0;
    const auto next_chunk = [&]() -> Result<Bytes> {
      const uint64_t size = std::min(kCopyBatchBytes, content.size - offset);
      if (size == 0) return Bytes();
      return content.read(std::exchange(offset, offset + size), size);
    };
    RAGFS_ASSIGN_OR_RETURN(const uint64_t bytes, host_.write(file.to, (file.info.mode & 0777) | S_IRUSR | S_IWUSR,
                                                             file.info.mtime_ns, next_chunk));
    return CopiedFile{.bytes = bytes};
  }

  Instance& instance_;
  const Context& context_;
  const HostDirectory& host_;
  StoredDigests& digests_;
  const IndexGuard index_;
};

// Errors: invalid_argument if a localfs mount stores files at or below `path` in `directory`, or the other way round.
// The copy would then read its own output.
Result<void> check_disjoint(const Config& config, PathView path, const std::string& directory) {
  for (const MountConfig& mount : config.mounts) {
    const Result<Path> mount_path = Path::parse(mount.path);
    if (!mount.has_local_dir() || !mount_path) continue;
    const bool in_mount = path.is_within(*mount_path);
    if (!in_mount && !mount_path->view().is_within(path)) continue;
    const std::string stored = mount.local_dir + std::string(in_mount ? path.relative_to(*mount_path).text() : "");
    if (is_host_path_within(stored, directory) || is_host_path_within(directory, stored)) {
      return fail(
          ErrorCode::invalid_argument,
          fmt::format("{} overlaps {}, where the tree stores its files; choose another directory", directory, stored));
    }
  }
  return {};
}

// Closing any descriptor of an open SQLite file would release the locks that SQLite holds on it.
std::vector<std::string> database_files(const Config& config) {
  std::vector<std::string> files;
  for (const MountConfig& mount : config.mounts) {
    std::error_code error;
    const std::string file = std::filesystem::canonical(mount.sql.db_path + mount.queue.db_path, error);
    if (error) continue;
    for (const char* suffix : {"", "-wal", "-shm", "-journal"}) files.push_back(file + suffix);
  }
  return files;
}

// Opening a mistyped SQLite file would create it, and an empty backup would be reported as a success.
Result<void> check_databases_exist(const Config& config) {
  for (const MountConfig& mount : config.mounts) {
    const std::string& file = mount.sql.db_path;
    if (file.empty() || !mount.is_persistent()) continue;
    if (::access(file.c_str(), F_OK) != 0) return std::unexpected(error_from_errno(errno, file));
  }
  return {};
}

// Whether every local user can read the stored files of the directory `path`, as far as their own modes allow it.
bool is_public_directory(const Instance& instance, PathView path) {
  const Result<Mount> mount = instance.table().mount_of(path);
  if (!mount || !instance.table().mounts_below(path).empty()) return false;
  return std::ranges::any_of(instance.config().mounts, [&](const MountConfig& config) {
    const bool is_encrypted = config.encrypted && instance.keys() != nullptr;
    return config.has_local_dir() && !is_encrypted && Path::parse(config.path) == mount->path &&
           is_public(config.local_dir + std::string(path.relative_to(mount->path).text()));
  });
}

// Creates `directory` for its owner alone. Missing directories above it get the usual mode.
void create_private_directory(const std::string& directory) {
  std::error_code error;  // open_host_directory() reports it
  std::filesystem::path path = std::filesystem::weakly_canonical(std::filesystem::absolute(directory, error), error);
  if (!path.has_filename()) path = path.parent_path();
  std::filesystem::create_directories(path.parent_path(), error);
  (void)::mkdir(path.c_str(), S_IRWXU);
}

bool admits_others(const std::string& directory) {
  struct stat status = {};
  return ::stat(directory.c_str(), &status) != 0 || (status.st_mode & S_IRWXO) != 0;
}

enum class HostRole : uint8_t { source, target, private_target };

// Creates a missing target. Errors: invalid_argument.
Result<std::unique_ptr<HostDirectory>> open_host_directory(Session& session, const Config& config, PathView path,
                                                           const std::string& directory, HostRole role) {
  const bool is_target = role != HostRole::source;
  if (!url_scheme(directory).empty()) {
    return fail(ErrorCode::invalid_argument, "DIR must be a local directory; give the URL of the tree with --root");
  }
  std::error_code error;
  const std::string absolute = std::filesystem::absolute(directory, error);
  if (Result<void> disjoint = check_disjoint(config, path, absolute); !error && !disjoint) {
    return std::unexpected(std::move(disjoint.error()));
  }
  if (!error && role == HostRole::private_target) create_private_directory(absolute);
  if (!error && is_target) std::filesystem::create_directories(absolute, error);
  const std::string canonical = error ? "" : std::filesystem::canonical(absolute, error).string();
  PosixFiles& files = PosixFiles::system();
  OwnedFd fd(files,
             error ? -error.value() : files.openat(AT_FDCWD, canonical.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC, 0));
  if (!fd) {
    return fail(ErrorCode::invalid_argument,
                fmt::format("local directory \"{}\": {}", directory, std::generic_category().message(-fd.get())));
  }
  HostDirectory::Options options{database_files(config), is_target, session.options().durability != "none"};
  return std::make_unique<HostDirectory>(canonical, std::move(fd), std::move(options));
}

// The listings and comparisons decide what is copied, so they must not come from the cache.
Context transfer_context(Context context) {
  context.bypass.cache = true;
  context.queues.may_dequeue = false;
  return context;
}

// `verb` is "imported" or "exported".
ExitCode print_transfer(Console& console, std::string_view command, const std::string& verb, std::string_view from,
                        std::string_view to, const CopyCounts& counts) {
  if (console.json()) {
    Json json = json_with_name(verb, from);
    add_name(json, "to", to);
    json["files"] = counts.files;
    json["directories"] = counts.directories;
    json["bytes"] = counts.bytes;
    json["skipped"] = counts.skipped;
    json["ignored"] = counts.ignored;
    json["failed"] = counts.failed;
    json["stopped"] = counts.stopped;
    console.print_json(std::move(json));
    return counts.code;
  }
  std::string text = fmt::format("{} {} ({}) to {}", verb, format_quantity(counts.files, "file", "files"),
                                 format_bytes(counts.bytes), console.name(to));
  if (counts.skipped > 0) text += fmt::format(", {} already up to date", format_count(counts.skipped));
  if (counts.ignored > 0) text += fmt::format(", {} ignored", format_count(counts.ignored));
  if (counts.failed > 0) text += fmt::format(", {} failed", format_count(counts.failed));
  console.line(text);
  if (counts.stopped && stop_requested()) {
    console.warn(command, "interrupted; repeat the command to copy the rest");
  } else if (counts.failed > 0) {
    console.warn(command, fmt::format("{}; fix the cause and repeat the command to copy the rest",
                                      counts.stopped ? "stopped early" : "the copy is incomplete"));
  }
  return counts.code;
}

// An interrupted import may have written files without copying them to the backups.
void compare_with_backups(Instance& instance, PathView dir) {
  const Change subtree{.scope = ChangeScope::subtree};
  for (const std::shared_ptr<Mirror>& mirror : instance.mirrors()) {
    const Path mount = Path::parse(mirror->status().mount).value();
    if (dir.is_within(mount) && dir != mount.view()) {
      mirror->add_change(dir.relative_to(mount), subtree);
    } else if (mount.view().is_within(dir)) {  // a change of the root itself would be ignored
      for (const FileInfo& entry : instance.fs().read_dir(Context(), mount).value_or(std::vector<FileInfo>())) {
        if (const Result<Path> path = Path::join(PathView(), entry.name)) mirror->add_change(*path, subtree);
      }
    }
  }
}

ExitCode refuse_lost_acls(Session& session, const std::set<std::string>& accounts) {
  const Error refusal{ErrorCode::invalid_operation, "nothing was imported. " + describe_lost_acls(accounts)};
  (void)session.console().report("import", refusal, /*hint=*/"");
  return ExitCode::negative;
}

// Returns the accounts of the tree that use ACLs and whose resources the import would write.
Result<std::set<std::string>> target_accounts_with_acls(Instance& instance, const Context& context,
                                                        const std::string& directory, PathView to) {
  RAGFS_ASSIGN_OR_RETURN(std::set<std::string> accounts,
                         receiving_accounts_with_acls(context, instance.fs(), directory, to));
  // The account's settings are outside the tree if the mount is a part of its resources.
  if (const MountConfig* const mount = mount_config_of(instance.config(), to)) {
    RAGFS_ASSIGN_OR_RETURN(auto enclosing, enclosing_accounts_with_acls(context, *mount, instance.config().cache));
    accounts.merge(enclosing);
  }
  return accounts;
}

}  // namespace

ExitCode run_import(Session& session, const TransferOptions& options) {
  const bool accepts_lost_acls = options.accepted_risk == IndexRisk::lost_acls;
  const std::set<std::string> accounts =
      accepts_lost_acls ? std::set<std::string>() : exported_accounts_with_acls(options.directory);
  if (!accounts.empty()) return refuse_lost_acls(session, accounts);
  create_private_databases(session, options.path, [&](const Config&) { return mask_of_host_tree(options.directory); });
  const ScopedUmask umask(mask_of_host_path(options.directory));
  return with_path(session, "import", options.path, [&](Instance& instance, const Context& base, PathView to) {
    const StopSignals signals;
    wait_for_killed_run(session, instance);
    Context context = transfer_context(base);
    const auto host = open_host_directory(session, instance.config(), to, options.directory, HostRole::source);
    if (!host) return session.console().report("import", host.error());
    const IndexGuard index(instance, options.accepted_risk);
    if (!accepts_lost_acls) {
      const Result<std::set<std::string>> guarded = target_accounts_with_acls(instance, context, options.directory, to);
      if (!guarded) return report_path_error(session, "import", to, guarded.error());
      if (!guarded->empty()) return refuse_lost_acls(session, *guarded);
      const Result<void> allowed = index.check_import(context, options.directory, to);
      if (!allowed) return report_path_error(session, "import", to, allowed.error());
    }
    CopyEntry root{Path(), Path(to), {.kind = FileKind::directory}, {}};
    if (const Result<FileInfo> info = instance.fs().stat(context, to); info) {
      if (!info->is_dir()) return report_path_error(session, "import", to, Error{ErrorCode::not_a_directory, ""});
      root.existing = *info;
    } else if (info.error().code != ErrorCode::not_found) {
      return report_path_error(session, "import", to, info.error());
    } else if (const Result<void> created = create_missing_parents(instance.fs(), context, to); !created) {
      return report_path_error(session, "import", to, created.error());
    }
    StoredDigests digests(instance);
    Importer importer(instance, context, **host, digests, to, index);
    const size_t jobs = options.jobs.value_or(default_write_jobs(instance, to));
    TreeLocks locks(instance);
    if (!root.existing) locks.try_lock_new(context, to);
    CopyCounts counts = copy_tree(session, context, importer, std::move(root),
                                  {"import", "importing", jobs, is_on_local_disk(instance, to)});
    if (counts.skipped > 0) compare_with_backups(instance, to);
    digests.save();
    if (const Result<void> released = locks.finish(); !released) {
      counts.code = first_failure(counts.code, session.console().report("import", released.error()));
    }
    return print_transfer(session.console(), "import", "imported", options.directory, to.text(), counts);
  });
}

ExitCode run_export(Session& session, const TransferOptions& options) {
  if (!session.in_shell()) {
    const Result<Config> config = session.load();  // with_path() reports its error
    if (const Result<void> found = config ? check_databases_exist(*config) : Result<void>(); !found) {
      return session.console().report("export", found.error(), "check the path of the SQLite file");
    }
  }
  return with_path(session, "export", options.path, [&](Instance& instance, const Context& base, PathView from) {
    const StopSignals signals;
    const Context context = transfer_context(base);
    const Result<FileInfo> info = instance.fs().stat(context, from);
    if (!info) return report_path_error(session, "export", from, info.error());
    if (!info->is_dir()) return report_path_error(session, "export", from, Error{ErrorCode::not_a_directory, ""});
    if (instance.is_control(from)) {
      return report_path_error(session, "export", from,
                               Error{ErrorCode::invalid_operation, std::string(kControlMountReason)});
    }
    const IndexGuard index(instance, options.accepted_risk);
    if (const Result<void> allowed = index.check_export(context, from, options.directory); !allowed) {
      return report_path_error(session, "export", from, allowed.error());
    }
    const HostRole role = is_public_directory(instance, from) ? HostRole::target : HostRole::private_target;
    const auto host = open_host_directory(session, instance.config(), from, options.directory, role);
    if (!host) return session.console().report("export", host.error());
    // An existing directory keeps its mode. If that admits every user, the entries must exclude them.
    const bool is_exposed = role == HostRole::private_target && admits_others(options.directory);
    const ScopedUmask umask(is_exposed ? kOwnerOnlyMask : 0);
    StoredDigests digests(instance);
    Exporter exporter(instance, context, **host, digests, index);
    CopyCounts counts = copy_tree(session, context, exporter, {Path(from), Path(), *info, *info},
                                  {"export", "exporting", options.jobs.value_or(kDefaultCopyJobs)});
    if (const Result<void> flushed = stop_requested() ? Result<void>() : (*host)->flush(); !flushed) {
      ++counts.failed;
      counts.code = first_failure(counts.code, session.console().report("export", flushed.error()));
    }
    digests.save();
    return print_transfer(session.console(), "export", "exported", from.text(), options.directory, counts);
  });
}

}  // namespace ragfs::cli
