// Routes that scan a tree or a file: grep, glob, tree and digest.
#include <fmt/format.h>
#include <openssl/evp.h>

#include <algorithm>
#include <memory>
#include <nlohmann/json.hpp>

#include "ragfs/base/encoding.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/search/line_search.h"
#include "ragfs/server/files/file_source.h"
#include "ragfs/server/files/grep_source.h"
#include "ragfs/server/limits/request_memory.h"
#include "ragfs/server/routes/api.h"
#include "ragfs/server/routes/arguments.h"
#include "ragfs/server/routes/cached_tree.h"
#include "ragfs/server/routes/list_reply.h"

namespace ragfs::server {
namespace {

constexpr uint64_t kMaxContextLines = 1000;
constexpr size_t kMaxGrepResponseBytes = 64 << 20;  // for a grep response that is not streamed
constexpr int64_t kDefaultNodes = 100'000;          // entries in one tree or glob response
constexpr int64_t kMaxCount = INT64_MAX;

struct GrepRequest {
  Path path;
  GrepOptions options;
  bool stream = false;
};

Result<GrepRequest> parse_grep(const Call& call) {
  RAGFS_ASSIGN_OR_RETURN(const auto body, BodyFields::parse(call));
  GrepRequest request;
  RAGFS_ASSIGN_OR_RETURN(auto path, body.path(call));
  request.path = std::move(path);
  const auto assign = [](const auto& from, auto& into) {
    if (from) into = *from;
    return from ? Result<void>() : std::unexpected(from.error());
  };
  const auto count = [&](const char* name, std::optional<uint64_t>& into, int64_t max = kMaxCount) -> Result<void> {
    RAGFS_ASSIGN_OR_RETURN(const auto value, body.integer(name, 0, max));
    if (value) into = static_cast<uint64_t>(*value);
    return {};
  };
  GrepFilter& filter = request.options.filter.emplace();
  std::optional<uint64_t> before;
  std::optional<uint64_t> after;
  for (const Result<void>& checked :
       {assign(body.text("pattern"), request.options.pattern),
        assign(body.flag("recursive"), request.options.recursive),
        assign(body.flag("case_insensitive"), request.options.case_insensitive),
        assign(body.flag("hidden"), filter.hidden), assign(body.flag("no_ignore"), filter.no_ignore),
        assign(body.flag("stream"), request.stream), count("node_limit", request.options.node_limit),
        count("limit", request.options.node_limit), count("level_limit", request.options.level_limit),
        count("before_context", before, kMaxContextLines), count("after_context", after, kMaxContextLines),
        assign(body.text_or("exclude_path", ""), request.options.exclude_path)}) {
    RAGFS_RETURN_IF_ERROR(checked);
  }
  // "limit" and "node_limit" are two names for the maximum number of matches.
  if (body.json().contains("limit") && body.json().contains("node_limit")) {
    return fail(ErrorCode::invalid_argument, "limit and node_limit cannot be combined");
  }
  if (!request.options.exclude_path.empty()) {
    RAGFS_ASSIGN_OR_RETURN(const auto excluded, Path::parse(request.options.exclude_path));
    request.options.exclude_path = excluded.text();
  }
  request.options.before_context = before.value_or(0);
  request.options.after_context = after.value_or(0);
  return request;
}

// Turns the lines of a stream into one JSON document, in place.
std::string grep_document(std::string lines, const GrepSummary& summary) {
  if (!lines.empty()) lines.pop_back();
  std::ranges::replace(lines, '\n', ',');
  const Json rest = with_skipped({{"count", summary.count}, {"truncated", summary.truncated}}, summary.skipped);
  return "{\"matches\":[" + std::move(lines) + "]," + dump(rest).substr(1) + "\n";
}

HttpResponse grep(Services& services, Call& call) {
  auto request = parse_grep(call);
  if (!request) return error_reply(request.error());
  const auto info = services.fs().stat(call.context, request->path);
  if (!info) return error_reply(info.error());
  if (info->is_dir() && !request->options.recursive) {
    return error_reply({ErrorCode::is_a_directory, request->path.text() + ": set recursive to search a directory"});
  }
  HttpResponse response;
  if (request->stream) response.content_type = "application/x-ndjson";
  // A streaming search needs its own thread, and a slot limits their number. If no slot is free, the same lines are
  // buffered and sent at the end. Slow clients that hold all slots thus cannot block other searches.
  // A search of an encrypted mount holds a whole file in memory, so it gets a thread only if no other search has one.
  const bool may_stream =
      request->stream && (services.streaming_searches == 0 || !services.instance.reads_whole(request->path));
  if (GrepSource::SearchSlot slot = may_stream ? GrepSource::try_acquire_slot(services.streaming_searches) : nullptr) {
    // Validate the pattern now: the status cannot be changed after streaming has begun. With a limit of 0 matches,
    // grep() compiles the pattern and reads no file.
    GrepOptions dry_run = request->options;
    dry_run.node_limit = 0;
    const auto valid = services.fs().grep(call.context, request->path, dry_run, [](GrepMatch&&) { return false; });
    if (!valid) return error_reply(valid.error());
    response.source = std::make_unique<GrepSource>(services.fs(), call.context, request->path, request->options,
                                                   services.config.stall_timeout_ms, std::move(slot));
    return response;
  }
  std::string lines;
  bool fits = true;
  const auto summary =
      grep_lines(services.fs(), call.context, request->path, request->options, [&](std::string_view piece) {
        fits = lines.size() + piece.size() < kMaxGrepResponseBytes;
        if (fits) lines += piece;
        return fits;
      });
  if (!fits) return error_reply({ErrorCode::too_large, "too many matches for one response; set limit or stream"});
  if (!summary) return error_reply(summary.error());
  std::string text = request->stream ? std::move(lines) + summary->line() : grep_document(std::move(lines), *summary);
  response.body = Bytes::from_string(std::move(text));
  return response;
}

HttpResponse glob(Services& services, Call& call) {
  const auto path = path_parameter(call);
  if (!path) return error_reply(path.error());
  const std::string* pattern = call.target.parameter("pattern");
  if (pattern == nullptr) return error_reply({ErrorCode::invalid_argument, "pattern is missing"});
  GlobOptions options;
  const auto hidden = flag_parameter(call, "show_hidden");
  if (!hidden) return error_reply(hidden.error());
  options.show_hidden = *hidden;
  const auto page = integer_parameter(call, "page_size", 1, kMaxCount);
  if (!page) return error_reply(page.error());
  options.page_size = static_cast<uint64_t>(page->value_or(kDefaultNodes));
  const auto levels = integer_parameter(call, "level_limit", 0, kMaxCount);
  if (!levels) return error_reply(levels.error());
  if (*levels) options.level_limit = static_cast<uint64_t>(**levels);
  if (const std::string* token = call.target.parameter("continuation_token")) options.token = *token;
  SkippedPaths skipped;
  options.on_unreadable = skipped.sink();
  ListReply reply(services, call, "entries");
  options.on_entry = [&](GlobEntry&& entry) {
    Json json = json_with_name("path", entry.path);
    add_name(json, "rel_path", entry.rel_path);
    add_name(json, "name", entry.name);
    json["is_dir"] = entry.is_dir;
    return reply.add(json);
  };
  const auto found = services.fs().glob(call.context, *path, *pattern, options);
  if (!found) return error_reply(found.error());
  Json token = found->next_token.empty() ? Json(nullptr) : Json(found->next_token);
  return std::move(reply).finish(
      with_skipped({{"next_token", std::move(token)}, {"truncated", !found->next_token.empty()}}, skipped));
}

// The node limit includes one extra entry, which detects truncation.
Result<TreeOptions> parse_tree_options(const Call& call) {
  RAGFS_ASSIGN_OR_RETURN(const bool hidden, flag_parameter(call, "show_hidden"));
  RAGFS_ASSIGN_OR_RETURN(const auto nodes, integer_parameter(call, "node_limit", 0, kMaxCount));
  RAGFS_ASSIGN_OR_RETURN(const auto levels, integer_parameter(call, "level_limit", 0, kMaxCount));
  TreeOptions options;
  options.show_hidden = hidden;
  options.node_limit = static_cast<uint64_t>(nodes.value_or(kDefaultNodes)) + 1;
  if (levels) options.level_limit = static_cast<uint64_t>(*levels);
  return options;
}

Json tree_entry_json(const TreeEntry& entry) {
  Json json = json_with_name("path", entry.path);
  add_name(json, "rel_path", entry.rel_path);
  json["info"] = file_json(entry.info);
  return json;
}

HttpResponse finish_tree(ListReply& reply, bool truncated, const SkippedPaths& skipped) {
  const Json rest = with_skipped({{"count", reply.count()}, {"truncated", truncated}}, skipped);
  return std::move(reply).finish(rest);
}

HttpResponse tree(Services& services, Call& call) {
  const auto path = path_parameter(call);
  if (!path) return error_reply(path.error());
  auto options = parse_tree_options(call);
  if (!options) return error_reply(options.error());
  SkippedPaths skipped;
  options->on_unreadable = skipped.sink();
  ListReply reply(services, call, "entries");
  bool truncated = false;
  options->on_entry = [&](TreeEntry&& entry) {
    truncated = reply.count() + 1 == options->node_limit;
    return !truncated && reply.add(tree_entry_json(entry));
  };
  const auto walked = services.fs().tree(call.context, *path, *options);
  if (!walked) return error_reply(walked.error());
  return finish_tree(reply, truncated, skipped);
}

// The fast path of tree().
std::optional<HttpResponse> tree_cached(Services& services, Call& call) {
  const auto path = path_parameter(call);
  const auto options = parse_tree_options(call);
  if (!path || !options) return std::nullopt;
  auto entries = try_small_tree(services, call.context, *path, *options);
  if (!entries) return std::nullopt;
  const bool truncated = entries->size() == options->node_limit;
  if (truncated) entries->pop_back();
  ListReply reply(services, call, "entries");
  for (const TreeEntry& entry : *entries) reply.add(tree_entry_json(entry));
  return finish_tree(reply, truncated, SkippedPaths());
}

class Digest {
 public:
  explicit Digest(bool md5) : md5_(md5), context_(EVP_MD_CTX_new(), EVP_MD_CTX_free) {
    if (md5_) {
      available_ = context_ != nullptr && EVP_DigestInit_ex(context_.get(), EVP_md5(), nullptr) == 1;
    } else {
      XXH3_128bits_reset(&xxh3_);
    }
  }
  // False if OpenSSL has no MD5, as in FIPS mode.
  bool available() const { return available_; }
  void add(std::string_view bytes) {
    if (md5_) {
      EVP_DigestUpdate(context_.get(), bytes.data(), bytes.size());
    } else {
      XXH3_128bits_update(&xxh3_, bytes.data(), bytes.size());
    }
  }
  std::string hex() {
    // AGFS defines "xxh3" as the low 64 bits of XXH3-128.
    if (!md5_) return fmt::format("{:016x}", XXH3_128bits_digest(&xxh3_).low64);
    std::array<unsigned char, EVP_MAX_MD_SIZE> bytes{};
    unsigned size = 0;
    EVP_DigestFinal_ex(context_.get(), bytes.data(), &size);
    return to_hex(std::span(bytes).first(size));
  }

