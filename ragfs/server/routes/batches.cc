// Routes that handle many paths in one request: /read_many, /stat_many, /abstracts and /context.
#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "ragfs/base/result_macros.h"
#include "ragfs/fs/agent_context.h"
#include "ragfs/fs/agent_listing.h"
#include "ragfs/server/dispatch/redaction.h"
#include "ragfs/server/files/file_writes.h"
#include "ragfs/server/routes/api.h"
#include "ragfs/server/routes/arguments.h"
#include "ragfs/server/routes/cached_tree.h"

namespace ragfs::server {
namespace {

constexpr size_t kMaxPaths = 1'000;
constexpr uint64_t kMaxFileBytes = 1 << 20;       // larger files must be read with GET /files, which streams them
constexpr uint64_t kMaxBatchBytes = 16ULL << 20;  // total for one read_many response
constexpr int64_t kMaxEntries = 100'000;
constexpr uint64_t kMaxAbstractsBytes = 64ULL << 20;

Result<std::vector<Path>> parse_paths(const Call& call) {
  RAGFS_ASSIGN_OR_RETURN(const auto body, BodyFields::parse(call));
  const auto found = body.json().find("paths");
  const bool valid = found != body.json().end() && found->is_array() && !found->empty() && found->size() <= kMaxPaths;
  if (!valid) {
    return fail(ErrorCode::invalid_argument, fmt::format("paths must be an array of 1 to {} strings", kMaxPaths));
  }
  std::vector<Path> paths;
  for (const Json& item : *found) {
    if (!item.is_string()) return fail(ErrorCode::invalid_argument, "paths must contain only strings");
    RAGFS_ASSIGN_OR_RETURN(auto path, checked_path(call.caller, item.get_ref<const std::string&>()));
    paths.push_back(std::move(path));
  }
  return paths;
}

void add_error(Services& services, const Call& call, Json& entry, const Error& error) {
  add_error_members(entry, redact(call.caller, error, entry.value("path", "a file"), services.error_log.get()));
}

// The effect of a request in which at least one of the whole-file writes has failed.
Effect combined_effect(const std::vector<WrittenFile>& files) {
  const auto effect_of = [](const WrittenFile& file) {
    return file.result ? Effect::complete : file.result.error().effect;
  };
  const auto count = [&](Effect effect) { return std::ranges::count(files, effect, effect_of); };
  if (count(Effect::complete) == std::ssize(files)) return Effect::complete;
  if (count(Effect::complete) > 0) return Effect::partial;
  return count(Effect::unknown) > 0 ? Effect::unknown : Effect::none;
}

HttpResponse stat_many(Services& services, Call& call) {
  const auto paths = parse_paths(call);
  if (!paths) return error_reply(paths.error());
  const std::vector<PathView> views(paths->begin(), paths->end());
  const auto infos = services.fs().stat_many(call.context, views);
  Json files = Json::array();
  for (size_t i = 0; i < infos.size(); ++i) {
    Json entry = json_with_name("path", views[i].text());
    if (infos[i]) {
      entry["info"] = file_json(*infos[i]);
    } else {
      add_error(services, call, entry, infos[i].error());
    }
    files.push_back(std::move(entry));
  }
  return json_reply({{"files", std::move(files)}});
}

// Applies the size limits of read_many. Returns for each path the reason not to read it, if there is one.
std::vector<std::optional<Error>> check_batch_sizes(Services& services, const Call& call,
                                                    std::span<const PathView> paths) {
  std::vector<std::optional<Error>> errors(paths.size());
  const auto infos = services.fs().stat_many(call.context, paths);
  uint64_t bytes = 0;
  for (size_t i = 0; i < paths.size(); ++i) {
    if (!infos[i]) {
      errors[i] = infos[i].error();
    } else if (infos[i]->is_dir()) {
      errors[i] = Error{ErrorCode::is_a_directory, std::string(paths[i].text())};
    } else if (infos[i]->size > kMaxFileBytes || bytes + infos[i]->size > kMaxBatchBytes) {
      errors[i] = Error{ErrorCode::too_large,
                        fmt::format("{}: exceeds the size limit of read_many; use GET /files", paths[i].text())};
    } else {
      bytes += infos[i]->size;
    }
  }
  return errors;
}

// The size of a control file is unknown until it is read, and a dequeued message must be returned. Such files are
// therefore read one by one, until `total_bytes` reaches the limit.
Result<Bytes> read_control_in_batch(Services& services, const Call& call, PathView path, uint64_t& total_bytes) {
  if (total_bytes >= kMaxFileBytes) {
    return fail(ErrorCode::too_large,
                fmt::format("{}: exceeds the size limit of read_many; use GET /files", path.text()));
  }
  Context context = call.context;
  context.queues.max_listing_bytes = kMaxFileBytes;
  Result<Bytes> content = services.fs().read(context, path, 0, 0);
  if (content) total_bytes += content->size();
  if (!content && content.error().code == ErrorCode::too_large) total_bytes = kMaxFileBytes;
  return content;
}

HttpResponse read_many(Services& services, Call& call) {
  const auto paths = parse_paths(call);
  if (!paths) return error_reply(paths.error());
  const std::vector<PathView> views(paths->begin(), paths->end());
  const std::vector<std::optional<Error>> errors = check_batch_sizes(services, call, views);
  std::vector<PathView> wanted;
  std::vector<bool> is_control(views.size());
  for (size_t i = 0; i < views.size(); ++i) {
    is_control[i] = services.instance.is_control(views[i]);
    if (!errors[i] && !is_control[i]) wanted.push_back(views[i]);
  }
  Result<MemoryBudget::Reservation> memory;
  if (std::ranges::count(is_control, true) > 0) {
    memory = services.queue_memory.reserve(UINT64_MAX, call.context.deadline);
  }
  if (!memory) return error_reply(memory.error());
  const auto contents = services.fs().read_many(call.context, wanted);
  Json files = Json::array();
  size_t next = 0;
  uint64_t control_bytes = 0;
  for (size_t i = 0; i < views.size(); ++i) {
    Json entry = json_with_name("path", views[i].text());
    if (errors[i]) {
      add_error(services, call, entry, *errors[i]);
    } else if (const Result<Bytes> content =
                   is_control[i] ? read_control_in_batch(services, call, views[i], control_bytes) : contents[next++];
               content) {
      add_name(entry, "data", content->view());  // also adds "data_b64" if the content is not UTF-8
    } else {
      add_error(services, call, entry, content.error());
    }
    files.push_back(std::move(entry));
  }
  return json_reply({{"files", std::move(files)}});
}

// The node limit includes one extra entry, which detects truncation.
Result<AgentListingOptions> parse_abstracts_options(const Call& call) {
  RAGFS_ASSIGN_OR_RETURN(const auto levels, integer_parameter(call, "levels", 1, AgentListingOptions::kMaxLevels));
  RAGFS_ASSIGN_OR_RETURN(const auto limit, integer_parameter(call, "node_limit", 0, kMaxEntries));
  RAGFS_ASSIGN_OR_RETURN(const bool hidden, flag_parameter(call, "show_hidden"));
  AgentListingOptions options;
  options.levels = static_cast<uint64_t>(levels.value_or(1));
  options.show_hidden = hidden;
  if (limit) options.node_limit = static_cast<uint64_t>(*limit);
  ++options.node_limit;
  options.max_total_bytes = kMaxAbstractsBytes;
  return options;
}

HttpResponse abstracts_reply(Services& services, const Call& call, std::vector<AgentEntry> entries,
                             const AgentListingOptions& options, const SkippedPaths& skipped) {
  const bool truncated = entries.size() == options.node_limit;
  if (truncated) entries.pop_back();
  Json items = Json::array();
  for (const AgentEntry& entry : entries) {
    Json item = json_with_name("path", entry.path);
    add_name(item, "rel_path", entry.rel_path);
    item["info"] = file_json(entry.info);
    if (entry.abstract) add_name(item, "abstract", entry.abstract->view());
    if (entry.abstract_truncated) item["abstract_truncated"] = true;
    if (entry.error) {
      item["abstract_error"] = redact(call.caller, *entry.error, entry.path, services.error_log.get()).text();
    }
    items.push_back(std::move(item));
  }
  const size_t count = items.size();
  return json_reply(with_skipped({{"entries", std::move(items)}, {"count", count}, {"truncated", truncated}}, skipped));
}

HttpResponse list_abstracts(Services& services, Call& call) {
  const auto path = path_parameter(call);
  if (!path) return error_reply(path.error());
  auto options = parse_abstracts_options(call);
  if (!options) return error_reply(options.error());
  SkippedPaths skipped;
  options->on_unreadable = skipped.sink();
  auto entries = list_with_abstracts(services.fs(), call.context, *path, *options);
  if (!entries) return error_reply(entries.error());
  return abstracts_reply(services, call, *std::move(entries), *options, skipped);
}

// Returns false unless the abstract of `directory`, or its absence, is cached in memory. Never blocks.
bool try_add_abstract(FileSystem& fs, const Context& ctx, AgentEntry& directory) {
  const Result<Path> file = Path::join(PathView::from_normal(directory.path), kAbstractName);
  if (!file) return false;
  directory.abstract = fs.try_read(ctx, *file);
  return directory.abstract || fs.try_not_found(ctx, *file, ReadCall::read);
}

// The fast path of list_abstracts().
std::optional<HttpResponse> list_cached_abstracts(Services& services, Call& call) {
  const auto path = path_parameter(call);
  const auto options = parse_abstracts_options(call);
  if (!path || !options) return std::nullopt;
  auto nodes = try_small_tree(
      services, call.context, *path,
      {.show_hidden = options->show_hidden, .node_limit = options->node_limit, .level_limit = options->levels});
  if (!nodes) return std::nullopt;
  std::vector<AgentEntry> entries;
  uint64_t total_bytes = 0;
  for (TreeEntry& node : *nodes) {
    AgentEntry entry{.path = std::move(node.path), .rel_path = std::move(node.rel_path), .info = std::move(node.info)};
    if (entry.info.is_dir() && !try_add_abstract(services.fs(), call.context, entry)) return std::nullopt;
    if (entry.abstract) total_bytes += entry.abstract->size();
    // Within this limit, the reply is small and no abstract needs truncation.
    if (total_bytes > options->abstract_bytes) return std::nullopt;
    entries.push_back(std::move(entry));
  }
  return abstracts_reply(services, call, std::move(entries), *options, SkippedPaths());
}

HttpResponse write_agent_context(Services& services, Call& call) {
  const auto body = BodyFields::parse(call);
  if (!body) return error_reply(body.error());
  const auto directory = body->path(call);
  if (!directory) return error_reply(directory.error());
  const auto name = body->text_or("content_name", "content.md");
  if (!name) return error_reply(name.error());
  ContextFiles files;
  files.content_name = *name;
  for (const auto& [field, part] : {std::pair("content", &files.content), std::pair("abstract", &files.abstract),
                                    std::pair("overview", &files.overview)}) {
    if (!body->json().contains(field)) continue;
    if (const auto text = body->text(field); !text) return error_reply(text.error());
    *part = body->json().at(field).get_ref<const std::string&>();  // a view of `body`
  }
  // As for other mutations, lock the symlink-free path against concurrent calls on open file handles.
  const Path real = real_path(services, call.context, *directory);
  const auto lock = services.handles.lock_trees(real, real, call.context.deadline);
  if (!lock) return error_reply(lock.error());
  const Result<void> allowed = check_context_files(services, call.context, *directory, files);
  if (!allowed) return error_reply(allowed.error());
  const auto written = write_context(services.fs(), call.context, *directory, files);
  if (!written) return error_reply(written.error());
  Json items = Json::array();
  const Error* first_error = nullptr;
  for (const WrittenFile& file : *written) {
    Json entry = json_with_name("path", file.path.text());
    if (file.result) {
      entry["bytes"] = file.result->bytes;
    } else {
      add_error(services, call, entry, file.result.error());
      if (first_error == nullptr) first_error = &file.result.error();
    }
    items.push_back(std::move(entry));
  }
  // If a write failed, the response has the status of the first failure and still lists the result of each file.
  Json result = {{"files", std::move(items)}};
  if (first_error == nullptr) return json_reply(result);
  Error error = *first_error;
  error.effect = combined_effect(*written);
  add_error(services, call, result, error);
  return json_reply(result, status_of(first_error->code));
}

}  // namespace

void add_batch_routes(Router& router) {
  router.add({"POST", "/api/v1/read_many", Access::read, read_many});
  router.add({"POST", "/api/v1/stat_many", Access::read, stat_many});
  router.add({"GET", "/api/v1/abstracts", Access::read, list_abstracts, RunOn::worker, list_cached_abstracts});
  router.add({"POST", "/api/v1/context", Access::write, write_agent_context});
}

}  // namespace ragfs::server
