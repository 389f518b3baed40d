#include "ragfs/server/files/file_writes.h"

#include <fmt/format.h>

#include "ragfs/base/backoff.h"
#include "ragfs/base/drop_value.h"
#include "ragfs/base/one_shot_event.h"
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
  auto path = path_parameter(call);
  if (!path) return std::unexpected(path.error());
  const auto append = flag_parameter(call, "append");
  if (!append) return std::unexpected(append.error());
  const auto offset = integer_parameter(call, "offset", 0, INT64_MAX);
  if (!offset) return std::unexpected(offset.error());
  if (*append && *offset) return fail(ErrorCode::invalid_argument, "append and offset cannot be combined");
  auto conditions = Preconditions::parse(call.request);
  if (!conditions) return std::unexpected(conditions.error());
  return WriteRequest{*std::move(path), *append, *offset, *std::move(conditions)};
}

std::unexpected<Error> unsupported_on_control_file(PathView path) {
  return fail(ErrorCode::invalid_argument,
              fmt::format("{}: control files support no conditions or offsets", path.text()));
}

// Called before each check of a request's conditions. Backs off before a retry, because another process may be in
// the middle of its own compare-and-swap. Conditions need the read scope, because their outcome would let a write-only
// caller test guesses at the content.
Result<void> begin_attempt(const Call& call, PathView path, int attempt) {
  if (!call.caller.scopes.read) {
    return fail_client_safe(ErrorCode::permission_denied, "If-Match and If-None-Match need the read scope");
  }
  if (attempt == kMaxSwapAttempts) {
    return fail_client_safe(ErrorCode::would_block,
                            fmt::format("{}: another process keeps changing the file; try again", path.text()));
  }
  if (attempt == 0) return {};
  // The event is never set, so this is a sleep.
  OneShotEvent().wait_until(Deadline::earlier(call.context.deadline, Deadline::in_ns(kSwapBackoff.delay_ns(attempt))));
  return {};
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
  if (file && for_swap && !file->content && !file->info.is_dir() && file->info.size <= max_bytes) {
    auto reserved = reserve_for_rewrite(services, ctx, path, file->info.size);
    if (!reserved) return std::unexpected(std::move(reserved.error()));
    memory = *std::move(reserved);
    // Read the content first and then the tag again. If the file changes in between, the swap fails on the old content.
    auto content = services.fs().read(uncached, path, 0, max_bytes + 1);
    file = content ? read_tagged(services.fs(), uncached, path) : std::unexpected(content.error());
    if (file && !file->content && !file->info.is_dir()) file->content = *std::move(content);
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

Result<void> write_unconditionally(Services& services, const Call& call, const WriteRequest& request,
                                   const VersionCondition& condition) {
  const auto write = [&](WriteFlag flag) -> Result<void> {
    auto written = write_body(services, call, request, flag, condition);
    return written ? Result<void>() : std::unexpected(std::move(written.error()));
  };
  if (request.offset) {
    const auto allowed = check_write_offset(services, call.context, request.path, *request.offset);
    if (!allowed) return allowed;
  }
  Result<MemoryBudget::Reservation> memory;
  if (request.in_place() || services.instance.is_control(request.path)) {
    memory = reserve_for_change(services, call.context, request.path, request.offset, call.request.body.size());
    if (!memory) return std::unexpected(memory.error());
  }
  if (request.offset) return write(WriteFlag::none);
  if (!request.append) return write(WriteFlag::create);
  // WriteFlag::append needs an existing file. Create a missing one; if another writer creates it first, append again.
  for (int attempt = 0; attempt < kMaxSwapAttempts; ++attempt) {
    Result<void> done = write(WriteFlag::append);
    if (done || done.error().code != ErrorCode::not_found) return done;
    done = write(WriteFlag::create_new);
    if (done || done.error().code != ErrorCode::already_exists) return done;
  }
  return write(WriteFlag::append);
}

// Runs a conditional `change` so that the backend applies it only to the version on which the conditions were checked.
// This covers the changes that cannot be a compare-and-swap, such as appends and large uploads.
template <typename Change>
Result<bool> at_one_version(Services& services, Call& call, PathView path, const Change& change) {
  const Result<Mount> mount = services.instance.table().mount_of(path);
  if (!mount || mount->file_system->traits().process_local || mount->file_system->traits().control) {
    return change(VersionCondition());
  }
  for (int attempt = 0;; ++attempt) {
    if (auto begun = begin_attempt(call, path, attempt); !begun) return std::unexpected(begun.error());
    const Result<std::string> found = services.fs().version(call.context, path);
    if (!found && (found.error().code == ErrorCode::timeout || found.error().code == ErrorCode::network)) {
      return std::unexpected(found.error());
    }
    Result<bool> changed = change(found ? VersionCondition::equals(*found) : VersionCondition::no_file());
    if (changed || changed.error().code != ErrorCode::stale_handle) return changed;
  }
}

// Returns false if the conditions do not hold. The loop repeats when another process wins a compare-and-swap. `break`
// means that no swap is possible: a plain write follows, protected by at_one_version() and the server's own lock.
Result<bool> write_if(Services& services, const Call& call, const WriteRequest& request,
                      const VersionCondition& condition) {
  FileSystem& fs = services.fs();
  const bool may_swap = !request.in_place() && !call.request.spool;
  for (int attempt = 0; !request.conditions.empty(); ++attempt) {
    if (auto begun = begin_attempt(call, request.path, attempt); !begun) return std::unexpected(begun.error());
    MemoryBudget::Reservation memory;
    const auto current = read_current(services, call.context, request.path, may_swap, memory);
    if (!current) return std::unexpected(current.error());
    const std::optional<TaggedFile>& file = *current;
    if (file && file->info.is_dir()) return fail(ErrorCode::is_a_directory, request.path.text());
    if (request.conditions.evaluate(file ? &file->etag : nullptr) != Preconditions::Outcome::passed) return false;
    if (!file && !request.offset) {
      const auto created = write_body(services, call, request, WriteFlag::create_new, VersionCondition());
      if (created) return true;
      if (created.error().code == ErrorCode::already_exists) continue;
      return std::unexpected(created.error());
    }
    if (!may_swap || !file->content) break;
    Result<bool> swapped =
        fs.compare_and_write(call.context, request.path, file->content->view(), call.request.body, condition);
    if (!swapped && swapped.error().code == ErrorCode::not_supported) break;
    // Retry if the content has changed (false) or another process has locked the file (would_block).
    if (swapped ? *swapped : swapped.error().code != ErrorCode::would_block) return swapped;
  }
  // A file that has met the conditions and has been removed since must not be created again.
  const auto done = request.append && !request.conditions.empty()
                        ? drop_value(write_body(services, call, request, WriteFlag::append, condition))
                        : write_unconditionally(services, call, request, condition);
  if (!done && done.error().code == ErrorCode::not_found && request.append && condition.is_set()) {
    return fail(ErrorCode::stale_handle, request.path.text());
  }
  return done ? Result<bool>(true) : std::unexpected(done.error());
}

// `condition` protects a file that has replaced the directory since the check, if the backend can detect that.
FlaggedResult<void> remove_tree(Services& services, const Context& ctx, PathView path,
                                const VersionCondition& condition) {
  const Result<Mount> mount = services.instance.table().mount_of(path);
  const bool can_check = mount && mount->file_system->traits().conditional_tree_changes;
  return services.fs().remove_all(ctx, path, can_check ? condition : VersionCondition());
}

Result<bool> check_and_remove(Services& services, const Call& call, const Path& path, const Preconditions& conditions,
                              bool recursive, const VersionCondition& condition) {
  FileSystem& fs = services.fs();
  for (int attempt = 0; !conditions.empty(); ++attempt) {
    if (services.instance.is_control(path)) return unsupported_on_control_file(path);
    if (auto begun = begin_attempt(call, path, attempt); !begun) return std::unexpected(begun.error());
    MemoryBudget::Reservation memory;
    const auto current = read_current(services, call.context, path, /*for_swap=*/true, memory);
    if (!current) return std::unexpected(current.error());
    if (!*current) return fail(ErrorCode::not_found, path.text());
    const TaggedFile& file = **current;
    if (conditions.evaluate(&file.etag) != Preconditions::Outcome::passed) return false;
    recursive = recursive && file.info.is_dir();  // not every backend checks the version in remove_all()
    // compare_and_remove() follows a symbolic link, but remove() must delete the link itself.
    if (const auto real = fs.resolve(call.context, path); !file.content || !real || *real != path) break;
    Result<bool> removed = fs.compare_and_remove(call.context, path, file.content->view(), condition);
    if (!removed && removed.error().code == ErrorCode::not_supported) break;
    if (removed ? *removed : removed.error().code != ErrorCode::would_block) return removed;
  }
  const auto done =
      recursive ? remove_tree(services, call.context, path, condition) : fs.remove(call.context, path, condition);
  return done ? Result<bool>(true) : std::unexpected(done.error());
}

}  // namespace

Path real_path(Services& services, const Context& ctx, PathView path) {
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
  const auto lock = reads_back || !request->conditions.empty()
                        ? services.handles.lock_trees(real, real, call.context.deadline)
                        : services.handles.lock_file(real, call.context.deadline);
  if (!lock) return error_reply(lock.error());
  const auto write = [&](const VersionCondition& condition) { return write_if(services, call, *request, condition); };
  const auto written = request->conditions.empty() ? write({}) : at_one_version(services, call, path, write);
  if (!written) return error_reply(written.error());
  if (!*written) return precondition_failed(path);
  HttpResponse response = message_reply(fmt::format("Written {} bytes", call.request.body_bytes()));
  if (!call.caller.scopes.read) return response;  // a tag would let the caller test guesses at the content
  if (reads_back) {
    // The write succeeded, so a failure here only omits the header.
    if (call.request.spool) call.context.deadline = Deadline::in_ms(services.live.request_timeout_ms);
    const auto file = read_tagged(services.fs(), call.context, path);
    if (file && !file->etag.empty()) response.headers.emplace_back("ETag", file->etag);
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
  return mount && mount->file_system->traits().streams_writes;
}

Result<bool> remove_if(Services& services, Call& call, const Path& path, const Preconditions& conditions,
                       bool recursive) {
  const auto remove = [&](const VersionCondition& condition) {
    return check_and_remove(services, call, path, conditions, recursive, condition);
  };
  return conditions.empty() ? remove({}) : at_one_version(services, call, path, remove);
}

Result<void> check_write_offset(Services& services, const Context& ctx, PathView path, uint64_t offset) {
  const auto info = stat_confirming(Unusual::absence, services.fs(), ctx, path);
  if (!info) return std::unexpected(info.error());
  if (offset > info->size && offset - info->size > services.config.max_request_body_bytes) {
    return fail(ErrorCode::invalid_argument, "the offset is too far past the end of the file");
  }
  return {};
}

}  // namespace ragfs::server