 private:
  const bool md5_;
  bool available_ = true;
  std::unique_ptr<EVP_MD_CTX, decltype(&EVP_MD_CTX_free)> context_;
  XXH3_state_t xxh3_;
};

HttpResponse digest(Services& services, Call& call) {
  const auto body = BodyFields::parse(call);
  if (!body) return error_reply(body.error());
  const auto path = body->path(call);
  if (!path) return error_reply(path.error());
  const auto algorithm = body->text_or("algorithm", "xxh3");
  if (!algorithm) return error_reply(algorithm.error());
  if (*algorithm != "xxh3" && *algorithm != "md5") {
    return error_reply({ErrorCode::invalid_argument, "algorithm must be xxh3 or md5"});
  }
  const auto info = services.fs().stat(call.context, *path);
  if (!info) return error_reply(info.error());
  if (info->is_dir()) return error_reply({ErrorCode::is_a_directory, path->text()});
  const auto memory = reserve_for_read(services, call.context, *path);
  if (!memory) return error_reply(memory.error());
  FileSource source(services, call.context, *path, 0, std::nullopt);
  const auto hasher = std::make_unique<Digest>(*algorithm == "md5");
  if (!hasher->available()) return error_reply({ErrorCode::not_supported, "OpenSSL does not provide md5; use xxh3"});
  while (true) {
    if (call.context.should_stop()) return error_reply({ErrorCode::timeout, path->text()});
    const auto part = source.next();
    if (!part) return error_reply(part.error());
    if (part->empty()) break;
    hasher->add(part->view());
  }
  Json json;
  json["algorithm"] = *algorithm;
  add_name(json, "path", path->text());
  json["digest"] = hasher->hex();
  return json_reply(json);
}

}  // namespace

void add_search_routes(Router& router) {
  router.add({"POST", "/api/v1/grep", Access::read, grep});
  router.add({"POST", "/api/v1/digest", Access::read, digest});
  router.add({"GET", "/api/v1/glob", Access::read, glob});
  router.add({"GET", "/api/v1/tree", Access::read, tree, RunOn::worker, tree_cached});
}

}  // namespace ragfs::server
