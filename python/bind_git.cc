// The git_* methods of RAGFSBindingClient. They take keyword arguments and validate them as upstream does.
#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "openviking/snapshots/git_snapshots.h"
#include "python/bind.h"

namespace ragfs::python {
namespace {

using py::arg;

// Typed access to keyword arguments. A missing or mistyped argument raises ValueError.
class KeywordArgs {
 public:
  // Raises TypeError for a keyword that is neither in `known` nor "ctx".
  KeywordArgs(const py::kwargs& kwargs, std::initializer_list<std::string_view> known) : kwargs_(kwargs) {
    for (const auto& item : kwargs) {
      const std::string_view name = text_of(item.first, "keyword");
      if (name == "ctx" || std::ranges::find(known, name) != known.end()) continue;
      throw py::type_error(fmt::format("unexpected keyword argument '{}'", name));
    }
  }

  bool has(const char* name) const { return kwargs_.contains(name) && !kwargs_[name].is_none(); }

  std::string text(const char* name) const {
    if (!kwargs_.contains(name)) reject(fmt::format("missing required kwarg: {}", name));
    const py::object value = kwargs_[name];
    if (!PyUnicode_Check(value.ptr())) reject(fmt::format("kwarg {} must be a string", name));
    return std::string(text_of(value, name));
  }
  std::optional<std::string> optional_text(const char* name) const {
    return has(name) ? std::optional(text(name)) : std::nullopt;
  }
  std::optional<uint64_t> number(const char* name) const {
    if (!has(name)) return std::nullopt;
    const py::object value = kwargs_[name];
    const bool valid = PyLong_Check(value.ptr()) && !PyBool_Check(value.ptr());
    if (!valid || number_of(value, name) < 0) reject(fmt::format("kwarg {} must be a non-negative integer", name));
    return static_cast<uint64_t>(number_of(value, name));
  }
  bool flag(const char* name) const {
    if (!has(name)) return false;
    if (!PyBool_Check(kwargs_[name].ptr())) reject(fmt::format("kwarg {} must be a bool", name));
    return kwargs_[name].ptr() == Py_True;
  }
  std::optional<std::vector<std::string>> texts(const char* name) const {
    if (!has(name)) return std::nullopt;
    const py::object value = kwargs_[name];
    std::vector<std::string> out;
    bool valid = PySequence_Check(value.ptr()) && !PyUnicode_Check(value.ptr());
    for (size_t i = 0; valid && i < py::len(value); ++i) {
      const py::object item = value[py::int_(i)];
      valid = PyUnicode_Check(item.ptr());
      if (valid) out.emplace_back(text_of(item, name));
    }
    if (!valid) reject(fmt::format("kwarg {} must be a list of strings", name));
    return out;
  }
  openviking::GitAuthor author() const { return {text("author_name"), text("author_email")}; }
  Context context() const { return context_of(has("ctx") ? py::object(kwargs_["ctx"]) : py::object(py::none())); }

