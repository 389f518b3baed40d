// What health checks and commands need to know about a mount's storage. Unlike FileSystemTraits, it follows from the
// configuration alone, so it is also known if the storage cannot be opened.
//
// Thread-safety: no shared state.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "ragfs/config.h"
#include "ragfs/error.h"

namespace ragfs {

// How often healthy storage is probed.
enum class Probing : uint8_t {
  never,    // the data is in this process
  always,   // a probe is only a system call
  regular,  // if the process polls
  sparse,   // likewise, but less often, because requests are billed
};

inline constexpr std::string_view kRedisFailureHint =
    "check that Redis is running at redis.endpoints, and its password, load and memory";

struct StorageProfile {
  Probing probing = Probing::never;
  bool probe_checks_writes = false;  // a probe finds failures that a listing does not
  bool may_deny_root = false;        // working credentials may lack access to the mount's root
  bool may_span_hosts = false;       // processes on other hosts may cache the same files
  bool serializes_writes = false;    // one write runs at a time
  bool syncs_per_batch = false;      // the writes of a batch share their syncs
  std::string_view general_hint = {};
  std::string_view denial_hint = {};
  std::string_view config_hint = {};

  // Says what the operator should check after a failure. The text names no host path or server address.
  std::string hint(ErrorCode code) const;
};

StorageProfile storage_profile(const MountConfig& mount);

// Names the directory, bucket or database.
std::string detail_of(const MountConfig& mount);

// False for storage that no other process can have opened.
bool may_be_shared(const MountConfig& mount);

// True if the mount accesses local files or can send local secrets to a server. S3 keys and database passwords come
// from this machine's environment, files and cache configuration.
bool uses_host_resources(const MountConfig& mount);

// False for queues, and for a tree in memory.
bool has_persistent_files(const MountConfig& mount);

// False for a type of mount that only describes the process.
bool holds_user_data(std::string_view mount_type);

}  // namespace ragfs
