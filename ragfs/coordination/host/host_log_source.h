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
  uint64_t tree_hash = 0;  // of the backend identity; names the tree's log
  // Names the tree in presence locks. It equals tree_hash, except that all key encodings of an S3 prefix share one.
  uint64_t identity_hash = 0;
  std::vector<uint64_t> enclosing;              // the hashes of the identities that contain this one
  std::map<uint64_t, std::string> directories;  // the local directory of each identity that has one
  std::string ring_directory = "/dev/shm";
};

// Grants the tree's ring, or a private ring while that cannot be opened, and never fails. It replaces the ring if a
// writer passes the ring's epoch as `failed`. `clock` must outlive the source and its logs.
std::unique_ptr<LogSource> make_host_log_source(HostTree tree, const Clock& clock = boot_clock());

// Nodes of one tree with different tags are foreign to each other.
// `tag` is a hash of the ring's ID, or 0 with Redis or without a log. No lock is taken before the first call.
std::shared_ptr<Presence> make_presence(const HostTree& tree, uint32_t tag);

// Identifies the processes that share `ring_directory`, by the boot ID, device and inode. Random if unavailable.
std::string host_id(const std::string& ring_directory);

}  // namespace ragfs
