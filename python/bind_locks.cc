// Path-lock methods of RAGFSBindingClient.
// OpenViking's API calls a lock set (lock_manager.h) a "lease", and so do these bindings.
//
// An "exact" lock covers one path, a "tree" lock also its subtree. An owned lease dict has the ownership_ref that
// release, refresh and handoff require; a borrowed one lacks it. A handoff parks a lease, with its locks, until another
// task or process adopts it. `ctx` is unused; some methods call context_of() only to check its type.
#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <utility>

#include "python/async_locks.h"
#include "python/bind.h"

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

// Returns the reference of the lease whose owner a new lease joins; "" for None.
std::string owner_lease_of(py::handle owner) {
  return owner.is_none() ? std::string() : owned_lease_of(owner).lease_ref;
}

template <typename T>
T lock_value_or_throw(Result<T> result) {
  if (!result) throw_error(openviking::to_lock_error(result.error()));
  if constexpr (!std::is_void_v<T>) return std::move(*result);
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
  (void)context_of(ctx);
  const int64_t asked_ms = timeout_ms_of(timeout_secs);
  const std::string owner_lease = owner_lease_of(owner);
  std::vector<LockRequest> requests = requests_of(self, targets);
  const int64_t timeout_ms = openviking::lock_set_timeout_ms(requests, asked_ms);
  auto lease = without_gil([&] { return self.client->locks().acquire(std::move(requests), timeout_ms, owner_lease); });
  return lease_dict(value_or_throw(std::move(lease)), true);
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
         py::handle owner) {
        (void)context_of(ctx);
        const auto targets = batch_of(requests);
        const int64_t asked_ms = timeout_ms_of(timeout);
        const std::string owner_lease = owner_lease_of(owner);
        // A child of fork() does not inherit the threads, so it needs its own AsyncLocks.
        if (self->async_locks->is_inherited()) self->async_locks = make_async_locks(self);
        std::vector<LockRequest> locks = requests_of(*self, targets);
        const int64_t timeout_ms = openviking::lock_set_timeout_ms(locks, asked_ms);
        return self->async_locks->acquire(self, std::move(locks), timeout_ms, owner_lease);
      },
      arg("ctx"), arg("requests"), arg("timeout_secs") = 0.0, arg("owner_lease_ref") = none);
}

py::object as_borrowed(BoundClient& self, py::handle, py::handle owned) {
  const LeaseArgument lease = owned_lease_of(owned);
  return lease_dict(lock_value_or_throw(self.lock_manager().describe(lease.lease_ref, lease.ownership_ref)), false);
}

py::object to_handoff(BoundClient& self, py::handle, py::handle owned) {
  const LeaseArgument argument = owned_lease_of(owned);
  const LockSetRef lease =
      lock_value_or_throw(self.lock_manager().describe_for_handoff(argument.lease_ref, argument.ownership_ref));
  py::dict out;
  out["lease_ref"] = lease.lease_ref;
  out["owner_id"] = lease.owner_id;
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

py::object adopt(BoundClient& self, py::handle, py::handle handoff) {
  if (!PyDict_Check(handoff.ptr())) throw_type_error("argument 'handoff_ref': object cannot be cast as 'dict'");
  const auto dict = py::reinterpret_borrow<py::dict>(handoff);
  const auto text = [&](const char* key) {
    return dict.contains(key) ? std::string(text_of(dict[key], key)) : std::string();
  };
  // "handle_id" is the legacy name of "owner_id", which upstream still accepts.
  const std::string owner = dict.contains("owner_id") ? text("owner_id") : text("handle_id");
  if (owner.empty()) throw_error({"ValueError", "handoff_ref.owner_id or handoff_ref.handle_id required"});
  if (!dict.contains("lock_paths")) throw_error({"ValueError", "handoff_ref.lock_paths required"});
  LockHandoff request{.lease_ref = dict.contains("lease_ref") && !dict["lease_ref"].is_none() ? text("lease_ref") : "",
                      .owner_id = owner,
                      .lock_paths = texts_of(dict["lock_paths"], "lock_paths"),
                      .covered = {}};
  if (dict.contains("covered_paths") && !dict["covered_paths"].is_none()) {
    for (auto& [path, tree] : batch_of(dict["covered_paths"])) request.covered.push_back({std::move(path), tree, {}});
  }
  return lease_dict(lock_value_or_throw(without_gil([&] { return self.lock_manager().adopt(request); })), true);
}

py::object observe(BoundClient& self, py::handle ctx) {
  (void)context_of(ctx);
  const LockReport report = self.lock_manager().report();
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

}  // namespace

void bind_locks(ClientClass& type) {
  bind_acquire(type);
  type.def("pathlock_as_borrowed", as_borrowed, arg("ctx"), arg("owned_lease_ref"));
  type.def(
      "pathlock_refresh",
      [](BoundClient& self, py::handle, py::handle owned) {
        const LeaseArgument lease = owned_lease_of(owned);
        const LockStatus status = lock_value_or_throw(
            without_gil([&] { return self.lock_manager().refresh(lease.lease_ref, lease.ownership_ref); }));
        return status == LockStatus::held ? "refreshed" : "failed";
      },
      arg("ctx"), arg("owned_lease_ref"));
  type.def(
      "pathlock_release",
      [](BoundClient& self, py::handle, py::handle owned) {
        const LeaseArgument lease = owned_lease_of(owned);
        lock_value_or_throw(
            without_gil([&] { return self.lock_manager().release(lease.lease_ref, lease.ownership_ref); }));
      },
      arg("ctx"), arg("owned_lease_ref"));
  type.def(
      "pathlock_release_selected",
      [](BoundClient& self, py::handle, py::handle owned, py::handle lock_paths) {
        const LeaseArgument lease = owned_lease_of(owned);
        const auto paths = texts_of(lock_paths, "lock_paths");
        lock_value_or_throw(without_gil(
            [&] { return self.lock_manager().release_selected(lease.lease_ref, lease.ownership_ref, paths); }));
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
  type.def("pathlock_observe", observe, arg("ctx") = py::none());
}

}  // namespace ragfs::python
