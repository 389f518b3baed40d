// LockRequest, LockConflict and LockHandoff: the arguments and results of path-lock calls. Thread-safety: values.
#pragma once

#include <string>
#include <vector>

namespace ragfs::python {

// Path and kind of one wanted lock.
struct LockRequest {
  std::string path;
  bool tree = false;
  std::string lock_path;     // the name of its lock file; "" for an automatic lock: it is looked up when it is needed
  bool make_parents = true;  // false: fail with not_found instead of creating the directory of the lock file
};

struct LockConflict {
  std::string lock_path;
  std::string owner;
  bool tree = false;
};

// Identifies a lease that is to be adopted. Comes from the caller, so every field must be verified.
struct LockHandoff {
  std::string lease_ref;  // "" in handoffs of old OpenViking versions
  std::string owner_id;
  std::vector<std::string> lock_paths;
  std::vector<LockRequest> covered;  // without lock_path; empty in handoffs of old OpenViking versions
};

}  // namespace ragfs::python
