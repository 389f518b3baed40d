// Routes for files and directories: read, write, create, remove, list, stat, rename, chmod, truncate and touch.
// Mutations other than mkdir and chmod lock paths in `services.handles`, the table of open file handles, so that a
// rename or removal cannot race with a call on a handle. lock_file() is shared, lock_trees() is exclusive, and
// invalidate_below() makes handles stale. The table needs one name per file: real_path() resolves all symlinks,
// real_entry_path() all but the last component.
#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "ragfs/base/check.h"
#include "ragfs/base/encoding.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/file_reader.h"
#include "ragfs/fs/names.h"
#include "ragfs/server/dispatch/request_rules.h"
#include "ragfs/server/files/file_source.h"
#include "ragfs/server/files/file_writes.h"
#include "ragfs/server/limits/request_memory.h"
#include "ragfs/server/routes/api.h"
#include "ragfs/server/routes/arguments.h"
#include "ragfs/server/routes/cached_tree.h"
#include "ragfs/server/routes/list_reply.h"

namespace ragfs::server {
namespace {

constexpr int64_t kMaxOffset = INT64_MAX;

// The requested bytes of a file, from the query (offset, size) or from a Range header.
struct Span {
  uint64_t offset = 0;
  std::optional<uint64_t> size;  // absent = to the end
  bool is_whole() const { return offset == 0 && !size; }
};

// Parses "bytes=A-B", "bytes=A-" or "bytes=-N". Returns nothing if the range is malformed or outside the file. Multiple
// ranges are rejected, because they allow amplification attacks.
std::optional<Span> parse_range(std::string_view text, uint64_t file_size) {
  constexpr std::string_view kUnit = "bytes=";
  const size_t dash = text.find('-');
  if (!text.starts_with(kUnit) || dash == std::string_view::npos) return std::nullopt;
  const std::string_view first_text = text.substr(kUnit.size(), dash - kUnit.size());
  const std::string_view last_text = text.substr(dash + 1);
  uint64_t first = 0;
  uint64_t last = file_size == 0 ? 0 : file_size - 1;
  if (first_text.empty()) {
    uint64_t suffix = 0;
    if (!parse_integer(last_text, suffix) || suffix == 0) return std::nullopt;
    first = file_size - std::min(suffix, file_size);
  } else {
    if (!parse_integer(first_text, first)) return std::nullopt;
    uint64_t requested_last = last;
    if (!last_text.empty() && (!parse_integer(last_text, requested_last) || requested_last < first)) {
      return std::nullopt;
    }
    last = std::min(last, requested_last);
  }
  if (first >= file_size) return std::nullopt;
  return Span{first, last - first + 1};
}

HttpResponse range_not_satisfiable(uint64_t file_size) {
  HttpResponse response = error_reply(416, "invalid_operation", "Range must be a single byte range within the file");
  response.headers.emplace_back("Content-Range", fmt::format("bytes */{}", file_size));
  return response;
}

struct ReadRequest {
  Path path;
  Span span;
  bool stream = false;
  const std::string* range = nullptr;
  const std::string* if_range = nullptr;
  Preconditions conditions;
};

Result<ReadRequest> parse_read(const Call& call) {
  ReadRequest request;
  RAGFS_ASSIGN_OR_RETURN(auto path, path_parameter(call));
  request.path = std::move(path);
  RAGFS_ASSIGN_OR_RETURN(const auto offset, integer_parameter(call, "offset", 0, kMaxOffset));
  RAGFS_ASSIGN_OR_RETURN(const auto size, integer_parameter(call, "size", -1, kMaxOffset));
  RAGFS_ASSIGN_OR_RETURN(const auto stream, flag_parameter(call, "stream"));
  request.stream = stream;
  request.span.offset = static_cast<uint64_t>(offset.value_or(0));
  if (size.value_or(-1) >= 0) request.span.size = static_cast<uint64_t>(*size);
  request.range = call.request.header("range");
  request.if_range = call.request.header("if-range");
  if (request.range != nullptr && (offset || size)) {
    return fail(ErrorCode::invalid_argument, "a Range header cannot be combined with offset or size");
  }
  RAGFS_ASSIGN_OR_RETURN(auto conditions, Preconditions::parse(call.request));
  request.conditions = std::move(conditions);
  return request;
}

// Evaluates the conditions and the range. If the status is 200 or 206, the caller adds the bytes of `request.span`,
// whose size is set.
HttpResponse begin_read(ReadRequest& request, const std::string& etag, uint64_t file_size) {
  const Preconditions::Outcome outcome = request.conditions.evaluate(&etag);
  if (outcome == Preconditions::Outcome::if_match_failed) return precondition_failed(request.path);
  HttpResponse response = bytes_reply();
  response.headers.emplace_back("ETag", etag);
  Span& span = request.span;
  if (outcome == Preconditions::Outcome::if_none_match_failed) {
    response.status = 304;
  } else if (request.range != nullptr && (request.if_range == nullptr || *request.if_range == etag)) {
    const auto parsed = parse_range(*request.range, file_size);
    if (!parsed) return range_not_satisfiable(file_size);
    span = *parsed;
    response.status = 206;
    response.headers.emplace_back("Content-Range",
                                  fmt::format("bytes {}-{}/{}", span.offset, span.offset + *span.size - 1, file_size));
  }
  span.size = std::min(span.size.value_or(UINT64_MAX), file_size - std::min(file_size, span.offset));
  return response;
}

bool has_content(const HttpResponse& response) { return response.status == 200 || response.status == 206; }

// Reading a control file can dequeue a message, so it is read exactly once, and only if all of it is sent.
HttpResponse read_control_file(Services& services, Call& call, const ReadRequest& request) {
  if (request.range != nullptr || request.span.offset > 0 || request.span.size || !request.conditions.empty()) {
    return error_reply(
        {ErrorCode::invalid_argument, request.path.text() + ": control files support no conditions or ranges"});
  }
  HttpResponse response = bytes_reply();
  const auto info = services.fs().stat(call.context, request.path);
  if (!info) return error_reply(info.error());
  if (info->is_dir()) return error_reply({ErrorCode::is_a_directory, request.path.text()});
  if (call.request.method == "HEAD") {  // the source is never read; it marks the length as unknown
    response.source = std::make_unique<FileSource>(services, call.context, request.path, 0, std::nullopt);
    return response;
  }
  auto data = read_reserved(services, call.context, request.path, 0, 0);
  if (!data) return error_reply(data.error());
  response.body = *std::move(data);
  return response;
}

// Adds a part of a large file to `response`. Such reads must work while the file grows, as a log does.
// If the file has changed since `file` was tagged, the bytes may belong to either version and are sent without an ETag.
// The read fails instead if the request has a condition on the ETag, or if the part is large or shorter than expected.
HttpResponse read_part(Services& services, const Call& call, const ReadRequest& request, const TaggedFile& file,
                       HttpResponse response) {
  if (request.span.size == 0) return response;
  const auto memory = reserve_for_read(services, call.context, request.path);
  if (!memory) return error_reply(memory.error());
  FileReader reader(services.fs(), request.path, request.span.offset);
  reader.expect(file.meta);
  Result<Bytes> data = reader.next(call.context, *request.span.size);
  if (!data) {
    if (data.error().code != ErrorCode::io) return error_reply(data.error());
    data = services.fs().read(call.context, request.path, request.span.offset, *request.span.size);
    if (!data) return error_reply(data.error());
    if (!request.conditions.empty() || request.if_range != nullptr || data->size() != *request.span.size ||
        data->size() > kMaxHashedBytes) {
      return error_reply({ErrorCode::would_block, request.path.text() + ": changed while it was read; try again"});
    }
    std::erase_if(response.headers, [](const auto& header) { return header.first == "ETag"; });
  }
  response.body = *std::move(data);
  return response;
}

// The bytes of a large file that were read together with its tag.
struct FirstChunk {
  uint64_t offset = 0;
  FileContent content;
  LargeChunkPermit permit;