 private:
  [[noreturn]] static void reject(const std::string& reason) { throw_error({"ValueError", reason}); }
  const py::kwargs& kwargs_;
};

openviking::GitSnapshots snapshots(BoundClient& self) {
  const std::string& base_dir = self.client->options().git_dir;
  if (base_dir.empty()) throw_error({"AGFSNotSupportedError", "git feature disabled"});
  return {*self.client, base_dir};
}

py::dict author_dict(const openviking::GitAuthor& author) {
  py::dict out;
  out["name"] = author.name;
  out["email"] = author.email;
  out["time_seconds"] = author.time_seconds;
  out["tz_offset_seconds"] = 0;
  return out;
}

py::dict commit_dict(const openviking::GitCommit& commit) {
  py::dict out;
  out["oid"] = commit.oid;
  out["tree"] = commit.tree;
  out["parents"] = commit.parents;
  out["author"] = author_dict(commit.author);
  out["committer"] = author_dict(commit.committer);
  out["message"] = commit.message;
  return out;
}

py::object git_commit(BoundClient& self, const py::kwargs& kwargs) {
  openviking::GitSnapshots git = snapshots(self);
  const KeywordArgs args(kwargs, {"account", "branch", "message", "paths", "author_name", "author_email"});
  openviking::CommitRequest request{args.text("account"), args.text("branch"), args.text("message"), args.author(),
                                    args.texts("paths")};
  const openviking::CommitResult result = value_or_throw(without_gil([&] { return git.commit(std::move(request)); }));
  py::dict out;
  out["result"] = result.created ? "created" : "noop";
  out["commit_oid"] = result.oid;
  if (result.created) out["changed"] = result.changed;
  out["ignored"] = result.ignored;
  return out;
}

py::dict plan_dict(const openviking::RestoreResult& result) {
  py::list to_write;
  for (const auto& [path, oid] : result.written) {
    py::dict item;
    item["path"] = path;
    item["oid"] = oid;
    to_write.append(item);
  }
  py::dict diff;
  diff["to_write"] = to_write;
  diff["to_delete"] = result.deleted;
  diff["unchanged"] = result.unchanged;
  return diff;
}

py::dict applied_dict(const openviking::RestoreResult& result) {
  py::dict out;
  out["new_commit_oid"] = result.created;
  out["source_commit"] = result.source;
  out["parent_commit"] = result.head;
  out["written"] = result.written.size();
  out["deleted"] = result.deleted.size();
  out["unchanged"] = result.unchanged.size();
  py::list written;
  for (const auto& [path, oid] : result.written) written.append(path);
  out["written_paths"] = written;
  out["deleted_paths"] = result.deleted;
  return out;
}

[[noreturn]] void throw_partial(const openviking::RestoreResult& result) {
  py::dict payload = applied_dict(result);
  payload["failed_writes"] = result.failed_writes;
  payload["failed_deletes"] = result.failed_deletes;
  const std::string text =
      fmt::format("restore writeback partial: {} write(s) and {} delete(s) failed after ref advanced to {}",
                  result.failed_writes.size(), result.failed_deletes.size(), result.created);
  const py::object type = py::module_::import("openviking.pyagfs.exceptions").attr("GitRestoreWritebackPartialError");
  PyErr_SetObject(type.ptr(), py::make_tuple(text, payload).ptr());
  throw py::error_already_set();
}

py::object git_restore(BoundClient& self, const py::kwargs& kwargs) {
  openviking::GitSnapshots git = snapshots(self);
  const KeywordArgs args(kwargs, {"account", "branch", "source_commit", "project_dir", "message", "dry_run",
                                  "author_name", "author_email"});
  const openviking::RestoreRequest request{
      args.text("account"),          args.text("branch"), args.text("source_commit"), args.optional_text("project_dir"),
      args.optional_text("message"), args.author(),       args.flag("dry_run")};
  const Context context = args.context();
  const openviking::RestoreResult result = value_or_throw(without_gil([&] { return git.restore(context, request); }));
  if (!result.failed_writes.empty() || !result.failed_deletes.empty()) throw_partial(result);
  py::dict out;
  if (!result.created.empty()) out = applied_dict(result);
  out["result"] = !result.created.empty() ? "applied" : request.dry_run ? "dry_run" : "noop";
  if (!result.created.empty()) return out;
  out["head"] = result.head;
  out["source"] = result.source;
  if (request.dry_run) out["diff"] = plan_dict(result);
  return out;
}

py::object git_show(BoundClient& self, const py::kwargs& kwargs) {
  const openviking::GitSnapshots git = snapshots(self);
  const KeywordArgs args(kwargs, {"account", "target_ref", "path", "max_blob_bytes"});
  const std::string account = args.text("account");
  const std::string reference = args.text("target_ref");
  const auto path = args.optional_text("path");
  const auto max_bytes = args.number("max_blob_bytes");
  if (path) value_or_throw(openviking::check_git_path(*path, "invalid path", "path"));
  const auto store = value_or_throw(git.store(account));
  const openviking::GitCommit commit = value_or_throw(without_gil([&] { return store->resolve(reference); }));
  if (!path) return commit_dict(commit);
  const auto entry = value_or_throw(store->find(commit.tree, *path));
  if (!entry) throw_error({"AGFSPathNotFoundError", fmt::format("path not found in tree: {}", *path)});
  if (entry->is_dir) {
    throw_error({"AGFSInvalidOperationError", fmt::format("path is a directory, not a file: {}", *path)});
  }
  const std::string content = value_or_throw(without_gil([&] { return store->read_file(entry->oid, max_bytes); }));
  py::dict out;
  out["oid"] = entry->oid;
  out["size"] = content.size();
  out["bytes"] = bytes_object(content);
  return out;
}

py::object git_log(BoundClient& self, const py::kwargs& kwargs) {
  constexpr uint64_t kDefaultLimit = 20;
  const openviking::GitSnapshots git = snapshots(self);
  const KeywordArgs args(kwargs, {"account", "branch", "limit", "paths"});
  const std::string account = args.text("account");
  const std::string branch = args.text("branch");
  const uint64_t limit = args.number("limit").value_or(kDefaultLimit);
  const auto paths = args.texts("paths").value_or(std::vector<std::string>());
  const auto commits = value_or_throw(without_gil([&] { return git.log(account, branch, limit, paths); }));
  py::list out;
  for (const openviking::GitCommit& commit : commits) out.append(commit_dict(commit));
  return out;
}

py::object git_diff_paths(BoundClient& self, const py::kwargs& kwargs) {
  const openviking::GitSnapshots git = snapshots(self);
  const KeywordArgs args(kwargs, {"account", "head", "base", "paths"});
  const std::string account = args.text("account");
  const std::string head = args.text("head");
  const auto base = args.optional_text("base");
  const auto directories = args.texts("paths").value_or(std::vector<std::string>());
  return py::cast(value_or_throw(without_gil([&] { return git.diff(account, base, head, directories); })));
}

py::object git_diff_text(BoundClient&, py::handle before, py::handle after, py::handle fromfile, py::handle tofile,
                         py::handle, py::handle) {
  const py::object lines = py::module_::import("difflib").attr("unified_diff")(
      before.attr("splitlines")(true), after.attr("splitlines")(true), fromfile, tofile);
  return py::str("").attr("join")(lines);
}

}  // namespace

void bind_git(ClientClass& type) {
  type.def("git_commit", git_commit);
  type.def("git_restore", git_restore);
  type.def("git_show", git_show);
  type.def("git_log", git_log);
  type.def("git_diff_paths", git_diff_paths);
  type.def("git_diff_text", git_diff_text, py::kw_only(), arg("before"), arg("after"), arg("fromfile"), arg("tofile"),
           arg("timeout_ms") = 500, arg("max_output_bytes") = 20 << 20);
}

}  // namespace ragfs::python
