// The ls and tree_directory methods of RAGFSBindingClient. Their cost is dominated by building the result dicts.
#include <fmt/format.h>

#include <algorithm>
#include <cstring>
#include <utility>

#include "python/bind.h"
#include "python/skipped.h"

namespace ragfs::python {
namespace {

constexpr size_t kMaxInlineEntries = 1024;  // bounds the time for which a listing or tree occupies an event loop

openviking::SortBy sort_by_of(py::handle sort_by) {
  const auto text = optional_text(sort_by, "sort_by");
  if (!text) return openviking::SortBy::none;
  if (*text == "name") return openviking::SortBy::name;
  if (*text != "mtime") {
    throw_error({"ValueError", fmt::format("sort_by must be 'name' or 'mtime', got \"{}\"", *text)});
  }
  return openviking::SortBy::mtime;
}

bool descending_of(py::handle sort_order, openviking::SortBy sort_by) {
  const auto text = optional_text(sort_order, "sort_order");
  if (!text || *text == "asc") return false;
  if (*text != "desc") {
    throw_error({"ValueError", fmt::format("sort_order must be 'asc' or 'desc', got \"{}\"", *text)});
  }
  if (sort_by == openviking::SortBy::none) warn_ignored("sort_order without sort_by");
  return true;
}

uint64_t offset_of(py::handle offset) {
  const int64_t number = number_of(offset, "offset");
  if (number < 0) throw_error({"ValueError", "offset must be non-negative"});
  return static_cast<uint64_t>(number);
}

template <Blocking kBlocking>
py::object list(BoundClient& self, py::handle path, py::handle ctx, py::handle offset, py::handle limit,
                py::handle sort_by, py::handle sort_order) {
  const std::string_view text = text_of(path, "path");
  const Context context = context_of(ctx);
  openviking::ListOptions options;
  options.offset = offset_of(offset);
  if (!limit.is_none()) {
    const int64_t number = number_of(limit, "limit");
    if (number <= 0) throw_error({"ValueError", "limit must be positive"});
    options.limit = static_cast<uint64_t>(number);
  }
  options.sort_by = sort_by_of(sort_by);
  options.descending = descending_of(sort_order, options.sort_by);
  auto cached = self.client->reader().try_list(context, text, options, kMaxInlineEntries);
  if (!cached && kBlocking == Blocking::never) return none_or_not_found(self, context, text, ReadCall::read_dir);
  const ClientResult<std::vector<FileInfo>> listed =
      cached ? *std::move(cached) : without_gil([&] { return self.client->reader().list(context, text, options); });
  if (!listed) return exception_object(listed.error());
  const std::vector<FileInfo>& entries = *listed;
  const CollectorPause pause;  // the garbage collector would scan the new dicts repeatedly
  py::list out(entries.size());
  FileDicts dicts;
  for (size_t i = 0; i < entries.size(); ++i) {
    PyList_SET_ITEM(out.ptr(), static_cast<Py_ssize_t>(i), dicts.of(entries[i]).release().ptr());
  }
  return out;
}

bool is_ascii(std::string_view text) {
  return std::ranges::all_of(text, [](char c) { return static_cast<unsigned char>(c) < 0x80; });
}

// Builds the result of tree_directory. Reuses keys and directory prefixes, because a tree may have thousands of
// entries.
class TreeList {
 public:
  TreeList() : template_(py::reinterpret_steal<py::object>(PyDict_New())) {
    for (PyObject* const key : {path_.ptr(), rel_path_.ptr(), info_.ptr(), extra_.ptr()}) {
      set_item(template_.ptr(), key, Py_NewRef(Py_None));
    }
  }

  // Nodes must be added in traversal order: the directory of the first node is taken as the root.
  void add(const TreeNode& node) {
    if (node.dir != dir_ || root_size_ == 0) enter_directory(node.dir);
    const bool ascii = dir_is_ascii_ && is_ascii(node.name);
    add(make_path(0, node.name, ascii), make_path(root_size_, node.name, ascii), dicts_.of(node));
  }
  void add(const TreeEntry& entry) { add(text_object(entry.path), text_object(entry.rel_path), dicts_.of(entry.info)); }

  py::list take() { return std::move(out_); }

 private:
  void enter_directory(std::string_view dir) {
    dir_ = dir;
    prefix_ = dir;
    if (!dir.ends_with('/')) prefix_ += '/';
    dir_is_ascii_ = is_ascii(dir);
    if (root_size_ == 0) root_size_ = prefix_.size();
  }

  // Returns prefix_.substr(offset) + name as a str. `ascii` means that both parts are ASCII.
  py::object make_path(size_t offset, std::string_view name, bool ascii) const {
    const std::string_view prefix = std::string_view(prefix_).substr(offset);
    if (!ascii) return text_object(std::string(prefix).append(name));
    auto text =
        py::reinterpret_steal<py::object>(PyUnicode_New(static_cast<Py_ssize_t>(prefix.size() + name.size()), 0x7f));
    if (!text) throw py::error_already_set();
    auto* const characters = PyUnicode_1BYTE_DATA(text.ptr());
    std::memcpy(characters, prefix.data(), prefix.size());
    std::memcpy(characters + prefix.size(), name.data(), name.size());
    return text;
  }

