#include "ragfs/server/files/file_writes.h"

#include <fmt/format.h>

#include <functional>

#include "ragfs/base/backoff.h"
#include "ragfs/base/check.h"
#include "ragfs/base/drop_value.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/fs/append_or_create.h"
#include "ragfs/fs/confirmed_stat.h"
#include "ragfs/fs/data_source.h"
#include "ragfs/server/limits/request_memory.h"
#include "ragfs/server/routes/arguments.h"

namespace ragfs::server {
namespace {

constexpr Backoff kSwapBackoff(/*first_ms=*/2, /*max_ms=*/1'000);
constexpr int kMaxSwapAttempts = 11;             // about 2 s of backoff in total
constexpr uint64_t kBytesPerTimeout = 64 << 20;  // a spooled upload gets request_timeout_ms for each such part

struct WriteRequest {
  Path path;
  bool append = false;
  std::optional<uint64_t> offset;
  Preconditions conditions;
  bool in_place() const { return append || offset; }
};

Result<WriteRequest> parse_write(const Call& call) {
  RAGFS_ASSIGN_OR_RETURN(auto path, path_parameter(call));
  RAGFS_ASSIGN_OR_RETURN(const auto append, flag_parameter(call, "append"));
  RAGFS_ASSIGN_OR_RETURN(const auto offset, integer_parameter(call, "offset", 0, INT64_MAX));
  if (append && offset) return fail(ErrorCode::invalid_argument, "append and offset cannot be combined");
  RAGFS_ASSIGN_OR_RETURN(auto conditions, Preconditions::parse(call.request));
  return WriteRequest{std::move(path), append, offset, std::move(conditions)};
}

std::unexpected<Error> unsupported_on_control_file(PathView path) {
  return fail(ErrorCode::invalid_argument,
              fmt::format("{}: control files support no conditions or offsets", path.text()));
}

// True for a file that read_tagged() has found too large to read.
bool lacks_content(const Result<TaggedFile>& file) { return file && !file->content && !file->info.is_dir(); }

// Reads the content first and then the tag. If the file changes in between, the swap fails on the old content.
Result<TaggedFile> read_large_for_swap(FileSystem& fs, const Context& ctx, PathView path, uint64_t max_bytes) {
  RAGFS_ASSIGN_OR_RETURN(Bytes content, fs.read(ctx, path, 0, max_bytes + 1));
  Result<TaggedFile> file = read_tagged(fs, ctx, path);
  if (lacks_content(file)) file->content = std::move(content);
  return file;
}

// Returns the backend's current metadata and ETag of a path, or nothing if it does not exist. The content is included
// for a file of up to kMaxHashedBytes. A compare-and-swap needs the old content, so `for_swap` raises that limit to the
// maximum size of a request body. `memory` then receives the reservation for the swap.
Result<std::optional<TaggedFile>> read_current(Services& services, const Context& ctx, PathView path, bool for_swap,
                                               MemoryBudget::Reservation& memory) {
  Context uncached = ctx;
  uncached.bypass.cache = true;
  auto file = read_tagged(services.fs(), uncached, path);
  const uint64_t max_bytes = services.config.max_request_body_bytes;
  if (for_swap && lacks_content(file) && file->info.size <= max_bytes) {
    RAGFS_ASSIGN_OR_RETURN(memory, reserve_for_rewrite(services, ctx, path, file->info.size));
    file = read_large_for_swap(services.fs(), uncached, path, max_bytes);
  }
  if (file) return *std::move(file);
  if (file.error().code == ErrorCode::not_found) return std::nullopt;
  return std::unexpected(std::move(file.error()));
}

Result<WriteResult> write_body(Services& services, const Call& call, const WriteRequest& request, WriteFlag flag,
                               const VersionCondition& condition) {
  if (!call.request.spool) {
    return services.fs().write(call.context, request.path, call.request.body, request.offset.value_or(0), flag,
                               {.condition = condition});
  }
  const DataSource source = source_of(*call.request.spool);
  Context context = call.context;
  context.deadline =
      Deadline::in_ms(services.live.request_timeout_ms * static_cast<int64_t>(1 + source.size / kBytesPerTimeout));
  return services.fs().write_from(context, request.path, source, flag, {.condition = condition});
}

Result<void> check_index(Services& services, const Call& call, const WriteRequest& request) {
  if (request.append) return {};
  return services.index_guard().check_replacement(call.context, request.path, request.offset.value_or(0));
}

// Ignores the request's conditions. An append may create the file, so it must have no `version`.
Result<void> write_without_swap(Services& services, const Call& call, const WriteRequest& request,
                                const VersionCondition& version) {
  RAGFS_DCHECK(!request.append || !version.is_set());
  if (request.offset) {
    RAGFS_RETURN_IF_ERROR(check_write_offset(services, call.context, request.path, *request.offset));
  }
  Result<MemoryBudget::Reservation> memory;
  if (request.in_place() || services.instance.is_control(request.path)) {
    memory = reserve_for_change(services, call.context, request.path, request.offset, call.request.body.size());
    RAGFS_RETURN_IF_ERROR(memory);
  }
  if (request.append) return drop_value(append_or_create(services.fs(), call.context, request.path, call.request.body));
  return drop_value(write_body(services, call, request, request.offset ? WriteFlag::none : WriteFlag::create, version));
}

// The result of checking a request's conditions once, and making its change.
enum class ChangeOutcome : uint8_t { applied, conditions_failed, lost_swap };

// Returns the version to which the backend must restrict a change. It is unset if no other process can change the file.
Result<VersionCondition> version_to_expect(Services& services, const Context& ctx, PathView path) {
  const Result<Mount> mount = services.instance.table().mount_of(path);
  if (!mount || mount->file_system->traits().process_local || mount->file_system->traits().is_control()) {
    return VersionCondition();
  }
  Result<std::string> found = services.fs().version(ctx, path);
  if (found) return VersionCondition::equals(*std::move(found));
  if (found.error().code == ErrorCode::timeout || found.error().code == ErrorCode::network) {
    return std::unexpected(found.error());
  }
  return VersionCondition::no_file();  // the attempt reports any other error
}

// Waits before the next attempt, because another process may be in the middle of its own change.
Result<void> back_off_or_give_up(const Context& ctx, PathView path, int failures) {
  if (failures == kMaxSwapAttempts) {
    return fail_client_safe(ErrorCode::would_block,
                            fmt::format("{}: another process keeps changing the file; try again", path.text()));
  }
  sleep_until(Deadline::earlier(ctx.deadline, Deadline::in_ns(kSwapBackoff.delay_ns(failures))));
  return {};
}

// Repeats `attempt` while other processes interfere.
// The backend applies the change only to the version that the file had before the conditions were checked. This covers
// the changes that cannot be a compare-and-swap, such as appends and large uploads.
Result<Conditional> change_conditionally(Services& services, const Call& call, PathView path,
                                         const std::function<Result<ChangeOutcome>(const VersionCondition&)>& attempt) {
  // The outcome of a condition would let a write-only caller test guesses at the content.
  if (!call.caller.scopes.read) {
    return fail_client_safe(ErrorCode::permission_denied, "If-Match and If-None-Match need the read scope");
  }
  RAGFS_ASSIGN_OR_RETURN(VersionCondition version, version_to_expect(services, call.context, path));
  int stale_versions = 0;
  int lost_swaps = 0;  // counted per version, because each writer may keep the file locked for a while
  while (true) {
    const Result<ChangeOutcome> outcome = attempt(version);
    if (outcome == ChangeOutcome::applied) return Conditional::applied;
    if (outcome == ChangeOutcome::conditions_failed) return Conditional::refused;
    if (outcome == ChangeOutcome::lost_swap) {
      RAGFS_RETURN_IF_ERROR(back_off_or_give_up(call.context, path, ++lost_swaps));
      continue;
    }
    const bool is_stale = version.is_set() && outcome.error().code == ErrorCode::stale_handle;
    if (!is_stale) return std::unexpected(outcome.error());
    RAGFS_RETURN_IF_ERROR(back_off_or_give_up(call.context, path, ++stale_versions));
    RAGFS_ASSIGN_OR_RETURN(version, version_to_expect(services, call.context, path));
    lost_swaps = 0;
  }
}

// A swap is lost if the content has changed (false) or another process has locked the file (would_block).
Result<ChangeOutcome> outcome_of_swap(const Result<bool>& swapped) {
  if (swapped) return *swapped ? ChangeOutcome::applied : ChangeOutcome::lost_swap;
  if (swapped.error().code == ErrorCode::would_block) return ChangeOutcome::lost_swap;
  return std::unexpected(swapped.error());
}

Result<ChangeOutcome> create_if_still_absent(Services& services, const Call& call, const WriteRequest& request) {
  const Result<WriteResult> created = write_body(services, call, request, WriteFlag::create_new, VersionCondition());
  if (created) return ChangeOutcome::applied;
  if (created.error().code == ErrorCode::already_exists) return ChangeOutcome::lost_swap;
  return std::unexpected(created.error());
}

// A file that has met the conditions and has been removed since must not be created again.
Result<ChangeOutcome> append_if_still_present(Services& services, const Call& call, const WriteRequest& request,
                                              const VersionCondition& version) {
  RAGFS_ASSIGN_OR_RETURN(
      const MemoryBudget::Reservation memory,
      reserve_for_change(services, call.context, request.path, request.offset, call.request.body.size()));
  const Result<WriteResult> appended = write_body(services, call, request, WriteFlag::append, version);
  if (appended) return ChangeOutcome::applied;
  if (appended.error().code == ErrorCode::not_found && version.is_set()) {
    return fail(ErrorCode::stale_handle, request.path.text());
  }
  return std::unexpected(appended.error());
}

// One attempt of change_conditionally().
Result<ChangeOutcome> check_and_write(Services& services, const Call& call, const WriteRequest& request,
                                      const VersionCondition& version) {
  {  // frees the old content and its reservation before a plain write
    const bool may_swap = !request.in_place() && !call.request.spool;
    MemoryBudget::Reservation memory;
    RAGFS_ASSIGN_OR_RETURN(const auto file, read_current(services, call.context, request.path, may_swap, memory));
    if (file && file->info.is_dir()) return fail(ErrorCode::is_a_directory, request.path.text());
    if (request.conditions.evaluate(file ? &file->etag : nullptr) != Preconditions::Outcome::passed) {
      return ChangeOutcome::conditions_failed;
    }
    if (!file && !request.offset) return create_if_still_absent(services, call, request);
    RAGFS_RETURN_IF_ERROR(check_index(services, call, request));
    if (may_swap && file->content) {
      const Result<bool> swapped = services.fs().compare_and_write(call.context, request.path, file->content->view(),
                                                                   call.request.body, version);
      if (swapped || swapped.error().code != ErrorCode::not_supported) return outcome_of_swap(swapped);
    }
  }
  // No swap is possible. The expected version and the server's own lock protect the write.
  if (request.append) return append_if_still_present(services, call, request, version);
  RAGFS_RETURN_IF_ERROR(write_without_swap(services, call, request, version));
  return ChangeOutcome::applied;
}

Result<Conditional> write_if(Services& services, const Call& call, const WriteRequest& request) {
  if (request.conditions.empty()) {
    RAGFS_RETURN_IF_ERROR(check_index(services, call, request));
    RAGFS_RETURN_IF_ERROR(write_without_swap(services, call, request, VersionCondition()));
    return Conditional::applied;
  }
  const auto attempt = [&](const VersionCondition& version) {
    return check_and_write(services, call, request, version);
  };
  return change_conditionally(services, call, request.path, attempt);
}

// Reads back the ETag after a write. The write has succeeded, so a failure here only omits the header.
void add_stored_etag(Services& services, Call& call, PathView path, HttpResponse& response) {
  // A spooled upload has its own, longer deadline, so that of the request may have passed.
  if (call.request.spool) call.context.deadline = Deadline::in_ms(services.live.request_timeout_ms);
  const auto file = read_tagged(services.fs(), call.context, path);
  if (file && !file->etag.empty()) response.headers.emplace_back("ETag", file->etag);
}

// `condition` protects a file that has replaced the directory since the check, if the backend can detect that.
FlaggedResult<void> remove_tree(Services& services, const Context& ctx, PathView path,
                                const VersionCondition& condition) {
  const Result<Mount> mount = services.instance.table().mount_of(path);
  const bool can_check = mount && mount->file_system->traits().guarantees.checks_tree_conditions();
  return services.fs().remove_all(ctx, path, can_check ? condition : VersionCondition());
}

// One attempt of change_conditionally().
Result<ChangeOutcome> check_and_remove(Services& services, const Call& call, const Path& path,
                                       const Preconditions& conditions, bool recursive,
                                       const VersionCondition& version) {
  FileSystem& fs = services.fs();
  {  // frees the old content and its reservation before a plain removal
    MemoryBudget::Reservation memory;
    RAGFS_ASSIGN_OR_RETURN(const auto file, read_current(services, call.context, path, /*for_swap=*/true, memory));
    if (!file) return fail(ErrorCode::not_found, path.text());
    if (conditions.evaluate(&file->etag) != Preconditions::Outcome::passed) return ChangeOutcome::conditions_failed;
    recursive = recursive && file->info.is_dir();  // not every backend checks the version in remove_all()
    // compare_and_remove() follows a symbolic link, but remove() must delete the link itself.
    const Result<Path> real = fs.resolve(call.context, path);
    if (file->content && real && *real == path) {
      const Result<bool> removed = fs.compare_and_remove(call.context, path, file->content->view(), version);
      if (removed || removed.error().code != ErrorCode::not_supported) return outcome_of_swap(removed);
    }
  }
  RAGFS_RETURN_IF_ERROR(recursive ? remove_tree(services, call.context, path, version)
                                  : fs.remove(call.context, path, version));
  return ChangeOutcome::applied;
}

}  // namespace

Path real_path(Services& services, const Context& ctx, PathView path) {
  const Result<Mount> mount = services.instance.table().mount_of(path);
  if (mount && !mount->file_system->traits().may_have_aliases()) return Path(path);
  PathView existing = path;
  Result<Path> real = services.fs().resolve(ctx, existing);
  while (!real && real.error().code == ErrorCode::not_found && !existing.is_root()) {
    existing = existing.parent();
    real = services.fs().resolve(ctx, existing);
  }
  if (real) real = Path::concat(*real, path.relative_to(existing));
  return real.value_or(Path(path));  // the operation itself reports the error
}

Path real_entry_path(Services& services, const Context& ctx, PathView path) {
  if (path.is_root()) return Path(path);
  return Path::join(real_path(services, ctx, path.parent()), path.name()).value_or(Path(path));
}

HttpResponse write_file(Services& services, Call& call) {
  const auto request = parse_write(call);
  if (!request) return error_reply(request.error());
  const Path& path = request->path;
  const bool control = services.instance.is_control(path);
  if (control && (request->offset || !request->conditions.empty())) {
    return error_reply(unsupported_on_control_file(path).error());
  }

  // The ETag of a partial or large write cannot be computed from the request, so it is read back from the file. That,
  // like a condition, needs the exclusive lock_trees(). Other writes take the shared lock_file(). lock_trees() takes
  // two paths, as a rename needs; here they are equal.
  const bool reads_back =
      !control && (request->in_place() || call.request.spool || call.request.body.size() > kMaxHashedBytes);
  const Path real = real_path(services, call.context, path);
  const bool is_exclusive = reads_back || !request->conditions.empty();
  const auto lock = is_exclusive ? services.handles.lock_trees(real, real, call.context.deadline)
                                 : services.handles.lock_file(real, call.context.deadline);
  if (!lock) return error_reply(lock.error());
  const Result<Conditional> written = write_if(services, call, *request);
  if (!written) return error_reply(written.error());
  if (*written == Conditional::refused) return precondition_failed(path);

  HttpResponse response = message_reply(fmt::format("Written {} bytes", call.request.body_bytes()));
  if (!call.caller.scopes.read) return response;  // a tag would let the caller test guesses at the content
  if (reads_back) {
    add_stored_etag(services, call, path, response);
  } else if (!control) {
    response.headers.emplace_back("ETag", content_etag(call.request.body));
  }
  return response;
}

bool streams_upload(Services& services, const Target& target) {
  const std::string* const text = target.parameter("path");
  const std::string* const append = target.parameter("append");
  const bool appends = append != nullptr && *append != "false" && *append != "0";
  if (text == nullptr || appends || target.parameter("offset") != nullptr) return false;
  const Result<Path> path = Path::parse(*text);
  if (!path) return false;
  const Result<Mount> mount = services.instance.table().mount_of(*path);
  return mount && mount->file_system->traits().costs.streams_writes;
}

Result<Conditional> remove_if(Services& services, Call& call, const Path& path, const Preconditions& conditions,
                              bool recursive) {
  RAGFS_RETURN_IF_ERROR(services.index_guard().check_removal(call.context, path, recursive));
  if (conditions.empty()) {
    FileSystem& fs = services.fs();
    RAGFS_RETURN_IF_ERROR(recursive ? fs.remove_all(call.context, path) : fs.remove(call.context, path));
    return Conditional::applied;
  }
  if (services.instance.is_control(path)) return unsupported_on_control_file(path);
  const auto attempt = [&](const VersionCondition& version) {
    return check_and_remove(services, call, path, conditions, recursive, version);
  };
  return change_conditionally(services, call, path, attempt);
}

Result<void> check_context_files(Services& services, const Context& ctx, PathView directory,
                                 const ContextFiles& files) {
  std::vector<Path> paths;
  for (const auto& [name, value] :
       {std::pair(files.content_name, files.content), std::pair(kAbstractName, files.abstract),
        std::pair(kOverviewName, files.overview)}) {
    if (const Result<Path> path = Path::join(directory, name); path && value) paths.push_back(*path);
  }
  return services.index_guard().check_replacements(ctx, std::vector<PathView>(paths.begin(), paths.end()));
}

Result<void> check_write_offset(Services& services, const Context& ctx, PathView path, uint64_t offset) {
  RAGFS_ASSIGN_OR_RETURN(const auto info, stat_confirming(Unusual::absence, services.fs(), ctx, path));
  if (offset > info.size && offset - info.size > services.config.max_request_body_bytes) {
    return fail(ErrorCode::invalid_argument, "the offset is too far past the end of the file");
  }
  return {};
}

}  // namespace ragfs::server
