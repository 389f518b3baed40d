// Routes for file handles: open, read, write, seek, sync, stat, stream, truncate, renew and close.
#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "ragfs/base/result_macros.h"
#include "ragfs/base/time_text.h"
#include "ragfs/server/files/file_source.h"
#include "ragfs/server/files/file_writes.h"
#include "ragfs/server/limits/request_memory.h"
#include "ragfs/server/routes/api.h"
#include "ragfs/server/routes/arguments.h"

namespace ragfs::server {
namespace {

constexpr int64_t kAllFlags =
    kOpenWriteOnly | kOpenReadWrite | kOpenAppend | kOpenCreate | kOpenExclusive | kOpenTruncate;
constexpr int64_t kDefaultReadBytes = 4096;
constexpr uint64_t kMaxReadBytes = 1 << 20;   // larger reads are streamed
constexpr int64_t kDefaultLeaseSeconds = 60;  // a handle expires if it is unused for its lease; not a path lock
constexpr int64_t kMaxLeaseSeconds = 86'400;

Json handle_json(const HandleInfo& info) {
  Json json;
  json["handle_id"] = info.id;
  add_name(json, "path", info.path.text());
  json["flags"] = info.flags;
  json["lease"] = info.lease_s;
  json["expires_at"] = format_rfc3339(info.expires_at_ns, TimeFraction::unless_zero);
  return json;
}

Result<int64_t> parse_handle_id(const Call& call) {
  int64_t id = 0;
  if (!parse_integer(call.captures.at(0), id)) {
    return fail(ErrorCode::invalid_argument, "the handle ID must be an integer");
  }
  return id;
}

// pyagfs, the Python client of AGFS, sends the mode in decimal (420 for 0644), and other clients in octal. A number is
// octal if it starts with 0, is too large for decimal permission bits, or is one of the common read-only modes.
Result<uint32_t> open_mode(const Call& call) {
  constexpr int64_t kMaxPermissions = 0777;
  const std::string* text = call.target.parameter("mode");
  const bool octal =
      text == nullptr || text->starts_with('0') || *text == "400" || *text == "440" || *text == "444" || *text == "500";
  const auto decimal = integer_parameter(call, "mode", 0, kMaxPermissions);
  if (octal || !decimal) return mode_parameter(call, kDefaultFileMode);
  return static_cast<uint32_t>(**decimal);
}

Result<void> create_on_open(FileSystem& fs, const Context& context, const Path& path, int64_t flags, uint32_t mode) {
  const auto created = fs.create(context, path);
  const bool lost_race = !created && created.error().code == ErrorCode::already_exists;
  if (lost_race && (flags & kOpenExclusive) == 0) return {};  // opens the other client's file
  // No handle is open, so the request is never complete.
  if (!created && created.error().effect == Effect::complete) return with_effect(Effect::unknown, created);
  RAGFS_RETURN_IF_ERROR(created);

  // The default mode is subject to the umask, and is accepted by backends without modes.
  if (mode == kDefaultFileMode) return {};
  const auto changed = fs.chmod(context, path, mode);
  if (changed) return {};
  // Removes the new file, unless another client has written to it in the meantime.
  const bool is_undone = fs.compare_and_remove(context, path, "").value_or(false);
  return with_effect(is_undone ? Effect::none : Effect::unknown, changed);
}

// Creates or truncates the file as the flags require. The caller holds HandleTable::lock_file().
Result<void> open_file(Services& services, const Context& context, const Path& path, int64_t flags, uint32_t mode) {
  FileSystem& fs = services.fs();
  const bool may_create = (flags & kOpenCreate) != 0;
  Context lookup = context;
  if (may_create) lookup.bypass.cache = true;  // an outdated entry must not decide whether to create
  const auto info = fs.stat(lookup, path);
  const bool is_missing = !info && info.error().code == ErrorCode::not_found;
  if (is_missing && may_create) return create_on_open(fs, context, path, flags, mode);
  RAGFS_RETURN_IF_ERROR(info);
  if (info->is_dir()) return fail(ErrorCode::is_a_directory, path.text());
  if (may_create && (flags & kOpenExclusive) != 0) return fail(ErrorCode::already_exists, path.text());

  const bool truncates = (flags & kOpenTruncate) != 0 && (flags & kOpenAccessMask) != 0;
  if (!truncates) return {};
  RAGFS_RETURN_IF_ERROR(services.index_guard().check_replacement(context, path));
  const auto memory = reserve_for_change(services, context, path, 0, 0);
  RAGFS_RETURN_IF_ERROR(memory);
  RAGFS_RETURN_IF_ERROR(fs.truncate(context, path, 0));
  return {};
}

HttpResponse open_handle(Services& services, Call& call) {
  const auto path = path_parameter(call);
  if (!path) return error_reply(path.error());
  const auto flags = integer_parameter(call, "flags", 0, kAllFlags);
  if (!flags) return error_reply(flags.error());
  const int64_t open_flags = flags->value_or(0);
  if ((open_flags & ~kAllFlags) != 0 || (open_flags & kOpenAccessMask) == kOpenAccessMask) {
    return error_reply({ErrorCode::invalid_argument, "flags must be 0, 1 or 2, plus any of 8, 16, 32 and 64"});
  }
  if (((open_flags & kOpenAccessMask) == 0 && (open_flags & (kOpenAppend | kOpenTruncate)) != 0) ||
      (open_flags & (kOpenCreate | kOpenExclusive)) == kOpenExclusive) {
    return error_reply(
        {ErrorCode::invalid_argument,
         "flags: append (8) and truncate (64) need write access (1 or 2); exclusive (32) needs create (16)"});
  }
  const auto mode = open_mode(call);
  if (!mode) return error_reply(mode.error());
  const auto lease = integer_parameter(call, "lease", 1, kMaxLeaseSeconds);
  if (!lease) return error_reply(lease.error());
  const bool mutates = (open_flags & (kOpenAccessMask | kOpenCreate | kOpenTruncate)) != 0;
  if (mutates && !call.caller.scopes.write) {
    return error_reply(403, "permission_denied", "these flags need the write scope and a server that is not read-only");
  }
  // Each write through the handle reopens the file, which requires write permission.
  if ((open_flags & kOpenAccessMask) != 0 && (open_flags & kOpenCreate) != 0 && (*mode & S_IWUSR) == 0) {
    return error_reply(
        {ErrorCode::invalid_argument, "mode must let the owner write; change it with /chmod afterwards"});
  }
  // The handle stores the path with symlinks resolved, so that all paths to the file take the same lock.
  const Path real = real_path(services, call.context, *path);
  const auto lock = services.handles.lock_file(real, call.context.deadline);
  if (!lock) return error_reply(lock.error());
  // The quota is checked first, so that a rejected request neither creates nor truncates the file.
  const auto info = services.handles.add(call.caller.id, call.caller.max_handles, real, open_flags,
                                         lease->value_or(kDefaultLeaseSeconds));
  if (!info) return error_reply(info.error());
  if (const auto opened = open_file(services, call.context, *path, open_flags, *mode); !opened) {
    (void)services.handles.close(call.caller.id, info->id);
    return error_reply(opened.error());
  }
  return json_reply(handle_json(*info));
}

// Locks the handle for one call. The result's destructor saves `info.position` and renews the lease.
Result<HandleTable::Use> use_handle(Services& services, const Call& call) {
  RAGFS_ASSIGN_OR_RETURN(const auto id, parse_handle_id(call));
  return services.handles.use(call.caller.id, id, call.context.deadline);
}

std::unexpected<Error> not_opened_for(std::string_view access) {
  return fail_client_safe(ErrorCode::permission_denied, fmt::format("the handle was not opened for {}", access));
}

// False if a FileSource would keep the whole file in memory. Unlike a body, it is not limited by max_buffered_bytes.
bool can_stream(Services& services, PathView path) {
  return !services.instance.reads_whole(path) && !services.instance.is_control(path);
}

// The version from which `length` bytes at `offset` will be streamed. A stat could describe a cached one that is gone.
Result<FileMeta> version_to_stream(Services& services, const Context& ctx, PathView path, uint64_t offset,
                                   uint64_t length) {
  if (!has_costly_reads(services, path)) {
    RAGFS_ASSIGN_OR_RETURN(const FileInfo info, services.fs().stat(ctx, path));
    return FileMeta{.size = info.size};
  }
  const ReadRange first_byte{.offset = offset, .size = 1, .following_bytes = length - 1};
  RAGFS_ASSIGN_OR_RETURN(FileContent start, services.fs().read_range(ctx, path, first_byte));
  return std::move(start.meta);
}

HttpResponse read_handle(Services& services, Call& call) {
  const auto size = integer_parameter(call, "size", -1, INT64_MAX);
  if (!size) return error_reply(size.error());
  const auto offset = integer_parameter(call, "offset", 0, INT64_MAX);
  if (!offset) return error_reply(offset.error());
  auto use = use_handle(services, call);
  if (!use) return error_reply(use.error());
  if (!use->info.may_read()) return error_reply(not_opened_for("reading").error());
  auto length = static_cast<uint64_t>(size->value_or(kDefaultReadBytes));  // -1 becomes the maximum
  const uint64_t from = *offset ? static_cast<uint64_t>(**offset) : use->info.position;
  HttpResponse response = bytes_reply();
  Result<FileMeta> meta;
  if (length > kMaxReadBytes && can_stream(services, use->info.path)) {
    meta = version_to_stream(services, call.context, use->info.path, from, length);
    if (!meta) return error_reply(meta.error());
    // A streamed response announces its length, so limit it to the rest of the file. If the rest is small, the length
    // becomes kMaxReadBytes, and the plain read below returns as many bytes as the file has.
    length = std::clamp(meta->size - std::min(from, meta->size), kMaxReadBytes, length);
  }
  if (length > kMaxReadBytes && can_stream(services, use->info.path)) {
    auto source = std::make_unique<FileSource>(services, call.context, use->info.path, from, length);
    if (!meta->version.empty()) source->pin({.info = {}, .etag = {}, .content = {}, .meta = *std::move(meta)});
    response.source = std::move(source);
    response.source_size = length;
  } else if (length > 0) {
    auto data = read_reserved(services, call.context, use->info.path, from, length == UINT64_MAX ? 0 : length);
    if (!data) return error_reply(data.error());
    response.body = std::move(*data);
  }
  const uint64_t bytes = response.source_size.value_or(response.body.size());
  if (!*offset && call.request.method != "HEAD") use->info.position = from + bytes;
  response.headers.emplace_back("X-Bytes-Read", std::to_string(bytes));
  return response;
}

// A handle that has begun with an empty file may overwrite its own data, as a program does with the header of a file.
Result<void> check_handle_index(Services& services, const Context& ctx, const HandleInfo& handle, uint64_t first_byte) {
  if ((handle.flags & (kOpenExclusive | kOpenTruncate)) != 0) return {};
  return services.index_guard().check_replacement(ctx, handle.path, first_byte);
}

HttpResponse write_handle(Services& services, Call& call) {
  const auto offset = integer_parameter(call, "offset", 0, INT64_MAX);
  if (!offset) return error_reply(offset.error());
  auto use = use_handle(services, call);
  if (!use) return error_reply(use.error());
  if (!use->info.may_write()) return error_reply(not_opened_for("writing").error());
  const bool append = (use->info.flags & kOpenAppend) != 0;
  const uint64_t write_offset = *offset ? static_cast<uint64_t>(**offset) : use->info.position;
  if (append && *offset) {
    return error_reply({ErrorCode::invalid_argument, "offset is not allowed on a handle in append mode"});
  }
  if (!append) {
    auto allowed = check_write_offset(services, call.context, use->info.path, write_offset);
    if (allowed) allowed = check_handle_index(services, call.context, use->info, write_offset);
    if (!allowed) return error_reply(allowed.error());
  }
  const auto memory = reserve_for_change(services, call.context, use->info.path,
                                         append ? std::nullopt : std::optional(write_offset), call.request.body.size());
  if (!memory) return error_reply(memory.error());
  const auto written = services.fs().write(call.context, use->info.path, call.request.body, append ? 0 : write_offset,
                                           append ? WriteFlag::append : WriteFlag::none);
  if (!written) return error_reply(written.error());
  const uint64_t end = append ? written->meta.size : write_offset + written->bytes;
  if (!*offset) use->info.position = end;
  return json_reply({{"bytes_written", written->bytes}, {"position", use->info.position}});
}

HttpResponse seek_handle(Services& services, Call& call) {
  const auto offset = integer_parameter(call, "offset", INT64_MIN, INT64_MAX);
  if (!offset) return error_reply(offset.error());
  const auto whence = integer_parameter(call, "whence", 0, 2);
  if (!whence) return error_reply(whence.error());
  auto use = use_handle(services, call);
  if (!use) return error_reply(use.error());
  uint64_t base = 0;
  if (whence->value_or(0) == 1) base = use->info.position;  // SEEK_CUR
  if (whence->value_or(0) == 2) {                           // SEEK_END
    const auto info = services.fs().stat(call.context, use->info.path);
    if (!info) return error_reply(info.error());
    base = info->size;
  }
  int64_t position = 0;
  if (__builtin_add_overflow(static_cast<int64_t>(base), offset->value_or(0), &position) || position < 0) {
    return error_reply({ErrorCode::invalid_argument, "the new position is negative or too large"});
  }
  use->info.position = static_cast<uint64_t>(position);
  return json_reply({{"position", position}});
}

HttpResponse stat_handle(Services& services, Call& call) {
  const auto use = use_handle(services, call);
  if (!use) return error_reply(use.error());
  const auto info = services.fs().stat(call.context, use->info.path);
  return info ? json_reply(file_json(*info)) : error_reply(info.error());
}

HttpResponse sync_handle(Services& services, Call& call) {
  const auto use = use_handle(services, call);
  if (!use) return error_reply(use.error());
  const auto done = services.fs().sync(call.context, use->info.path);
  return done ? message_reply("synced") : error_reply(done.error());
}

HttpResponse stream_handle(Services& services, Call& call) {
  const auto use = use_handle(services, call);
  if (!use) return error_reply(use.error());
  if (!use->info.may_read()) return error_reply(not_opened_for("reading").error());
  HttpResponse response = bytes_reply();
  if (!can_stream(services, use->info.path)) {
    call.context.queues.may_dequeue = false;
    auto data = read_reserved(services, call.context, use->info.path, use->info.position, 0);
    if (!data) return error_reply(data.error());
    response.body = *std::move(data);
    return response;
  }
  response.source =
      std::make_unique<FileSource>(services, call.context, use->info.path, use->info.position, std::nullopt);
  return response;
}

HttpResponse truncate_handle(Services& services, Call& call) {
  // Backends allocate or write the zero padding, so the new size has the same limit as a request body.
  const auto max = static_cast<int64_t>(services.config.max_request_body_bytes);
  const auto size = integer_parameter(call, "size", 0, max);
  if (!size) return error_reply(size.error());
  if (!*size) return error_reply({ErrorCode::invalid_argument, "size is missing"});
  const auto use = use_handle(services, call);
  if (!use) return error_reply(use.error());
  if (!use->info.may_write()) return error_reply(not_opened_for("writing").error());
  const auto allowed = check_handle_index(services, call.context, use->info, static_cast<uint64_t>(**size));
  if (!allowed) return error_reply(allowed.error());
  const auto memory = reserve_for_change(services, call.context, use->info.path, static_cast<uint64_t>(**size), 0);
  if (!memory) return error_reply(memory.error());
  const auto done = services.fs().truncate(call.context, use->info.path, static_cast<uint64_t>(**size));
  return done ? message_reply("truncated") : error_reply(done.error());
}

HttpResponse renew_handle(Services& services, Call& call) {
  const auto id = parse_handle_id(call);
  if (!id) return error_reply(id.error());
  const auto lease = integer_parameter(call, "lease", 1, kMaxLeaseSeconds);
  if (!lease) return error_reply(lease.error());
  const auto info = services.handles.renew(call.caller.id, *id, lease->value_or(kDefaultLeaseSeconds));
  return info ? json_reply(handle_json(*info)) : error_reply(info.error());
}

HttpResponse get_handle(Services& services, Call& call) {
  const auto id = parse_handle_id(call);
  if (!id) return error_reply(id.error());
  const auto info = services.handles.info(call.caller.id, *id);
  return info ? json_reply(handle_json(*info)) : error_reply(info.error());
}

HttpResponse close_handle(Services& services, Call& call) {
  const auto id = parse_handle_id(call);
  if (!id) return error_reply(id.error());
  const auto done = services.handles.close(call.caller.id, *id);
  return done ? message_reply("handle closed") : error_reply(done.error());
}

HttpResponse list_handles(Services& services, Call& call) {
  Json handles = Json::array();
  for (const HandleInfo& info : services.handles.list(call.caller.id)) handles.push_back(handle_json(info));
  const size_t count = handles.size();
  return json_reply({{"handles", std::move(handles)}, {"count", count}, {"max", call.caller.max_handles}});
}

}  // namespace

void add_handle_routes(Router& router) {
  router.add({"GET", "/api/v1/handles", Access::read, list_handles});
  // The handler checks the write scope if the flags need it.
  router.add({"POST", "/api/v1/handles/open", Access::read, open_handle});
  router.add({"GET", "/api/v1/handles/{id}", Access::read, get_handle});
  router.add({"DELETE", "/api/v1/handles/{id}", Access::read, close_handle});
  router.add({"GET", "/api/v1/handles/{id}/read", Access::read, read_handle});
  router.add({"PUT", "/api/v1/handles/{id}/write", Access::write, write_handle});
  router.add({"POST", "/api/v1/handles/{id}/seek", Access::read, seek_handle});
  router.add({"POST", "/api/v1/handles/{id}/sync", Access::read, sync_handle});
  router.add({"GET", "/api/v1/handles/{id}/stat", Access::read, stat_handle});
  router.add({"GET", "/api/v1/handles/{id}/stream", Access::read, stream_handle});
  router.add({"POST", "/api/v1/handles/{id}/truncate", Access::write, truncate_handle});
  router.add({"POST", "/api/v1/handles/{id}/renew", Access::read, renew_handle});
}

}  // namespace ragfs::server
