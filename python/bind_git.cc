// The git_* methods of RAGFSBindingClient. They take keyword arguments and validate them as upstream does.
#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <type_traits>
#include <utility>

#include "openviking/snapshots/git_snapshots.h"
#include "openviking/snapshots/text_diff.h"
#include "python/bind.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::python {
namespace {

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

  // Valid as long as the keyword arguments.
  std::string_view view(const char* name) const {
    if (!kwargs_.contains(name)) reject(fmt::format("missing required kwarg: {}", name));
    const std::optional<std::string_view> text = utf8_of(py::object(kwargs_[name]));
    if (!text) reject(fmt::format("kwarg {} must be a string", name));
    return *text;
  }
  std::string text(const char* name) const { return std::string(view(name)); }
  std::optional<std::string> optional_text(const char* name) const {
    return has(name) ? std::optional(text(name)) : std::nullopt;
  }
  std::optional<uint64_t> number(const char* name) const {
    if (!has(name)) return std::nullopt;
    const py::object value = kwargs_[name];
    const uint64_t number = PyLong_AsUnsignedLongLong(value.ptr());
    if (PyErr_Occurred() == nullptr) return number;
    PyErr_Clear();
    reject(fmt::format("kwarg {} must be a non-negative integer", name));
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
      const std::optional<std::string_view> text = utf8_of(item);
      valid = text.has_value();
      if (valid) out.emplace_back(*text);
    }
    if (!valid) reject(fmt::format("kwarg {} must be a list of strings", name));
    return out;
  }
  openviking::GitAuthor author() const { return {text("author_name"), text("author_email")}; }
  // The `ctx` argument, with the account of the `account` argument.
  Context context() const {
    Context ctx = context_of(has("ctx") ? py::object(kwargs_["ctx"]) : py::object(py::none()));
    ctx.account = text("account");
    return ctx;
  }

 private:
  // Returns nothing unless `object` is a str without lone surrogates.
  static std::optional<std::string_view> utf8_of(py::handle object) {
    Py_ssize_t size = 0;
    const char* const text = PyUnicode_AsUTF8AndSize(object.ptr(), &size);
    if (text != nullptr) return std::string_view(text, static_cast<size_t>(size));
    PyErr_Clear();
    return std::nullopt;
  }
  [[noreturn]] static void reject(const std::string& reason) { throw_error({"ValueError", reason}); }
  const py::kwargs& kwargs_;
};

using openviking::GitSnapshots;

void require_git(const BoundClient& self) {
  if (!self.client->options().git.enabled) throw_error({"AGFSNotSupportedError", "git feature disabled"});
}

// Calls `function` with the snapshots of ctx.account, without the GIL, and raises its error.
template <typename Function>
auto with_snapshots(BoundClient& self, const Context& ctx, const Function& function) {
  return value_or_throw(without_gil([&]() -> std::invoke_result_t<Function, GitSnapshots&> {
    ClientResult<GitSnapshots> git = GitSnapshots::open(*self.client, ctx);
    RAGFS_RETURN_IF_ERROR(git);
    return function(*git);
  }));
}

// The next two functions accept file names that are not valid UTF-8.
py::list text_list(const std::vector<std::string>& texts) {
  py::list out;
  for (const std::string& text : texts) out.append(text_object(text));
  return out;
}

py::list pair_list(const std::vector<std::pair<std::string, std::string>>& pairs) {
  py::list out;
  for (const auto& [first, second] : pairs) out.append(py::make_tuple(text_object(first), text_object(second)));
  return out;
}

py::dict author_dict(const openviking::GitAuthor& author) {
  py::dict out;
  out["name"] = text_object(author.name);
  out["email"] = text_object(author.email);
  out["time_seconds"] = author.time_seconds;
  out["tz_offset_seconds"] = author.tz_offset_seconds;
  return out;
}

py::dict commit_dict(const openviking::GitCommit& commit) {
  py::dict out;
  out["oid"] = commit.oid;
  out["tree"] = commit.tree;
  out["parents"] = commit.parents;
  out["author"] = author_dict(commit.author);
  out["committer"] = author_dict(commit.committer);
  out["message"] = text_object(commit.message);
  return out;
}

py::object git_commit(BoundClient& self, const py::kwargs& kwargs) {
  require_git(self);
  const KeywordArgs args(kwargs, {"account", "branch", "message", "paths", "author_name", "author_email"});
  const Context ctx = args.context();
  const openviking::CommitRequest request{args.text("branch"), args.text("message"), args.author(),
                                          args.texts("paths")};
  const auto result = with_snapshots(self, ctx, [&](GitSnapshots& git) { return git.commit(request); });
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
    item["path"] = text_object(path);
    item["oid"] = oid;
    to_write.append(item);
  }
  py::dict diff;
  diff["to_write"] = to_write;
  diff["to_delete"] = text_list(result.deleted);
  diff["unchanged"] = text_list(result.unchanged);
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
  for (const auto& [path, oid] : result.written) written.append(text_object(path));
  out["written_paths"] = written;
  out["deleted_paths"] = text_list(result.deleted);
  return out;
}

