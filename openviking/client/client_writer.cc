// Many steps here only select the exception that upstream raises (tests/python/oracle_calls.json records examples).
//
// Upstream creates missing parent directories as a side effect of writing a lock file. Two steps reproduce that:
// - ClientLocks::hold() creates them if it writes a lock file. With the `memory` lock provider it creates only the
//   directory markers of an object store. With a lock in Redis or a caller's lock set it creates nothing.
// - If the mutation then fails with not_found, with_parents() or rename() creates the parents and retries it.
// A removal, and a rename or copy without a valid source, must leave no new directories behind, so they call hold()
// with `make_parents` false.
#include "openviking/client/client_writer.h"

#include <fmt/format.h>

#include <deque>
#include <utility>

#include "openviking/client/error_text.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/confirmed_stat.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/reserved_paths.h"
#include "ragfs/fs/with_parents.h"
#include "ragfs/locks/automatic_locks.h"

namespace ragfs::openviking {
namespace {

bool is_missing(const Error& error) { return error.code == ErrorCode::not_found; }

std::unexpected<ClientError> not_found_error(std::string_view path) {
  return fail_with("AGFSNotFoundError", fmt::format("not found: {}", path));
}

// Callers ignore the errors of a preliminary stat, except a timeout: their next request would wait just as long.
bool timed_out(const Result<FileInfo>& info) { return !info && info.error().code == ErrorCode::timeout; }

std::unexpected<ClientError> timeout_error(const Result<FileInfo>& info) {
  return std::unexpected(to_client_error(info.error(), "", ClientOp::stat));
}

// Upstream creates missing parent directories only for a path that it locks.
bool creates_parents(const Context& ctx, const ResolvedPath& location) {
  return needs_automatic_lock(ctx, location.mount.file_system->traits(), location.path);
}

// Matches /local/ACCOUNT/user/USER/GLOBAL_POLICY.md. OpenViking checks each write of that file as a whole document.
bool is_user_policy(PathView path) {
  return path.depth() == 5 && path.name() == "GLOBAL_POLICY.md" && path.parent().parent().name() == "user" &&
         path.text().starts_with("/local/");
}

}  // namespace

template <typename Operation>
auto ClientWriter::with_parents(const Context& ctx, const ResolvedPath& location, const Operation& operation) {
  return creates_parents(ctx, location) ? ragfs::with_parents(table_, ctx, location.path, operation) : operation();
}

ClientResult<uint64_t> ClientWriter::write(const Context& ctx, std::string_view path, std::string_view data) {
  ResolvedPath location;
  RAGFS_RETURN_IF_ERROR(resolver_.resolve(path, ClientOp::write, location));
  if (is_guard_path(location.in_mount()) && !data.empty()) {
    return std::unexpected(to_client_error(fail_reserved(location.path).error(), "", ClientOp::other));
  }
  RAGFS_ASSIGN_OR_RETURN(auto guard, locks_.hold(ctx, {{&location, /*tree=*/false}}));
  auto written = with_parents(ctx, location, [&] {
    return location.mount.file_system->write(guard.bound(ctx), location.in_mount(), data, 0, WriteFlag::create);
  });
  if (written) return finish_mutation<uint64_t>(guard, data.size());
  // Upstream accepts the acknowledgement of an unknown message, and OpenViking may repeat one.
  if (location.plugin() == "queuefs" && written.error().code == ErrorCode::invalid_argument) return data.size();
  // For a write to a directory, upstream raises AGFSIsADirectoryError if the mount is encrypted. Passing no plugin
  // skips the translation to localfs's AGFSPluginError.
  const bool is_encrypted = location.mount.file_system->traits().encrypted;
  const bool keeps_class = is_encrypted && written.error().code == ErrorCode::is_a_directory;
  return std::unexpected(to_client_error(written.error(), keeps_class ? "" : location.plugin(), ClientOp::write));
}

ClientResult<uint64_t> ClientWriter::append(const Context& ctx, std::string_view path, std::string_view data) {
  ResolvedPath location;
  RAGFS_RETURN_IF_ERROR(resolver_.resolve(path, ClientOp::write, location));
  if (is_user_policy(location.path)) {
    return fail_with("AGFSNotSupportedError",
                     fmt::format("not supported: cannot append to {}; write the whole policy", location.path.text()));
  }
  if (is_guard_path(location.in_mount())) {
    return std::unexpected(to_client_error(fail_reserved(location.path).error(), "", ClientOp::other));
  }
  FileSystem& fs = *location.mount.file_system;
  // A missing file is reported before its lock is taken, because a lock file in S3 would create its directory.
  if (creates_parents(ctx, location) && ctx.lease_ref.empty()) {
    const auto existing = stat_confirming(Unusual::absence, fs, ctx, location.in_mount());
    if (timed_out(existing)) return timeout_error(existing);
    if (!existing && is_missing(existing.error())) return not_found_error(path);
  }
  RAGFS_ASSIGN_OR_RETURN(auto guard,
                         locks_.hold(ctx, {{&location, /*tree=*/false}}, ClientOp::write, /*make_parents=*/false));
  RAGFS_RETURN_IF_ERROR(to_client_result(fs.write(guard.bound(ctx), location.in_mount(), data, 0, WriteFlag::append),
                                         location, ClientOp::write));
  return finish_mutation<uint64_t>(guard, data.size());
}

ClientResult<void> ClientWriter::create(const Context& ctx, std::string_view path) {
  ResolvedPath location;
  RAGFS_RETURN_IF_ERROR(resolver_.resolve(path, ClientOp::create, location));
  RAGFS_ASSIGN_OR_RETURN(auto guard, locks_.hold(ctx, {{&location, /*tree=*/false}}, ClientOp::create));
  const auto create = [&] { return location.mount.file_system->create(guard.bound(ctx), location.in_mount()); };
  return finish_mutation(guard, to_client_result(with_parents(ctx, location, create), location, ClientOp::create));
}

ClientResult<void> ClientWriter::lock_and_touch(const Context& ctx, const ResolvedPath& location) {
  if (is_lock_file_name(location.path.name()) || is_reserved_path(location.in_mount().parent())) {
    return reject_lock_file(location.in_mount());
  }
  RAGFS_ASSIGN_OR_RETURN(auto guard, locks_.hold(ctx, {{&location, /*tree=*/false}}));
  FileSystem& fs = *location.mount.file_system;
  const auto touch = [&] { return fs.touch(guard.bound(ctx), location.in_mount()); };
  return finish_mutation(guard, to_client_result(with_parents(ctx, location, touch), location, ClientOp::touch));
}

// As in upstream, a directory is reported as "is a directory", and a file that cannot be created as "not found".
// queuefs is exempt from both. It accepts its control files and rejects all other paths with its own errors.
ClientResult<void> ClientWriter::touch(const Context& ctx, std::string_view path) {
  ResolvedPath location;
  // ClientOp::read reports an invalid name as "not found". It allows lock file names, which lock_and_touch() rejects.
  RAGFS_RETURN_IF_ERROR(resolver_.resolve(path, ClientOp::read, location));
  const auto info = stat_confirming(Unusual::directory, *location.mount.file_system, ctx, location.in_mount());
  if (timed_out(info)) return timeout_error(info);
  if (info && info->is_dir() && location.plugin() != "queuefs") {
    return to_client_result(Result<void>(fail(ErrorCode::is_a_directory, std::string(location.in_mount().text()))),
                            location, ClientOp::touch);
  }
  auto touched = lock_and_touch(ctx, location);
  // If upstream cannot create the file, it tries to read and rewrite it, and reports the error of that read.
  if (touched || info || location.plugin() == "queuefs") return touched;
  // The failure of a server must not look like a missing file.
  const bool has_server = location.plugin() == "s3fs" || location.plugin() == "sqlfs";
  const std::string& type = touched.error().type;
  if (type == "AGFSTimeoutError" || (has_server && type == "AGFSInternalError")) return touched;
  return not_found_error(location.in_mount().text());
}

ClientResult<void> ClientWriter::mkdir(const Context& ctx, std::string_view path, uint32_t mode) {
  ResolvedPath location;
  ClientResult<void> made = resolver_.resolve(path, ClientOp::mkdir, location);
  if (made) {
    made =
        to_client_result(location.mount.file_system->mkdir(ctx, location.in_mount(), mode), location, ClientOp::mkdir);
  }
  if (!made) return std::unexpected(as_mkdir_error(std::move(made.error())));
  return {};
}

ClientResult<void> ClientWriter::ensure_parent_dirs(const Context& ctx, std::string_view path, uint32_t mode) {
  ResolvedPath location;
  RAGFS_RETURN_IF_ERROR(resolver_.resolve(path, ClientOp::make_parents, location));
  return to_client_result(location.mount.file_system->ensure_parent_dirs(ctx, location.in_mount(), mode), location,
                          ClientOp::make_parents);
}

ClientResult<void> ClientWriter::remove(const Context& ctx, std::string_view path, bool recursive) {
  ResolvedPath location;
  if (auto resolved = resolver_.resolve(path, ClientOp::remove, location); !resolved) {
    if (resolved.error().type != "AGFSNotFoundError") return resolved;
    return not_found_error(path);
  }
  const bool is_control = location.mount.file_system->traits().is_control();
  // A missing file is reported at once, without waiting for its lock.
  if (!recursive && !is_control) {
    const auto existing = stat_confirming(Unusual::absence, *location.mount.file_system, ctx, location.in_mount());
    if (timed_out(existing)) return timeout_error(existing);
    if (!existing && is_missing(existing.error())) return not_found_error(path);
  }
  const ClientOp op = recursive ? ClientOp::remove_all : ClientOp::remove;
  RAGFS_ASSIGN_OR_RETURN(auto guard, locks_.hold(ctx, {{&location, recursive}}, op, /*make_parents=*/false));
  Result<void> removed = path_locks_.remove(table_, guard.bound(ctx), location.path, recursive);
  // Upstream names the path as the caller wrote it.
  if (!removed && is_missing(removed.error()) && !is_control) return not_found_error(path);
  return finish_mutation(guard, to_client_result(std::move(removed), location, op));
}

ClientResult<void> ClientWriter::rename(const Context& ctx, std::string_view from, std::string_view to) {
  ResolvedPath source;
  RAGFS_RETURN_IF_ERROR(resolver_.resolve(from, ClientOp::rename, source));
  ResolvedPath target;
  RAGFS_RETURN_IF_ERROR(resolver_.resolve(to, ClientOp::rename, target));
  const auto source_info = stat_for_lock(*source.mount.file_system, ctx, source.in_mount());
  if (timed_out(source_info)) return timeout_error(source_info);
  const bool is_dir = source_info && source_info->is_dir();
  const bool crosses_mounts = source.mount.path != target.mount.path;
  // A rename across mounts always fails. Upstream locks first, so a lock error takes precedence and the main check
  // follows hold(). A source in a control backend is never locked, so that case fails without locking the target.
  if (crosses_mounts && source.mount.file_system->traits().is_control()) {
    return fail_with("AGFSInvalidOperationError", "invalid operation: Cannot rename across different mount points");
  }
  // A directory is locked with its subtree. Missing parents are created only if the source exists.
  RAGFS_ASSIGN_OR_RETURN(
      auto guard, locks_.hold(ctx, {{&source, is_dir}, {&target, false}}, ClientOp::rename, source_info.has_value()));
  if (crosses_mounts) {
    return fail_with("AGFSInvalidOperationError", "invalid operation: Cannot rename across different mount points");
  }
  if (source.plugin() == "memfs" && source.path != target.path) {
    // Upstream's memfs does not replace an existing target.
    const auto existing = table_.exists(ctx, target.path);
    if (existing && *existing && source_info) {
      return fail_with("AGFSAlreadyExistsError", fmt::format("already exists: {}", target.in_mount().text()));
    }
  }
  return finish_mutation(guard, rename_locked(ctx, guard, source, target, source_info.has_value()));
}

ClientResult<void> ClientWriter::rename_locked(const Context& ctx, LockManager::Hold& guard, const ResolvedPath& source,
                                               const ResolvedPath& target, bool has_source) {
  // Lock files move with their directory. `removal` keeps their locks valid, and renamed_to() deletes the moved files.
  RAGFS_ASSIGN_OR_RETURN(auto removal,
                         to_client_result(path_locks_.begin_removal(source.path), source, ClientOp::rename));
  auto result = table_.rename(guard.bound(ctx), source.path, target.path);
  if (!result && is_missing(result.error()) && has_source && creates_parents(ctx, target)) {
    auto created = create_missing_parents(table_, ctx, target.path);
    if (!created) return to_client_result(std::move(created), target, ClientOp::make_parents);
    result = table_.rename(guard.bound(ctx), source.path, target.path);
  }
  if (result) removal.renamed_to(target.path);
  return to_client_result(std::move(result), source, ClientOp::rename);
}

ClientResult<ClientWriter::Copy> ClientWriter::copy_within_mount(const Context& ctx, std::string_view from,
                                                                 std::string_view to) {
  ResolvedPath source;
  RAGFS_RETURN_IF_ERROR(resolver_.resolve(from, ClientOp::read, source));
  ResolvedPath target;
  RAGFS_RETURN_IF_ERROR(resolver_.resolve(to, ClientOp::copy, target));
  if (source.path == target.path) return Copy::done;
  if (source.mount.path != target.mount.path) return Copy::skipped_across_mounts;
  const auto info = stat_confirming(Unusual::anything_but_a_file, *source.mount.file_system, ctx, source.in_mount());
  if (timed_out(info)) return timeout_error(info);
  const bool is_file = info && !info->is_dir();
  auto guard = locks_.hold(ctx, {{&target, /*tree=*/false}}, ClientOp::copy, /*make_parents=*/is_file);
  // The source is not a file, and locking failed because the target's parent is missing. Report the source's error,
  // because the copy would have created that parent.
  if (!guard && !is_file && guard.error().type == "AGFSNotFoundError") {
    const Error error = info ? Error{ErrorCode::is_a_directory, std::string(source.in_mount().text())} : info.error();
    return std::unexpected(to_client_error(error, source.plugin(), ClientOp::other));
  }
  RAGFS_RETURN_IF_ERROR(guard);
  auto copied = table_.copy(guard->bound(ctx), source.path, target.path);
  if (copied) return finish_mutation<Copy>(*guard, Copy::done);
  // On localfs, upstream raises AGFSIsADirectoryError for a source directory (ClientOp::other), but AGFSPluginError for
  // a target directory.
  const bool is_source_error = info && info->is_dir();
  return std::unexpected(
      to_client_error(copied.error(), source.plugin(), is_source_error ? ClientOp::other : ClientOp::copy));
}

ClientResult<void> ClientWriter::chmod(const Context& ctx, std::string_view path, uint32_t mode) {
  ResolvedPath location;
  RAGFS_RETURN_IF_ERROR(resolver_.resolve(path, ClientOp::other, location));
  return to_client_result(table_.chmod(ctx, location.path, mode), location, ClientOp::other);
}

ClientResult<std::vector<WrittenPart>> ClientWriter::write_context(const Context& ctx, std::string_view path,
                                                                   const ContextFiles& files) {
  ResolvedPath location;
  RAGFS_RETURN_IF_ERROR(resolver_.resolve(path, ClientOp::write, location));
  std::deque<std::string> texts;  // deques, because the elements must not move
  std::deque<ResolvedPath> parts;
  std::vector<ClientLocks::Target> targets;
  const std::string prefix = location.path.is_root() ? "/" : std::string(location.path.text()) + "/";
  const std::pair<std::string_view, bool> names[] = {{files.content_name, files.content.has_value()},
                                                     {kAbstractName, files.abstract.has_value()},
                                                     {kOverviewName, files.overview.has_value()}};
  for (const auto& [name, is_present] : names) {
    if (!is_present) continue;
    const std::string& text = texts.emplace_back(prefix + std::string(name));
    ResolvedPath& part = parts.emplace_back();
    RAGFS_RETURN_IF_ERROR(resolver_.resolve(text, ClientOp::write, part));
    targets.push_back({&part, /*tree=*/false});
  }
  RAGFS_ASSIGN_OR_RETURN(auto guard, locks_.hold(ctx, targets));
  auto written = ragfs::write_context(table_, guard.bound(ctx), location.path, files);
  if (!written) return std::unexpected(to_client_error(written.error(), location.plugin(), ClientOp::write));
  std::vector<WrittenPart> out;
  for (WrittenFile& file : *written) {
    WrittenPart part{file.path.text(), ClientResult<uint64_t>()};
    if (file.result) {
      part.bytes = file.result->bytes;
    } else {
      part.bytes = std::unexpected(to_client_error(file.result.error(), location.plugin(), ClientOp::write));
    }
    out.push_back(std::move(part));
  }
  return finish_mutation<std::vector<WrittenPart>>(guard, std::move(out));
}

}  // namespace ragfs::openviking
