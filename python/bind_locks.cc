// Path-lock methods of RAGFSBindingClient.
// OpenViking's API calls a lock set (lock_manager.h) a "lease", and so do these bindings.
//
// An "exact" lock covers one path, a "tree" lock also its subtree. An owned lease dict has the ownership_ref that
// release, refresh and handoff require; a borrowed one lacks it. A handoff parks a lease, with its locks, until another
// task or process adopts it. `ctx` only names the account under which pathlock_observe() reports a lease.
#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <utility>

#include "python/async_locks.h"
#include "python/bind.h"
#include "ragfs/locks/borrowed_lock_status.h"
#include "ragfs/locks/manager/lock_token.h"

namespace ragfs::python {
namespace {

using py::arg;

// Paths to lock, each with a flag that is true if the lock covers the path's subtree.
using LockTargets = std::vector<std::pair<std::string, bool>>;

int64_t timeout_ms_of(py::handle timeout_secs) {
  const double secs = seconds_of(timeout_secs, "timeout_secs");
  if (!std::isfinite(secs) || secs < 0) {
    throw_error({"ValueError", "timeout_secs must be a finite non-negative number"});
  }
  constexpr double kMsPerSec = 1000;
  constexpr double kMaxMs = 1e12;
  return static_cast<int64_t>(std::min(secs * kMsPerSec, kMaxMs));
}

template <typename T>
T lock_value_or_throw(Result<T> result) {
  if (!result) throw_error(openviking::to_lock_error(result.error()));
  if constexpr (!std::is_void_v<T>) return std::move(*result);
}

// The warning of a failed release is written without the GIL too, because the log may block.
template <typename Release>
void release_or_throw(const Release& release) {
  lock_value_or_throw(without_gil([&] { return openviking::as_module_release(release()); }));
}

LockCaller caller_of(py::handle ctx) { return {.account_id = context_of(ctx).account}; }

// Returns the reference of the lease whose owner a new lease joins; "" for None.
std::string owner_lease_of(BoundClient& self, py::handle owner) {
  if (owner.is_none()) return {};
  LeaseArgument lease = owned_lease_of(owner);
  if (self.client->locks().rules().is_from_0_5_3()) {
    (void)lock_value_or_throw(self.lock_manager().describe(lease.lease_ref, lease.ownership_ref));
  }
  return std::move(lease.lease_ref);
}

// Raises an error unless the installed OpenViking has `method`.
void require_holders(BoundClient& self, std::string_view method) {
  if (self.client->locks().rules().has_holders()) return;
  throw_error({"ValueError", fmt::format("{} needs the path locks of OpenViking 0.5.4 or later", method)});
}

// Validates the paths and returns their lock requests.
std::vector<LockRequest> requests_of(BoundClient& self, const LockTargets& targets) {
  if (targets.empty()) throw_error({"ValueError", "pathlock request batch must not be empty"});
  std::vector<LockRequest> requests;
  for (const auto& [path, tree] : targets) {
    requests.push_back(value_or_throw(without_gil([&] { return self.client->locks().request_for(path, tree); })));
  }
  return requests;
}

LockTargets batch_of(py::handle batch) {
  if (!PyList_Check(batch.ptr()) && !PyTuple_Check(batch.ptr())) {
    throw_type_error("argument 'requests': object cannot be cast as 'Sequence'");
  }
  LockTargets targets;
  for (const py::object item : py::reinterpret_borrow<py::sequence>(batch)) {
    if (!PyDict_Check(item.ptr())) throw_error({"ValueError", "pathlock request must be a dict"});
    const auto request = py::reinterpret_borrow<py::dict>(item);
    const auto text = [&](const char* key) {
      const bool is_text = request.contains(key) && PyUnicode_Check(request[key].ptr());
      return is_text ? std::string(text_of(request[key], key)) : std::string();
    };
    const std::string path = text("path");
    if (!path.starts_with('/')) {
      throw_error({"ValueError", "pathlock request.path must be an absolute path"});
    }
    const std::string kind = text("kind");
    if (kind != "exact" && kind != "tree") {
      throw_error({"ValueError", "pathlock request.kind must be 'exact' or 'tree'"});
    }
    targets.emplace_back(path, kind == "tree");
  }
  return targets;
}

py::object acquire(BoundClient& self, py::handle ctx, const LockTargets& targets, py::handle timeout_secs,
                   py::handle owner) {
  const LockCaller caller = caller_of(ctx);
  const int64_t asked_ms = timeout_ms_of(timeout_secs);
  const std::string owner_lease = owner_lease_of(self, owner);
  std::vector<LockRequest> requests = requests_of(self, targets);
  const int64_t timeout_ms = openviking::lock_set_timeout_ms(requests, asked_ms);
  auto lease =
      without_gil([&] { return self.client->locks().acquire(std::move(requests), timeout_ms, owner_lease, caller); });
  return lease_dict(value_or_throw(std::move(lease)), true);
}

py::object acquire_async(const std::shared_ptr<BoundClient>& self, const LockCaller& caller, py::handle requests,
                         py::handle timeout_secs, py::handle owner) {
  const auto targets = batch_of(requests);
  const int64_t asked_ms = timeout_ms_of(timeout_secs);
  const std::string owner_lease = owner_lease_of(*self, owner);
  // A child of fork() does not inherit the threads, so it needs its own AsyncLocks.
  if (self->async_locks->is_inherited()) self->async_locks = make_async_locks(self);
  std::vector<LockRequest> locks = requests_of(*self, targets);
  const int64_t timeout_ms = openviking::lock_set_timeout_ms(locks, asked_ms);
  return self->async_locks->acquire(self, std::move(locks), timeout_ms, owner_lease, caller);
}

py::object reacquire_async(const std::shared_ptr<BoundClient>& self, py::handle ctx, py::handle requests,
                           py::handle owner_id, py::handle timeout_secs) {
  require_holders(*self, "pathlock_reacquire_batch_async");
  LockCaller caller = caller_of(ctx);
  caller.owner_id = text_of(owner_id, "owner_id");
  if (!is_valid_lock_id(caller.owner_id)) {
    throw_error({"ValueError",
                 "invalid lock request: invalid recovery owner_id; it must not be empty, and must have no ':', '|', "
                 "',' or control character"});
  }
  return acquire_async(self, caller, requests, timeout_secs, py::none());
}

LockTargets targets_of(py::handle paths, const char* argument, bool tree) {
  LockTargets targets;
  for (std::string& path : texts_of(paths, argument)) targets.emplace_back(std::move(path), tree);
  return targets;
}

void bind_acquire(ClientClass& type) {
  const py::none none;
  for (const bool tree : {false, true}) {
    type.def(
        tree ? "pathlock_acquire_tree" : "pathlock_acquire_exact",
        [tree](BoundClient& self, py::handle ctx, py::handle path, py::handle timeout, py::handle owner) {
          return acquire(self, ctx, {{std::string(text_of(path, "path")), tree}}, timeout, owner);
        },
        arg("ctx"), arg("path"), arg("timeout_secs") = 0.0, arg("owner_lease_ref") = none);
    type.def(
        tree ? "pathlock_acquire_tree_batch" : "pathlock_acquire_exact_batch",
        [tree](BoundClient& self, py::handle ctx, py::handle paths, py::handle timeout, py::handle owner) {
          return acquire(self, ctx, targets_of(paths, "paths", tree), timeout, owner);
        },
        arg("ctx"), arg("paths"), arg("timeout_secs") = 0.0, arg("owner_lease_ref") = none);
  }
  type.def(
      "pathlock_acquire_exact_tree_batch",
      [](BoundClient& self, py::handle ctx, py::handle exact, py::handle tree, py::handle timeout, py::handle owner) {
        auto targets = targets_of(exact, "exact_paths", false);
        for (auto& item : targets_of(tree, "tree_paths", true)) targets.push_back(std::move(item));
        return acquire(self, ctx, targets, timeout, owner);
      },
      arg("ctx"), arg("exact_paths"), arg("tree_paths"), arg("timeout_secs") = 0.0, arg("owner_lease_ref") = none);
  type.def(
      "pathlock_acquire_batch",
      [](BoundClient& self, py::handle ctx, py::handle requests, py::handle timeout, py::handle owner) {
        return acquire(self, ctx, batch_of(requests), timeout, owner);
      },
      arg("ctx"), arg("requests"), arg("timeout_secs") = 0.0, arg("owner_lease_ref") = none);
  type.def(
      "pathlock_acquire_batch_async",
      [](const std::shared_ptr<BoundClient>& self, py::handle ctx, py::handle requests, py::handle timeout,
         py::handle owner) { return acquire_async(self, caller_of(ctx), requests, timeout, owner); },
      arg("ctx"), arg("requests"), arg("timeout_secs") = 0.0, arg("owner_lease_ref") = none);
  type.def("pathlock_reacquire_batch_async", reacquire_async, arg("ctx"), arg("requests"), arg("owner_id"),
           arg("timeout_secs") = 0.0);
}

py::object as_borrowed(BoundClient& self, py::handle, py::handle owned) {
  const LeaseArgument lease = owned_lease_of(owned);
  return lease_dict(lock_value_or_throw(self.lock_manager().describe(lease.lease_ref, lease.ownership_ref)), false);
}

py::object to_handoff(BoundClient& self, py::handle, py::handle owned) {
  const LeaseArgument argument = owned_lease_of(owned);
  const LockSetRef lease = lock_value_or_throw(without_gil(
      [&] { return self.lock_manager().describe_for_handoff(argument.lease_ref, argument.ownership_ref); }));
  const LockProtocol& rules = self.client->locks().rules();
  py::dict out;
  if (rules.has_holders()) out["holder_id"] = lease.lease_ref;
  out["lease_ref"] = lease.lease_ref;
  out["owner_id"] = lease.owner_id;
  if (rules.is_from_0_5_3()) out["handle_mode"] = rules.handle_mode();
  py::list paths;
  py::list covered;
  for (const LockRequest& request : lease.covered) {
    paths.append(request.lock_path);
    py::dict item;
    item["path"] = request.path;
    item["kind"] = request.tree ? "tree" : "exact";
    covered.append(item);
  }
  out["lock_paths"] = paths;
  out["covered_paths"] = covered;
  return out;
}

py::dict handoff_dict_of(py::handle handoff) {
  if (!PyDict_Check(handoff.ptr())) throw_type_error("argument 'handoff_ref': object cannot be cast as 'dict'");
  return py::reinterpret_borrow<py::dict>(handoff);
}

// Returns nothing if the field is missing or None.
std::optional<std::string> field_of(const py::dict& handoff, const char* key) {
  return handoff.contains(key) ? optional_text(handoff[key], key) : std::nullopt;
}

py::object adopt(BoundClient& self, py::handle ctx, py::handle handoff) {
  const LockCaller caller = caller_of(ctx);
  const py::dict dict = handoff_dict_of(handoff);
  const auto text = [&](const char* key) {
    return dict.contains(key) ? std::string(text_of(dict[key], key)) : std::string();
  };
  // "handle_id" is the legacy name of "owner_id", which upstream still accepts.
  const std::string owner = dict.contains("owner_id") ? text("owner_id") : text("handle_id");
  if (owner.empty()) throw_error({"ValueError", "handoff_ref.owner_id or handoff_ref.handle_id required"});
  if (!dict.contains("lock_paths")) throw_error({"ValueError", "handoff_ref.lock_paths required"});
  LockHandoff request{.lease_ref = field_of(dict, "lease_ref").value_or(""),
                      .owner_id = owner,
                      .lock_paths = texts_of(dict["lock_paths"], "lock_paths"),
                      .covered = {},
                      .handle_mode = field_of(dict, "handle_mode").value_or(""),
                      .holder_id = field_of(dict, "holder_id")};
  if (!request.handle_mode.empty() && request.handle_mode != "lock_path" && request.handle_mode != "logical_path") {
    throw_error({"ValueError", "invalid handoff handle_mode; expected 'lock_path' or 'logical_path'"});
  }
  if (dict.contains("covered_paths") && !dict["covered_paths"].is_none()) {
    for (auto& [path, tree] : batch_of(dict["covered_paths"])) request.covered.push_back({std::move(path), tree, {}});
  }
  return lease_dict(value_or_throw(without_gil([&] { return self.client->locks().adopt(request, caller); })), true);
}

void abandon_handoff(BoundClient& self, py::handle /*ctx*/, py::handle handoff) {
  const py::dict dict = handoff_dict_of(handoff);
  const std::optional<std::string> holder = field_of(dict, "holder_id");
  if (!holder) return;  // an older process has sent it, so this one has not parked its lease
  const std::optional<std::string> owner = field_of(dict, "owner_id");
  if (!owner) throw_error({"ValueError", "handoff_ref.owner_id required"});
  if (field_of(dict, "lease_ref") != holder) throw_error({"ValueError", "handoff holder_id must match lease_ref"});
  release_or_throw([&] { return self.lock_manager().abandon(*holder, *owner); });
}

const char* refresh(BoundClient& self, py::handle /*ctx*/, py::handle owned) {
  const LeaseArgument lease = owned_lease_of(owned);
  LockManager& manager = self.lock_manager();
  const LockStatus status =
      lock_value_or_throw(without_gil([&] { return manager.refresh(lease.lease_ref, lease.ownership_ref); }));
  if (status == LockStatus::held) return "refreshed";
  // A holder that is still valid has met only an error of the storage.
  return manager.describe(lease.lease_ref, lease.ownership_ref) ? "failed" : "lost";
}

py::object observe(BoundClient& self, py::handle ctx, py::handle account_scope) {
  const LockCaller caller = caller_of(ctx);
  const LockReport report = flag_of(account_scope, "account_scope") ? self.lock_manager().report(caller.account_id)
                                                                    : self.lock_manager().report();
  py::list conflicts;
  for (const LockConflict& conflict : report.conflicts) {
    py::dict item;
    item["lock_path"] = conflict.lock_path;
    item["conflicting_owner"] = conflict.owner;
    item["conflicting_kind"] = conflict.tree ? "Tree" : "Exact";
    conflicts.append(item);
  }
  py::dict out;
  out["active_locks"] = report.active;
  out["waiting_locks"] = report.waiting;
  out["stale_locks_removed"] = report.stale_removed;
  out["conflicts"] = conflicts;
  return out;
}

// `observed` is a result of the lender's pathlock_observe(). A later OpenViking may omit any of its keys.
void answer_figures(BorrowedLockStatus& status, const py::dict& observed, uint64_t refused, uint64_t waits,
                    uint64_t wait_ns) {
  const auto count = [&](const char* key) { return observed.attr("get")(key, 0).cast<uint64_t>(); };
  BorrowedLockFigures figures{.active = count("active_locks"),
                              .refused = refused,
                              .stale_removed = count("stale_locks_removed"),
                              .waits = {.waits = waits, .wait_ns = wait_ns, .waiting = count("waiting_locks")}};
  for (const py::handle item : observed.attr("get")("conflicts", py::tuple())) {
    const auto text = [&](const char* key) { return item.attr("get")(key, "").cast<std::string>(); };
    figures.conflicts.push_back({.lock_path = text("lock_path"),
                                 .owner = text("conflicting_owner"),
                                 .tree = text("conflicting_kind") == "Tree"});
  }
  status.answer_figures(std::move(figures));
}

}  // namespace

void bind_lock_status(py::module_& module, ClientClass& type) {
  using Question = BorrowedLockStatus::Question;
  const auto waiter = [](Question question) {
    return [question](BorrowedLockStatus& status) {
      return without_gil_or_signals([&] { return status.wait_for(question); });
    };
  };
  py::class_<BorrowedLockStatus, std::shared_ptr<BorrowedLockStatus>>(module, "_LockStatus")
      .def("has_server", &BorrowedLockStatus::has_server)
      .def("set_server", &BorrowedLockStatus::set_server, arg("name"))
      .def("wait_for_figures_question", waiter(Question::figures))
      .def("wait_for_health_question", waiter(Question::health))
      .def("answer_figures", answer_figures, arg("observed"), arg("refused"), arg("waits"), arg("wait_ns"))
      .def("answer_health", &BorrowedLockStatus::answer_health, arg("failure"));
  type.def("_lock_status", [](BoundClient& self) { return self.client->instance().locks().borrowed(); });
}

void bind_locks(ClientClass& type) {
  bind_acquire(type);
  type.def("pathlock_as_borrowed", as_borrowed, arg("ctx"), arg("owned_lease_ref"));
  type.def("pathlock_refresh", refresh, arg("ctx"), arg("owned_lease_ref"));
  type.def(
      "pathlock_release",
      [](BoundClient& self, py::handle, py::handle owned) {
        const LeaseArgument lease = owned_lease_of(owned);
        release_or_throw([&] { return self.lock_manager().release(lease.lease_ref, lease.ownership_ref); });
      },
      arg("ctx"), arg("owned_lease_ref"));
  type.def(
      "pathlock_release_selected",
      [](BoundClient& self, py::handle, py::handle owned, py::handle lock_paths) {
        const LeaseArgument lease = owned_lease_of(owned);
        const auto paths = texts_of(lock_paths, "lock_paths");
        release_or_throw(
            [&] { return self.lock_manager().release_selected(lease.lease_ref, lease.ownership_ref, paths); });
      },
      arg("ctx"), arg("owned_lease_ref"), arg("lock_paths"));
  type.def("pathlock_to_handoff", to_handoff, arg("ctx"), arg("owned_lease_ref"));
  type.def(
      "pathlock_handoff",
      [](BoundClient& self, py::handle, py::handle owned) {
        const LeaseArgument lease = owned_lease_of(owned);
        lock_value_or_throw(
            without_gil([&] { return self.lock_manager().hand_off(lease.lease_ref, lease.ownership_ref); }));
      },
      arg("ctx"), arg("owned_lease_ref"));
  type.def("pathlock_adopt", adopt, arg("ctx"), arg("handoff_ref"));
  type.def("pathlock_abandon", abandon_handoff, arg("ctx"), arg("handoff_ref"));
  type.def("pathlock_handle_mode", [](BoundClient& self) { return self.client->locks().rules().handle_mode(); });
  type.def(
      "pathlock_is_locked",
      [](BoundClient& self, py::handle, py::handle path, py::handle ignore_stale) {
        const bool live_only = flag_of(ignore_stale, "ignore_stale");
        const LockRequest request = requests_of(self, {{std::string(text_of(path, "path")), false}}).front();
        const Result<bool> locked = without_gil([&] { return self.lock_manager().is_locked(request.path, live_only); });
        if (!locked) throw_error({"RuntimeError", locked.error().message});  // upstream's class, for this method only
        return *locked;
      },
      arg("ctx"), arg("path"), arg("ignore_stale") = true);
  type.def("pathlock_observe", observe, arg("ctx") = py::none(), arg("account_scope") = false);
}

}  // namespace ragfs::python