// For a restore that advanced the branch but could not write or delete some of the files.
[[noreturn]] void throw_partial(const openviking::RestoreResult& result) {
  // A signal that arrived during the writes is still pending. Its exception must not replace the list of failures.
  std::optional<py::error_already_set> interrupt;
  if (PyErr_CheckSignals() != 0) interrupt.emplace();
  py::dict payload = applied_dict(result);
  payload["failed_writes"] = pair_list(result.failed_writes);
  payload["failed_deletes"] = pair_list(result.failed_deletes);
  const std::string text =
      fmt::format("restore writeback partial: {} write(s) and {} delete(s) failed after ref advanced to {}",
                  result.failed_writes.size(), result.failed_deletes.size(), result.created);
  const py::object type = exception_class("GitRestoreWritebackPartialError");
  py::object exception = call_python(type, text, payload);
  if (interrupt) {
    PyException_SetCause(interrupt->value().ptr(), exception.release().ptr());
    throw *interrupt;
  }
  PyErr_SetObject(type.ptr(), exception.ptr());
  throw py::error_already_set();
}

// The key "result" determines the other keys: "applied" has those of applied_dict(), "noop" has "head" and "source",
// and "dry_run" has these two and "diff".
py::object git_restore(BoundClient& self, const py::kwargs& kwargs) {
  require_git(self);
  const KeywordArgs args(kwargs, {"account", "branch", "source_commit", "project_dir", "message", "dry_run",
                                  "author_name", "author_email"});
  const Context ctx = args.context();
  const openviking::RestoreRequest request{.branch = args.text("branch"),
                                           .source = args.text("source_commit"),
                                           .directory = args.optional_text("project_dir"),
                                           .message = args.optional_text("message"),
                                           .author = args.author(),
                                           .dry_run = args.flag("dry_run")};
  const auto result = with_snapshots(self, ctx, [&](GitSnapshots& git) { return git.restore(request); });
  if (!result.failed_writes.empty() || !result.failed_deletes.empty()) throw_partial(result);
  // `created` is the ID of the new commit. It is empty for a dry run, or if nothing had to change.
  if (!result.created.empty()) {
    py::dict applied = applied_dict(result);
    applied["result"] = "applied";
    return applied;
  }
  py::dict out;
  out["result"] = request.dry_run ? "dry_run" : "noop";
  out["head"] = result.head;
  out["source"] = result.source;
  if (request.dry_run) out["diff"] = plan_dict(result);
  return out;
}

py::object git_show(BoundClient& self, const py::kwargs& kwargs) {
  require_git(self);
  const KeywordArgs args(kwargs, {"account", "target_ref", "path", "max_blob_bytes"});
  const Context ctx = args.context();
  const std::string reference = args.text("target_ref");
  const auto path = args.optional_text("path");
  const uint64_t max_bytes = args.number("max_blob_bytes").value_or(UINT64_MAX);
  if (!path) {
    return commit_dict(with_snapshots(self, ctx, [&](GitSnapshots& git) { return git.show_commit(reference); }));
  }
  const auto file =
      with_snapshots(self, ctx, [&](GitSnapshots& git) { return git.show_file(reference, *path, max_bytes); });
  py::dict out;
  out["oid"] = file.oid;
  out["size"] = file.blob->data.size();
  out["bytes"] = bytes_object(file.blob->data);
  return out;
}

py::object git_log(BoundClient& self, const py::kwargs& kwargs) {
  constexpr uint64_t kDefaultLimit = 20;
  require_git(self);
  const KeywordArgs args(kwargs, {"account", "branch", "limit", "paths"});
  const Context ctx = args.context();
  const std::string branch = args.text("branch");
  const uint64_t limit = args.number("limit").value_or(kDefaultLimit);
  const auto paths = args.texts("paths").value_or(std::vector<std::string>());
  const auto commits = with_snapshots(self, ctx, [&](GitSnapshots& git) { return git.log(branch, limit, paths); });
  py::list out;
  for (const openviking::GitCommit& commit : commits) out.append(commit_dict(commit));
  return out;
}

// Returns a list of (path, change) tuples, where the change is "added", "modified" or "deleted".
py::object git_diff_paths(BoundClient& self, const py::kwargs& kwargs) {
  require_git(self);
  const KeywordArgs args(kwargs, {"account", "head", "base", "paths"});
  const Context ctx = args.context();
  const std::string head = args.text("head");
  const auto base = args.optional_text("base");
  const auto directories = args.texts("paths").value_or(std::vector<std::string>());
  return pair_list(with_snapshots(self, ctx, [&](GitSnapshots& git) { return git.diff(base, head, directories); }));
}

// Compares two strings and uses no repository, so it also works if git is disabled in the configuration.
py::object git_diff_text(BoundClient&, const py::kwargs& kwargs) {
  const KeywordArgs args(kwargs, {"before", "after", "fromfile", "tofile", "timeout_ms", "max_output_bytes"});
  openviking::DiffRequest request{args.view("before"), args.view("after"), args.view("fromfile"), args.view("tofile")};
  request.timeout_ms = args.number("timeout_ms").value_or(request.timeout_ms);
  request.max_output_bytes = args.number("max_output_bytes").value_or(request.max_output_bytes);
  return py::str(value_or_throw(without_gil([&] { return openviking::unified_diff(request); })));
}

}  // namespace

void bind_git(ClientClass& type) {
  type.def("git_commit", git_commit);
  type.def("git_restore", git_restore);
  type.def("git_show", git_show);
  type.def("git_log", git_log);
  type.def("git_diff_paths", git_diff_paths);
  type.def("git_diff_text", git_diff_text);
}

}  // namespace ragfs::python
