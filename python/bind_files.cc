// File methods of RAGFSBindingClient.
#include <fmt/format.h>

#include <memory>
#include <utility>

#include "python/bind.h"
#include "python/bind_requests.h"
#include "python/skipped.h"
#include "ragfs/runtime/tree/index_guard.h"

namespace ragfs::python {
namespace {

using py::arg;

constexpr const char* kNoStream = "Streaming not supported in binding mode";
constexpr int64_t kDefaultMaxRetries = 3;

// Maps a negative number to 0. For read(), the default `size` of -1 thus becomes 0, which reads to the end of the file.
uint64_t non_negative(py::handle object, const char* argument) {
  return static_cast<uint64_t>(std::max<int64_t>(number_of(object, argument), 0));
}

template <Blocking kBlocking>
py::object read(BoundClient& self, py::handle path, py::handle offset, py::handle size, py::handle stream,
                py::handle ctx) {
  const std::string_view text = text_of(path, "path");
  const uint64_t start = non_negative(offset, "offset");
  const uint64_t length = non_negative(size, "size");
  if (flag_of(stream, "stream")) throw_error({"RuntimeError", kNoStream});
  const Context context = context_of(ctx);
  // A memory hit keeps the GIL: it finishes before another thread could take it.
  if (const auto hit = self.client->reader().try_read(context, text, start, length)) return bytes_object(hit->view());
  if (kBlocking == Blocking::never) return none_or_not_found(self, context, text, ReadCall::read);
  return converted_or_exception(without_gil([&] { return self.client->reader().read(context, text, start, length); }),
                                [](const Bytes& data) { return bytes_object(data.view()); });
}

template <Blocking kBlocking>
py::object stat(BoundClient& self, py::handle path, py::handle ctx) {
  const std::string_view text = text_of(path, "path");
  const Context context = context_of(ctx);
  const auto cached = self.client->reader().try_stat(context, text);
  if (cached) return file_dict(*cached);
  if (kBlocking == Blocking::never) return none_or_not_found(self, context, text, ReadCall::stat);
  const auto call = asks_refresh(ctx) ? &openviking::ClientReader::stat_for_version : &openviking::ClientReader::stat;
  return converted_or_exception(without_gil([&] { return (self.client->reader().*call)(context, text); }), file_dict);
}

py::object write(BoundClient& self, py::handle path, py::handle data, py::handle max_retries, py::handle ctx) {
  const std::string_view text = text_of(path, "path");
  const WriteData bytes(data);
  if (number_of(max_retries, "max_retries") != kDefaultMaxRetries) warn_ignored("max_retries");
  const Context context = context_of(ctx);
  const uint64_t written =
      value_or_throw(without_gil([&] { return self.client->writer().write(context, text, bytes.view()); }));
  return py::str(fmt::format("Written {} bytes", written));
}

py::object append(BoundClient& self, py::handle path, py::handle data, py::handle ctx) {
  const std::string_view text = text_of(path, "path");
  const WriteData bytes(data);
  const Context context = context_of(ctx);
  const uint64_t written =
      value_or_throw(without_gil([&] { return self.client->writer().append(context, text, bytes.view()); }));
  return py::str(fmt::format("Appended {} bytes", written));
}

// Parses an octal string such as "755". The error texts are those of Rust's integer parser, as in upstream RAGFS.
uint32_t mode_of(py::handle mode) {
  const std::string text(text_of(mode, "mode"));
  const auto reject = [&](const char* reason) {
    throw_error({"RuntimeError", fmt::format("Invalid mode '{}': {}", text, reason)});
  };
  if (text.empty()) reject("cannot parse integer from empty string");
  uint64_t number = 0;
  for (const char c : text) {
    if (c < '0' || c > '7') reject("invalid digit found in string");
    number = number * 8 + static_cast<uint64_t>(c - '0');
    if (number > UINT32_MAX) reject("number too large to fit in target type");
  }
  return static_cast<uint32_t>(number);
}

py::object glob(BoundClient& self, py::handle path, py::handle pattern, py::handle show_hidden, py::handle page_size,
                py::handle level_limit, py::handle token, py::handle ctx) {
  const std::string_view text = text_of(path, "path");
  const std::string_view pattern_text = text_of(pattern, "pattern");
  const Context context = context_of(ctx);
  GlobOptions options;
  options.show_hidden = flag_of(show_hidden, "show_hidden");
  options.page_size = limit_of(page_size, "page_size");
  options.level_limit = limit_of(level_limit, "level_limit");
  // None selects the first page, but an empty token is an error. The reader is therefore told whether one was passed.
  const auto token_text = optional_text(token, "continuation_token");
  options.token = token_text.value_or("");
  SkippedPaths skipped;
  options.on_unreadable = skipped.sink();
  const auto page = value_or_throw(without_gil(
      [&] { return self.client->reader().glob(context, text, pattern_text, options, token_text.has_value()); }));
  const py::str path_key("path");
  const py::str rel_key("rel_path");
  const py::str name_key("name");
  const py::str is_dir_key("is_dir");
  py::list entries(page.entries.size());
  for (size_t i = 0; i < page.entries.size(); ++i) {
    const GlobEntry& entry = page.entries[i];
    py::dict item;
    item[path_key] = text_object(entry.path);
    item[rel_key] = text_object(entry.rel_path);
    item[name_key] = text_object(entry.name);
    item[is_dir_key] = entry.is_dir;
    PyList_SET_ITEM(entries.ptr(), static_cast<Py_ssize_t>(i), item.release().ptr());
  }
  py::dict out;
  out["entries"] = entries;
  out["next_token"] = page.next_token.empty() ? py::object(py::none()) : py::object(py::str(page.next_token));
  report_skipped("glob_directory", skipped, out);
  return out;
}

py::list context_lines(const std::vector<GrepLine>& lines) {
  py::list out;
  for (const GrepLine& line : lines) {
    py::dict item;
    item["line"] = line.line;
    item["content"] = text_object(line.content);
    out.append(std::move(item));
  }
  return out;
}

// Converts the arguments that grep() and grep_files() share.
GrepOptions grep_options_of(py::handle pattern, py::handle case_insensitive, py::handle node_limit,
                            py::handle before_context, py::handle after_context, py::handle max_threads,
                            py::handle files_with_matches) {
  GrepOptions options;
  options.pattern = text_of(pattern, "pattern");
  options.case_insensitive = flag_of(case_insensitive, "case_insensitive");
  options.node_limit = limit_of(node_limit, "node_limit");
  options.before_context = non_negative(before_context, "before_context");
  options.after_context = non_negative(after_context, "after_context");
  // OpenViking passes its estimate of the number of files here. Our search needs none, because it adds threads only
  // once it has proved large.
  (void)limit_of(max_threads, "max_threads");
  options.first_match_only = flag_of(files_with_matches, "files_with_matches");
  if (options.first_match_only) options.before_context = options.after_context = 0;
  return options;
}

py::dict matches_dict(const std::vector<GrepMatch>& matches, const GrepOptions& options) {
  const py::str file_key("file");
  const py::str size_key("size");
  const py::str line_key("line");
  const py::str content_key("content");
  py::list found;
  for (const GrepMatch& match : matches) {
    py::dict item;
    item[file_key] = text_object(match.file);
    item[size_key] = match.file_size;
    item[line_key] = match.line;
    item[content_key] = text_object(match.content);
    if (options.before_context > 0) item["before_context"] = context_lines(match.before);
    if (options.after_context > 0) item["after_context"] = context_lines(match.after);
    found.append(std::move(item));
  }
  py::dict out;
  out["matches"] = found;
  out["count"] = matches.size();
  return out;
}

py::object grep(BoundClient& self, py::handle path, py::handle pattern, py::handle recursive,
                py::handle case_insensitive, py::handle stream, py::handle node_limit, py::handle exclude_path,
                py::handle level_limit, py::handle ctx, py::handle before_context, py::handle after_context,
                py::handle max_threads, py::handle files_with_matches) {
  const std::string_view text = text_of(path, "path");
  const Context context = context_of(ctx);
  GrepOptions options = grep_options_of(pattern, case_insensitive, node_limit, before_context, after_context,
                                        max_threads, files_with_matches);
  options.recursive = flag_of(recursive, "recursive");
  if (flag_of(stream, "stream")) throw_error({"RuntimeError", kNoStream});
  options.level_limit = limit_of(level_limit, "level_limit");
  options.exclude_path = optional_text(exclude_path, "exclude_path").value_or("");
  SkippedPaths skipped;
  options.on_unreadable = skipped.sink();
  const auto matches = value_or_throw(without_gil([&] { return self.client->reader().grep(context, text, options); }));
  py::dict out = matches_dict(matches, options);
  report_skipped("grep", skipped, out);
  return out;
}

py::object grep_files(BoundClient& self, py::handle paths, py::handle pattern, py::handle case_insensitive,
                      py::handle node_limit, py::handle ctx, py::handle before_context, py::handle after_context,
                      py::handle max_threads, py::handle files_with_matches) {
  const std::vector<std::string> texts = texts_of(paths, "paths");
  const Context context = context_of(ctx);
  GrepOptions options = grep_options_of(pattern, case_insensitive, node_limit, before_context, after_context,
                                        max_threads, files_with_matches);
  SkippedPaths skipped;
  options.on_unreadable = skipped.sink();
  const auto found =
      value_or_throw(without_gil([&] { return self.client->reader().grep_files(context, texts, options); }));
  py::dict out = matches_dict(found.matches, options);
  out["files_scanned"] = found.files_scanned;
  report_skipped("grep_files", skipped, out);
  return out;
}

template <typename Function>
py::object mutate(py::handle path, py::handle ctx, const char* success_message, const Function& operation) {
  const std::string_view text = text_of(path, "path");
  const Context context = context_of(ctx);
  const auto result = without_gil([&] { return operation(context, text); });
  if (!result) return exception_object(result.error());
  return message_dict(success_message);
}

// Some methods convert `path` and `ctx` an extra time, so that invalid arguments are reported in upstream's order.
void bind_mutations(ClientClass& type) {
  const py::none none;
  type.def("write", write, arg("path"), arg("data"), arg("max_retries") = kDefaultMaxRetries, arg("ctx") = none);
  type.def("append", append, arg("path"), arg("data"), arg("ctx") = none);
  type.def(
      "create",
      [](BoundClient& self, py::handle path, py::handle ctx) {
        return mutate(path, ctx, "created", [&](auto& c, auto text) { return self.client->writer().create(c, text); });
      },
      arg("path"), arg("ctx") = none);
  type.def(
      "touch",
      [](BoundClient& self, py::handle path, py::handle ctx) {
        return mutate(path, ctx, "touched", [&](auto& c, auto text) { return self.client->writer().touch(c, text); });
      },
      arg("path"), arg("ctx") = none);
  type.def(
      "mkdir",
      [](BoundClient& self, py::handle path, py::handle mode, py::handle ctx) {
        (void)text_of(path, "path");
        (void)context_of(ctx);
        const uint32_t bits = mode_of(mode);
        return mutate(path, ctx, "created",
                      [&](auto& c, auto text) { return self.client->writer().mkdir(c, text, bits); });
      },
      arg("path"), arg("mode") = "755", arg("ctx") = none);
  type.def(
      "ensure_parent_dirs",
      [](BoundClient& self, py::handle path, py::handle mode, py::handle ctx) {
        (void)text_of(path, "path");
        (void)context_of(ctx);
        const uint32_t bits = mode_of(mode);
        return mutate(path, ctx, "parent directories ensured",
                      [&](auto& c, auto text) { return self.client->writer().ensure_parent_dirs(c, text, bits); });
      },
      arg("path"), arg("mode") = "755", arg("ctx") = none);
  type.def(
      "rm",
      [](BoundClient& self, py::handle path, py::handle recursive, py::handle ctx) {
        (void)text_of(path, "path");
        const bool all = flag_of(recursive, "recursive");
        return mutate(path, ctx, "deleted",
                      [&](auto& c, auto text) { return self.client->writer().remove(c, text, all); });
      },
      arg("path"), arg("recursive") = false, arg("ctx") = none);
  type.def(
      "chmod",
      [](BoundClient& self, py::handle path, py::handle mode, py::handle ctx) {
        (void)text_of(path, "path");
        const uint32_t bits = bounded_number_of(mode, "mode", UINT32_MAX);
        return mutate(path, ctx, "chmod ok",
                      [&](auto& c, auto text) { return self.client->writer().chmod(c, text, bits); });
      },
      arg("path"), arg("mode"), arg("ctx") = none);
}

// Asks IndexGuard for ragfs_asyncio. `change` is "replace", "remove", "remove_tree", "move" or "copy"; the last two
// take the source and the target. The paths are results of _normalize(), and `accepted_risk` is an IndexRisk.
void check_index(const BoundClient& self, const std::string& change, const std::vector<std::string>& texts,
                 uint8_t accepted_risk) {
  std::vector<PathView> paths;
  paths.reserve(texts.size());
  for (const std::string& text : texts) paths.push_back(PathView::from_normal(text));
  const IndexGuard index(self.client->instance(), static_cast<IndexRisk>(accepted_risk));
  const Result<void> allowed = without_gil([&] {
    if (change == "replace") return index.check_replacements(Context(), paths);
    if (change == "move") return index.check_move(Context(), paths.at(0), paths.at(1));
    if (change == "copy") return index.check_copy(Context(), paths.at(0), paths.at(1));
    return index.check_removal(Context(), paths.at(0), /*recursive=*/change == "remove_tree");
  });
  if (allowed) return;
  if (IndexGuard::is_refusal(allowed.error())) {
    throw_verbatim({"PermissionError", IndexGuard::text_for_python(allowed.error())});
  }
  throw_error(openviking::to_client_error(allowed.error(), "", openviking::ClientOp::stat));
}

void bind_moves(ClientClass& type) {
  const py::none none;
  type.def(
      "mv",
      [](BoundClient& self, py::handle from, py::handle to, py::handle ctx) {
        const std::string_view target = text_of(to, "new_path");
        return mutate(from, ctx, "renamed",
                      [&](auto& c, auto text) { return self.client->writer().rename(c, text, target); });
      },
      arg("old_path"), arg("new_path"), arg("ctx") = none);
  type.def(
      "copy_within_mount",
      [](BoundClient& self, py::handle from, py::handle to, py::handle ctx) {
        const std::string_view source = text_of(from, "src_path");
        const std::string_view target = text_of(to, "dst_path");
        const Context context = context_of(ctx);
        py::dict out;
        const auto copy = value_or_throw(
            without_gil([&] { return self.client->writer().copy_within_mount(context, source, target); }));
        out["performed"] = copy == openviking::ClientWriter::Copy::done;
        return out;
      },
      arg("src_path"), arg("dst_path"), arg("ctx") = none);
}

PyObject* call_and_raise(PyObject* function, PyObject* const* arguments, Py_ssize_t count, PyObject* names) {
  PyObject* const result = PyObject_Vectorcall(function, arguments, static_cast<size_t>(count), names);
  if (result == nullptr || !PyExceptionInstance_Check(result)) return result;
  PyErr_SetObject(PyExceptionInstance_Class(result), result);
  Py_DECREF(result);
  return nullptr;
}

// Makes each method that `type` has so far raise the exception that its function returns. pybind11 itself can raise
// one only by catching a C++ exception.
void raise_returned_exceptions(ClientClass& type) {
  const py::dict members(type.attr("__dict__"));  // a copy, because the loop changes the class
  for (const auto& [name, member] : members) {
    if (!PyInstanceMethod_Check(member.ptr()) || text_of(name, "name").starts_with("__")) continue;
    PyObject* const function = PyInstanceMethod_GET_FUNCTION(member.ptr());
    if (!PyCFunction_Check(function)) continue;
    // Python never frees a definition. Its name and documentation belong to `function`, which the wrapper keeps alive.
    auto definition = std::make_unique<PyMethodDef>(*reinterpret_cast<PyCFunctionObject*>(function)->m_ml);
    definition->ml_meth = reinterpret_cast<PyCFunction>(reinterpret_cast<void (*)()>(&call_and_raise));
    definition->ml_flags = METH_FASTCALL | METH_KEYWORDS;
    const auto wrapper = py::reinterpret_steal<py::object>(PyCFunction_New(definition.release(), function));
    const auto method = py::reinterpret_steal<py::object>(wrapper ? PyInstanceMethod_New(wrapper.ptr()) : nullptr);
    if (!method) throw py::error_already_set();
    py::setattr(type, name, method);
  }
}

}  // namespace

void bind_files(ClientClass& type) {
  const py::none none;
  for (const auto& [name, function] :
       {std::pair("read", &read<Blocking::allowed>), std::pair("cat", &read<Blocking::allowed>),
        std::pair("_try_read", &read<Blocking::never>)}) {
    type.def(name, function, arg("path"), arg("offset") = 0, arg("size") = -1, arg("stream") = false,
             arg("ctx") = none);
  }
  type.def("stat", &stat<Blocking::allowed>, arg("path"), arg("ctx") = none);
  type.def("_try_stat", &stat<Blocking::never>, arg("path"), arg("ctx") = none);
  type.def("glob_directory", glob, arg("path"), arg("pattern"), arg("show_hidden") = false, arg("page_size") = none,
           arg("level_limit") = none, arg("continuation_token") = none, arg("ctx") = none);
  type.def("grep", grep, arg("path"), arg("pattern"), arg("recursive") = false, arg("case_insensitive") = false,
           arg("stream") = false, arg("node_limit") = none, arg("exclude_path") = none, arg("level_limit") = none,
           arg("ctx") = none, arg("before_context") = 0, arg("after_context") = 0, arg("max_threads") = none,
           arg("files_with_matches") = false);
  type.def("grep_files", grep_files, arg("paths"), arg("pattern"), arg("case_insensitive") = false,
           arg("node_limit") = none, arg("ctx") = none, arg("before_context") = 0, arg("after_context") = 0,
           arg("max_threads") = none, arg("files_with_matches") = false);
  type.def("_check_index", check_index, arg("change"), arg("paths"), arg("accepted_risk"));
  bind_mutations(type);
  bind_moves(type);
  bind_listings(type);
  bind_batches(type);
  raise_returned_exceptions(type);
  bind_requests(type);
}

}  // namespace ragfs::python
