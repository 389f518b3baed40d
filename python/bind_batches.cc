// Batch methods of RAGFSBindingClient: read_many, stat_many, list_with_abstracts and write_context.
#include <algorithm>
#include <utility>

#include "python/bind.h"
#include "python/skipped.h"

namespace ragfs::python {
namespace {

using py::arg;

py::object read_many(BoundClient& self, py::handle paths, py::handle ctx) {
  const std::vector<std::string> texts = texts_of(paths, "paths");
  const Context context = context_of(ctx);
  const auto results = without_gil([&] { return self.client->reader().read_many(context, texts); });
  py::list out;
  for (const ClientResult<Bytes>& result : results) {
    out.append(result ? bytes_object(result->view()) : exception_object(result.error()));
  }
  return out;
}

py::object stat_many(BoundClient& self, py::handle paths, py::handle ctx) {
  const std::vector<std::string> texts = texts_of(paths, "paths");
  const Context context = context_of(ctx);
  const auto results = without_gil([&] { return self.client->reader().stat_many(context, texts); });
  py::list out;
  for (const ClientResult<FileInfo>& result : results) {
    out.append(result ? file_dict(*result) : exception_object(result.error()));
  }
  return out;
}

py::object list_with_abstracts(BoundClient& self, py::handle path, py::handle levels, py::handle node_limit,
                               py::handle show_hidden, py::handle ctx) {
  const std::string_view text = text_of(path, "path");
  const Context context = context_of(ctx);
  AgentListingOptions options;
  options.levels = limit_of(levels, "levels").value_or(UINT64_MAX);
  options.node_limit = limit_of(node_limit, "node_limit").value_or(UINT64_MAX);
  options.abstract_bytes = UINT64_MAX;
  options.show_hidden = flag_of(show_hidden, "show_hidden");
  SkippedPaths skipped;
  options.on_unreadable = skipped.sink();
  const auto entries =
      value_or_throw(without_gil([&] { return self.client->reader().list_with_abstracts(context, text, options); }));
  log_skipped("list_with_abstracts", skipped);
  py::list out;
  for (const AgentEntry& entry : entries) {
    const auto level = static_cast<uint64_t>(std::ranges::count(entry.rel_path, '/')) + 1;
    // The listing stops at kMaxLevels. If the caller asked for more, fail rather than omit this directory's contents.
    if (entry.info.is_dir() && level == AgentListingOptions::kMaxLevels && options.levels > level) {
      throw_error({"ValueError", "list_with_abstracts cannot list more than 64 levels; pass levels=64 or less"});
    }
    py::dict item;
    item["path"] = text_object(entry.path);
    item["rel_path"] = text_object(entry.rel_path);
    item["info"] = file_dict(entry.info);
    item["abstract"] = entry.abstract ? text_object(entry.abstract->view()) : py::object(py::none());
    if (entry.error) item["error"] = text_object(entry.error->text());
    if (std::ranges::count(skipped.paths, entry.path) > 0) item["skipped"] = true;
    out.append(std::move(item));
  }
  return out;
}

py::object write_context(BoundClient& self, py::handle path, py::handle content, py::handle abstract,
                         py::handle overview, py::handle content_name, py::handle ctx) {
  const std::string_view text = text_of(path, "path");
  const Context context = context_of(ctx);
  ContextFiles files;
  files.content_name = text_of(content_name, "content_name");
  std::optional<WriteData> bytes;
  if (!content.is_none()) {
    bytes.emplace(content);
    files.content = bytes->view();
  }
  const auto abstract_text = optional_text(abstract, "abstract");
  const auto overview_text = optional_text(overview, "overview");
  if (abstract_text) files.abstract = *abstract_text;
  if (overview_text) files.overview = *overview_text;
  const auto written =
      value_or_throw(without_gil([&] { return self.client->writer().write_context(context, text, files); }));
  py::list out;
  for (const openviking::WrittenPart& part : written) {
    py::dict item;
    item["path"] = text_object(part.path);
    item["bytes"] = part.bytes ? py::object(py::int_(*part.bytes)) : py::object(py::none());
    item["error"] = part.bytes ? py::object(py::none()) : exception_object(part.bytes.error());
    out.append(std::move(item));
  }
  return out;
}

}  // namespace

void bind_batches(ClientClass& type) {
  const py::none none;
  type.def("read_many", read_many, arg("paths"), arg("ctx") = none);
  type.def("stat_many", stat_many, arg("paths"), arg("ctx") = none);
  type.def("list_with_abstracts", list_with_abstracts, arg("path"), arg("levels") = 1, arg("node_limit") = none,
           arg("show_hidden") = false, arg("ctx") = none);
  type.def("write_context", write_context, arg("path"), arg("content") = none, arg("abstract") = none,
           arg("overview") = none, arg("content_name") = "content.md", arg("ctx") = none);
}

}  // namespace ragfs::python
