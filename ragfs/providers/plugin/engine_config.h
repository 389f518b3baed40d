// EngineConfig: the settings of an EngineProvider.
//
// Thread safety: value types.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/base/secret_file.h"
#include "ragfs/error.h"

namespace ragfs::engine {

// The features and limits of an engine; see ragfs_engine_v1_abilities.
struct Abilities {
  bool native_ttl = false;    // the engine enforces TTLs
  bool whole_values = false;  // a get during a put never returns a mixture of both values
  // Stored values survive a restart of the process that runs the plugin.
  bool outlives_process = true;
  uint32_t atomic_put = 0;  // maximum items in an atomic put; 0 = not supported
  uint32_t max_batch_keys = 64;
  uint64_t max_value_bytes = UINT64_MAX;
};

// The directory to which the engine offloads objects; see OffloadDisk.
struct OffloadDiskConfig {
  std::string directory;  // "" = none
  // MountCheck records the disk's mount point here, to detect a missing disk after a restart. "" = in memory only.
  std::string state_dir;
  // A disk that hangs for this long is fenced. After a fence or a drain, the host is asked to remove the disk from
  // Mooncake (Op::unmount_disk). If that request keeps failing for this long, the host is restarted without the disk.
  int64_t timeout_ms = 30'000;
  uint64_t capacity_bytes = 0;  // the engine deletes its oldest objects above this total size
};

struct EngineConfig {
  std::string name = "engine";       // the provider's name
  std::vector<std::string> command;  // starts the host; it gets the socket as descriptor 3 and the arena as 4
  std::string plugin;                // path of the plugin, if in_process
  bool in_process = false;
  bool erases_prefixes = false;        // the host implements Op::erase_prefix
  std::vector<std::string> options;    // "name=value" options for the engine
  std::string key_prefix;              // keys become "prefix:key"; "" = no prefix
  uint64_t arena_bytes = 64ULL << 20;  // size of the arena: the memory shared with the host for values
  uint64_t max_value_bytes = 8ULL << 20;
  uint64_t assumed_capacity_bytes = UINT64_MAX;  // see ProviderCapabilities
  int64_t connect_timeout_ms = 10'000;           // for a host to start and connect to its engine
  int64_t start_wait_ms = 2'000;                 // how long create() waits for the first connection
  int64_t first_pause_ms = 100;                  // initial backoff before restarting a host
  int64_t max_pause_ms = 5'000;
  int64_t hang_ms = 40'000;  // a host is killed if a request is pending for this long
  // The provider reports these abilities if the engine is not connected at startup. A host that connects later is
  // rejected if it gives weaker guarantees, because the cache already relies on them; see HostChannel.
  Abilities assumed;
  OffloadDiskConfig disk;
  // Must own everything that it uses: a thread that was blocked on the disk may call it after the provider is gone.
  std::function<void(std::string_view)> log;
  // More options, as (name, value). A host is restarted when one of them changes.
  std::vector<std::pair<std::string, Secret>> secrets;

  // Returns `options` and the current values of `secrets`, as "name=value".
  std::vector<std::string> current_options() const;

  // Errors: config, with the field, its value and the valid range.
  Result<void> validate() const;
};

}  // namespace ragfs::engine