  void add(py::object path, py::object rel_path, py::object info) {
    auto entry = py::reinterpret_steal<py::object>(PyDict_Copy(template_.ptr()));
    if (!entry) throw py::error_already_set();
    set_item(entry.ptr(), path_.ptr(), path.release().ptr());
    set_item(entry.ptr(), rel_path_.ptr(), rel_path.release().ptr());
    set_item(entry.ptr(), info_.ptr(), info.release().ptr());
    set_item(entry.ptr(), extra_.ptr(), PyDict_New());
    if (PyList_Append(out_.ptr(), entry.ptr()) != 0) throw py::error_already_set();
  }

  const py::str path_{"path"};
  const py::str rel_path_{"rel_path"};
  const py::str info_{"info"};
  const py::str extra_{"extra"};
  const py::object template_;  // copying this dict is faster than inserting four keys into an empty one
  std::string dir_;
  std::string prefix_;
  bool dir_is_ascii_ = false;
  size_t root_size_ = 0;
  FileDicts dicts_;
  py::list out_;
};

// Returns nothing if the tree cannot be served from memory. The call does not block, so it keeps the GIL and builds the
// Python objects directly. A Python exception stops the traversal and is thrown again after it has returned.
std::optional<py::list> try_tree(BoundClient& self, const Context& context, std::string_view path,
                                 const openviking::TreeQuery& query) {
  const CollectorPause pause;
  TreeList list;
  bool failed = false;  // a Python exception is pending
  const bool done = self.client->reader().try_tree(context, path, query, [&](const TreeNode& node) {
    try {
      list.add(node);
      return true;
    } catch (py::error_already_set& error) {
      error.restore();
      failed = true;
      return false;
    }
  });
  if (failed) throw py::error_already_set();
  if (!done) return std::nullopt;
  return list.take();
}

template <Blocking kBlocking>
py::object tree(BoundClient& self, py::handle path, py::handle show_hidden, py::handle node_limit,
                py::handle level_limit, py::handle ctx, py::handle offset, py::handle sort_by, py::handle sort_order,
                py::handle directories_only) {
  const std::string_view text = text_of(path, "path");
  const Context context = context_of(ctx);
  openviking::TreeQuery query;
  query.options.show_hidden = flag_of(show_hidden, "show_hidden");
  query.options.node_limit = limit_of(node_limit, "node_limit");
  query.options.level_limit = limit_of(level_limit, "level_limit");
  query.offset = offset_of(offset);
  query.sort_by = sort_by_of(sort_by);
  query.descending = descending_of(sort_order, query.sort_by);
  query.directories_only = flag_of(directories_only, "directories_only");
  if (kBlocking == Blocking::never) query.options.max_try_entries = kMaxInlineEntries;
  if (auto cached = try_tree(self, context, text, query)) return *std::move(cached);
  if (kBlocking == Blocking::never) {
    if (query.options.level_limit == uint64_t{0}) return py::none();  // the path is not checked
    return none_or_not_found(self, context, text, ReadCall::tree);
  }
  SkippedPaths skipped;
  query.options.on_unreadable = skipped.sink();
  const auto entries = value_or_throw(without_gil([&] { return self.client->reader().tree(context, text, query); }));
  const CollectorPause pause;
  TreeList list;
  for (const TreeEntry& entry : entries) list.add(entry);
  py::list out = list.take();
  log_skipped("tree_directory", skipped);
  for (size_t i = 0; skipped.count > 0 && i < entries.size(); ++i) {
    if (entries[i].info.is_dir() && std::ranges::count(skipped.paths, entries[i].path) > 0) {
      out[i]["extra"]["skipped"] = true;
    }
  }
  return out;
}

}  // namespace

void bind_listings(ClientClass& type) {
  const py::none none;
  using py::arg;
  for (const auto& [name, function] :
       {std::pair("ls", &list<Blocking::allowed>), std::pair("_try_ls", &list<Blocking::never>)}) {
    type.def(name, function, arg("path"), arg("ctx") = none, arg("offset") = 0, arg("limit") = none,
             arg("sort_by") = none, arg("sort_order") = none);
  }
  for (const auto& [name, function] : {std::pair("tree_directory", &tree<Blocking::allowed>),
                                       std::pair("_try_tree_directory", &tree<Blocking::never>)}) {
    type.def(name, function, arg("path"), arg("show_hidden") = false, arg("node_limit") = none,
             arg("level_limit") = none, arg("ctx") = none, arg("offset") = 0, arg("sort_by") = none,
             arg("sort_order") = none, arg("directories_only") = false);
  }
}

}  // namespace ragfs::python