  // False if nothing was read, or if expected_span() has guessed wrong. `span` must have a size.
  bool is_start_of(const Span& span) const {
    return !content.data.empty() && offset == span.offset && content.size_bytes() <= *span.size;
  }
};

// The bytes that the response will probably have, before the size and the tag of the file are known. At least one.
Span expected_span(const ReadRequest& request) {
  constexpr Span kFirstByte{0, 1};
  if (request.span.size == 0 || (request.range == nullptr && !request.conditions.empty())) return kFirstByte;
  if (request.range == nullptr) return request.span;
  return request.range->starts_with("bytes=-") ? kFirstByte
                                               : parse_range(*request.range, kMaxOffset).value_or(kFirstByte);
}

TaggedFile tag_whole(FileContent file) {
  std::string etag = file.meta.size <= kMaxHashedBytes ? content_etag(file.data.view()) : version_etag(file.meta);
  return {{.size = file.meta.size}, std::move(etag), std::move(file.data)};
}

// Reads the start of `span` into `first`, from a version whose other bytes of `span` can be read too.
Result<TaggedFile> read_first_chunk(Services& services, const Context& ctx, PathView path, const Span& span,
                                    FirstChunk& first) {
  FileSystem& fs = services.fs();
  first = {};
  const uint64_t wanted = span.size.value_or(UINT64_MAX);
  if (wanted > kMaxHashedBytes) first.permit = try_acquire_large_chunk(services);
  const uint64_t size = std::min(wanted, first.permit ? FileSource::kLargeChunkBytes : kMaxHashedBytes);
  const ReadRange range{
      .offset = span.offset, .size = size, .may_split = first.permit != nullptr, .following_bytes = wanted - size};
  Result<FileContent> chunk = fs.read_range(ctx, path, range);
  RAGFS_RETURN_IF_ERROR(chunk);
  if (chunk->meta.size <= kMaxHashedBytes && chunk->data.size() != chunk->meta.size) {
    // The tag needs the whole content, with which the range has filled the cache.
    chunk = fs.read_range(ctx, path, {.size = kMaxHashedBytes});
    if (!chunk || chunk->data.size() != chunk->meta.size) return read_tagged(fs, ctx, path);
  }
  const FileMeta meta = chunk->meta;
  if (meta.size <= kMaxHashedBytes) return tag_whole(*std::move(chunk));
  first.offset = span.offset;
  first.content = *std::move(chunk);
  return TaggedFile{{.size = meta.size}, version_etag(meta), std::nullopt, meta};
}

// If the tag or the size selects other bytes than expected, they are read before the status is sent. That read may find
// a newer version than the cached one, which selects other bytes again.
Result<TaggedFile> read_selected(Services& services, const Call& call, const ReadRequest& request, FirstChunk& first) {
  constexpr int kMaxReads = 3;
  const bool has_body = call.request.method == "GET";
  Span span = has_body ? expected_span(request) : Span{0, 1};
  for (int reads = 1;; ++reads) {
    Result<TaggedFile> file = read_first_chunk(services, call.context, request.path, span, first);
    if (!file || file->content || !has_body || reads == kMaxReads) return file;
    ReadRequest selected = request;
    if (!has_content(begin_read(selected, file->etag, file->info.size)) || selected.span.size == 0) return file;
    if (selected.span.offset == span.offset && *selected.span.size <= span.size.value_or(UINT64_MAX)) return file;
    span = selected.span;
  }
}

// Like read_tagged(), but a download takes the size and the version from its read, which may be a hit.
Result<TaggedFile> read_for_request(Services& services, const Call& call, const ReadRequest& request,
                                    FirstChunk& first) {
  FileSystem& fs = services.fs();
  const Path& path = request.path;
  const bool is_costly = has_costly_reads(services, path);
  const bool is_encrypted = services.instance.reads_whole(path);
  if (is_costly && !is_encrypted) return read_selected(services, call, request, first);

  const bool wants_all = call.request.method == "GET" && expected_span(request).is_whole() && !request.stream;
  if (wants_all && is_costly) {
    RAGFS_ASSIGN_OR_RETURN(const auto memory, reserve_for_read(services, call.context, path));
    RAGFS_ASSIGN_OR_RETURN(FileContent file, fs.read_file(call.context, path));
    return tag_whole(std::move(file));
  }
  if (wants_all && !is_encrypted) {
    // A large or growing local file needs the precautions of read_tagged().
    Result<FileContent> start = fs.read_range(call.context, path, {.size = kMaxHashedBytes});
    if (start && start->data.size() == start->meta.size) return tag_whole(*std::move(start));
    if (!start && start.error().code != ErrorCode::io) return std::unexpected(std::move(start.error()));
  }
  return read_tagged(fs, call.context, path);
}

// A file of up to kMaxHashedBytes is read whole and its ETag is a content hash. A larger one is tagged by its version.
HttpResponse read_file(Services& services, Call& call) {
  auto request = parse_read(call);
  if (!request) return error_reply(request.error());
  if (services.instance.is_control(request->path)) return read_control_file(services, call, *request);
  FirstChunk first;
  auto file = read_for_request(services, call, *request, first);
  if (!file) return error_reply(file.error());
  if (file->info.is_dir()) return error_reply({ErrorCode::is_a_directory, request->path.text()});
  HttpResponse response = begin_read(*request, file->etag, file->info.size);
  if (!has_content(response)) return response;

  // Most responses need no further read.
  const Span& span = request->span;
  RAGFS_DCHECK(span.size && *span.size <= file->info.size);
  if (file->content && !request->stream) {
    response.body = std::move(*file->content).slice(span.offset, *span.size);
    return response;
  }
  const bool is_buffered = !request->stream && *span.size <= kMaxHashedBytes;
  const bool has_first = first.is_start_of(span);
  if (is_buffered && has_first && first.content.data.size() == *span.size) {
    response.body = std::move(first.content.data);
    return response;
  }

  // A stream would keep a decrypted file in memory without counting it. A body counts towards max_buffered_bytes.
  const bool is_decrypted =
      !file->content && call.request.method != "HEAD" && services.instance.reads_whole(request->path);
  if (is_buffered || is_decrypted) return read_part(services, call, *request, *file, std::move(response));

  auto source = std::make_unique<FileSource>(services, call.context, request->path, span.offset, span.size);
  source->pin(*std::move(file));  // the stream fails unless the file still has this ETag
  if (has_first && first.permit) source->start_with(std::move(first.content), std::move(first.permit));
  response.source = std::move(source);
  if (!request->stream) response.source_size = span.size;
  return response;
}

// The reply to `failing_call` if a listing in memory proves that `path` does not exist. Never blocks.
std::optional<HttpResponse> cached_absence(Services& services, const Call& call, PathView path, ReadCall failing_call) {
  if (!services.fs().try_not_found(call.context, path, failing_call)) return std::nullopt;
  const Result<Mount> mount = services.instance.table().mount_of(path);
  if (!mount) return std::nullopt;
  return error_reply(fail_at(ErrorCode::not_found, path.relative_to(mount->path)).error());  // as the mount reports it
}

// The fast path of read_file(): serves a memory hit directly from the cache's buffer.
std::optional<HttpResponse> read_cached_file(Services& services, Call& call) {
  auto request = parse_read(call);
  if (!request || request->stream) return std::nullopt;
  std::optional<Bytes> content = services.fs().try_read(call.context, request->path);
  if (!content) return cached_absence(services, call, request->path, ReadCall::read);
  if (content->size() > kMaxHashedBytes) return std::nullopt;
  HttpResponse response = begin_read(*request, content_etag(content->view()), content->size());
  if (has_content(response)) response.body = std::move(*content).slice(request->span.offset, *request->span.size);
  return response;
}

// POST /write is an alias of PUT /files that also accepts the JSON body {"data": "..."}.
HttpResponse write_alias(Services& services, Call& call) {
  if (!has_json_type(call.request)) return write_file(services, call);
  const auto body = BodyFields::parse(call);
  if (!body) return error_reply(body.error());
  auto data = body->text("data");
  if (!data) return error_reply(data.error());
  call.request.body = std::move(*data);
  return write_file(services, call);
}

HttpResponse create_file(Services& services, Call& call) {
  const auto path = path_parameter(call);
  if (!path) return error_reply(path.error());
  const auto lock = services.handles.lock_file(real_path(services, call.context, *path), call.context.deadline);
  if (!lock) return error_reply(lock.error());
  if (const auto done = services.fs().create(call.context, *path); !done) return error_reply(done.error());
  return message_reply("file created", 201);
}

HttpResponse make_directory(Services& services, Call& call) {
  const auto path = path_parameter(call);
  if (!path) return error_reply(path.error());
  const auto mode = mode_parameter(call, kDefaultDirMode);
  if (!mode) return error_reply(mode.error());
  if (const auto done = services.fs().mkdir(call.context, *path, *mode); !done) return error_reply(done.error());
  return message_reply("directory created", 201);
}

HttpResponse remove(Services& services, Call& call) {
  const auto path = path_parameter(call);
  if (!path) return error_reply(path.error());
  const auto recursive = flag_parameter(call, "recursive");
  if (!recursive) return error_reply(recursive.error());
  const auto force = flag_parameter(call, "force");
  if (!force) return error_reply(force.error());
  if (*recursive && !*force && (*path == call.caller.root || services.instance.is_mount_root(*path))) {
    return error_reply({ErrorCode::invalid_operation,
                        path->text() + " is the root of the tree, a mount or this token; add force=true to remove it"});
  }
  if (path->view().is_root() && !*recursive) {
    return error_reply({ErrorCode::invalid_operation, "the root cannot be removed"});
  }
  const auto conditions = Preconditions::parse(call.request);
  if (!conditions) return error_reply(conditions.error());
  const Path real = real_entry_path(services, call.context, *path);
  const auto lock = services.handles.lock_trees(real, real, call.context.deadline);
  if (!lock) return error_reply(lock.error());
  const auto done = remove_if(services, call, *path, *conditions, *recursive);
  if (done == Conditional::refused) return precondition_failed(*path);
  // A failed recursive removal may have deleted part of the tree.
  if (done || *recursive) services.handles.invalidate_below(real);
  if (!done) return error_reply(done.error());
  return message_reply("deleted");
}

// A continuation token names the last entry of a page, so changes to the directory do not shift the later pages.
std::string listing_token(const FileInfo& last) { return to_hex((last.is_dir() ? "d" : "f") + last.name); }

// Returns the part of a sorted listing that follows `token`. A null or empty token selects all of it.
Result<std::span<const FileInfo>> entries_after(std::span<const FileInfo> entries, const std::string* token) {
  if (token == nullptr || token->empty()) return entries;
  const std::string last = from_hex(*token).value_or("");
  if (!last.starts_with('d') && !last.starts_with('f')) {
    return fail(ErrorCode::invalid_argument, "continuation_token must be the next_token of the previous page");
  }
  const auto first = std::ranges::partition_point(entries, [&](const FileInfo& info) {
    if (info.is_dir() != last.starts_with('d')) return info.is_dir();
    return compare_listing_names(info.name, std::string_view(last).substr(1)) <= 0;
  });
  return std::span(first, entries.end());
}

// `entries` is the whole listing, of which the request may select a page.
HttpResponse listing_reply(Services& services, const Call& call, std::span<const FileInfo> entries,
                           std::optional<int64_t> page_size) {
  const auto remaining = entries_after(entries, call.target.parameter("continuation_token"));
  if (!remaining) return error_reply(remaining.error());
  const auto page = remaining->first(std::min(remaining->size(), static_cast<size_t>(page_size.value_or(INT64_MAX))));
  ListReply reply(services, call, "files");
  for (const FileInfo& info : page) {
    if (!reply.add(file_json(info))) break;
  }
  Json rest = Json::object();
  if (page_size) rest["next_token"] = page.size() < remaining->size() ? Json(listing_token(page.back())) : Json();
  return std::move(reply).finish(rest);
}

HttpResponse list_directory(Services& services, Call& call) {
  const auto path = path_parameter(call);
  if (!path) return error_reply(path.error());
  const auto page_size = integer_parameter(call, "page_size", 1, INT64_MAX);
  if (!page_size) return error_reply(page_size.error());
  const auto entries = services.fs().read_dir(call.context, *path);
  if (!entries) return error_reply(entries.error());
  return listing_reply(services, call, *entries, *page_size);
}

// The fast path of list_directory().
std::optional<HttpResponse> list_cached_directory(Services& services, Call& call) {
  const auto path = path_parameter(call);
  const auto page_size = integer_parameter(call, "page_size", 1, INT64_MAX);
  if (!path || !page_size) return std::nullopt;
  const auto entries = services.fs().try_read_dir(call.context, *path, {.max_entries = kMaxFastPathEntries});
  if (!entries) return cached_absence(services, call, *path, ReadCall::read_dir);
  return listing_reply(services, call, *entries, *page_size);
}

// The fast path of stat().
std::optional<HttpResponse> stat_cached(Services& services, Call& call) {
  const auto path = path_parameter(call);
  if (!path) return std::nullopt;
  const std::optional<FileInfo> info = services.fs().try_stat(call.context, *path);
  if (!info) return cached_absence(services, call, *path, ReadCall::stat);
  return json_reply(file_json(*info));
}

HttpResponse stat(Services& services, Call& call) {
  const auto path = path_parameter(call);
  if (!path) return error_reply(path.error());
  const auto info = services.fs().stat(call.context, *path);
  if (!info) return error_reply(info.error());
  return json_reply(file_json(*info));
}

HttpResponse rename(Services& services, Call& call) {
  const auto from = path_parameter(call);
  if (!from) return error_reply(from.error());
  const auto body = BodyFields::parse(call);
  if (!body) return error_reply(body.error());
  const auto text = body->text("newPath");
  if (!text) return error_reply(text.error());
  const auto to = checked_path(call.caller, *text);
  if (!to) return error_reply(to.error());
  const Result<void> allowed = services.index_guard().check_move(call.context, *from, *to);
  if (!allowed) return error_reply(allowed.error());
  const Path real_from = real_entry_path(services, call.context, *from);
  const Path real_to = real_entry_path(services, call.context, *to);
  const auto lock = services.handles.lock_trees(real_from, real_to, call.context.deadline);
  if (!lock) return error_reply(lock.error());
  const auto done = services.fs().rename(call.context, *from, *to);
  if (!done) return error_reply(done.error());
  if (real_from != real_to) {
    services.handles.invalidate_below(real_from);
    services.handles.invalidate_below(real_to);
  }
  return message_reply("renamed");
}

HttpResponse chmod(Services& services, Call& call) {
  const auto path = path_parameter(call);
  if (!path) return error_reply(path.error());
  const auto body = BodyFields::parse(call);
  if (!body) return error_reply(body.error());
  const auto mode = body->integer("mode", 0, 07777);
  if (!mode) return error_reply(mode.error());
  if (!*mode) return error_reply({ErrorCode::invalid_argument, "mode is missing"});
  if (**mode > 0777 && **mode <= 777) {  // 644 is almost certainly meant as 0644, not as 01204
    return error_reply({ErrorCode::invalid_argument, "mode is a decimal number here: send 420 for 0644"});
  }
  const auto done = services.fs().chmod(call.context, *path, static_cast<uint32_t>(**mode));
  return done ? message_reply("permissions changed") : error_reply(done.error());
}

HttpResponse truncate(Services& services, Call& call) {
  const auto path = path_parameter(call);
  if (!path) return error_reply(path.error());
  // Backends allocate or write the zero padding, so the new size has the same limit as a request body.
  const auto max = static_cast<int64_t>(services.config.max_request_body_bytes);
  const auto size = integer_parameter(call, "size", 0, max);
  if (!size) return error_reply(size.error());
  if (!*size) return error_reply({ErrorCode::invalid_argument, "size is missing"});
  const auto lock = services.handles.lock_file(real_path(services, call.context, *path), call.context.deadline);
  if (!lock) return error_reply(lock.error());
  const auto allowed = services.index_guard().check_replacement(call.context, *path, static_cast<uint64_t>(**size));
  if (!allowed) return error_reply(allowed.error());
  const auto memory = reserve_for_change(services, call.context, *path, static_cast<uint64_t>(**size), 0);
  if (!memory) return error_reply(memory.error());
  const auto done = services.fs().truncate(call.context, *path, static_cast<uint64_t>(**size));
  return done ? message_reply("truncated") : error_reply(done.error());
}

HttpResponse touch(Services& services, Call& call) {
  const auto path = path_parameter(call);
  if (!path) return error_reply(path.error());
  const auto lock = services.handles.lock_file(real_path(services, call.context, *path), call.context.deadline);
  if (!lock) return error_reply(lock.error());
  const auto done = services.fs().touch(call.context, *path);
  return done ? message_reply("touched") : error_reply(done.error());
}

HttpResponse symlinks_not_supported(Services&, Call& call) {
  const auto path = path_parameter(call);
  if (!path) return error_reply(path.error());
  return error_reply({ErrorCode::not_supported, "symbolic links are followed but cannot be created or read"});
}

}  // namespace

void add_file_routes(Router& router) {
  router.add({"GET", "/api/v1/files", Access::read, read_file, RunOn::worker, read_cached_file});
  router.add({"PUT", "/api/v1/files", Access::write, write_file, RunOn::worker, nullptr, streams_upload});
  router.add({"POST", "/api/v1/files", Access::write, create_file});
  router.add({"DELETE", "/api/v1/files", Access::write, remove});
  router.add({"GET", "/api/v1/directories", Access::read, list_directory, RunOn::worker, list_cached_directory});
  router.add({"POST", "/api/v1/directories", Access::write, make_directory});
  router.add({"DELETE", "/api/v1/directories", Access::write, remove});
  router.add({"GET", "/api/v1/stat", Access::read, stat, RunOn::worker, stat_cached});
  router.add({"POST", "/api/v1/rename", Access::write, rename});
  router.add({"POST", "/api/v1/chmod", Access::write, chmod});
  router.add({"POST", "/api/v1/truncate", Access::write, truncate});
  router.add({"POST", "/api/v1/touch", Access::write, touch});
  router.add({"POST", "/api/v1/symlink", Access::write, symlinks_not_supported});
  router.add({"GET", "/api/v1/readlink", Access::read, symlinks_not_supported});
  router.add({"POST", "/api/v1/mkdir", Access::write, make_directory});
  router.add({"POST", "/api/v1/write", Access::write, write_alias, RunOn::worker, nullptr, streams_upload});
  router.add({"GET", "/api/v1/list", Access::read, list_directory, RunOn::worker, list_cached_directory});
}

}  // namespace ragfs::server
