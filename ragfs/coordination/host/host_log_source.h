// The LogSource of a tree that only one host can reach, and the presence locks of a tree.
//
// Thread safety: the functions may be called from any thread. log_source.h describes the objects that they return.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "ragfs/coordination/log_source.h"

namespace ragfs {

struct HostTree {
  uint64_t tree_hash = 0;  // A hash of the backend identity. It names the tree's log.
  // Identifies the backend in presence locks, through which the processes on one host detect each other. It normally
  // equals tree_hash. But mounts of one S3 prefix with different key encodings have different tree hashes and the same
  // identity hash.
  uint64_t identity_hash = 0;
  // The identity_hash of each backend that would contain this one, such as a parent directory.
  std::vector<uint64_t> enclosing;
  // Maps the identity_hash of this backend, and of each enclosing one, to its local directory, if it has one.
  std::map<uint64_t, std::string> directories;
  std::string ring_directory = "/dev/shm";
};

// Returns a LogSource for the backend's log in shared memory (the ring). While that ring cannot be opened, the source
// provides a log in this process's own memory instead. Its acquire() never fails. If a writer passes the ring's epoch
// as `failed`, the source replaces the ring. `clock` must outlive the source and its logs.
std::unique_ptr<LogSource> make_host_log_source(HostTree tree, const Clock& clock = boot_clock());

// Returns the presence locks, through which this process detects others on its host that use `tree` with another log.
// No lock is taken before the first call of a Presence method. `tag` identifies the node's log: it is a hash of the
// ring's ID, or 0 if the node uses Redis or no log. Nodes of one tree with different tags use different logs, and are
// called foreign. `ring_error` says why the shared ring could not be opened. If a foreign writer is found, the error
// message includes this text.
std::shared_ptr<Presence> make_presence(const HostTree& tree, uint32_t tag, std::string ring_error = "");

// Returns an ID that is equal for all processes that share `ring_directory`. It consists of the kernel's boot ID and
// the directory's device and inode. If those cannot be read, the ID is random.
std::string host_id(const std::string& ring_directory);

}  // namespace ragfs
