// HotKeysFile: stores the most frequently read keys of each backend, so that the next run can prefetch them.
//
// The file is only a hint and never affects correctness. Format: docs/internals/formats.md, "Hot keys".
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/cache/prefetch/state_dir.h"
#include "ragfs/cache/stats/hot_keys.h"

namespace ragfs {

struct HotKeysOfBackend {
  uint64_t identity_hash = 0;
  std::vector<HotKey> keys;  // the most frequently read key first
  friend bool operator==(const HotKeysOfBackend&, const HotKeysOfBackend&) = default;
};

std::string encode_hot_keys(const std::vector<HotKeysOfBackend>& backends);
std::optional<std::vector<HotKeysOfBackend>> decode_hot_keys(std::string_view text);

class HotKeysFile {
 public:
  static constexpr size_t kMaxKeys = 4096;  // total for all backends

  explicit HotKeysFile(StateDir directory) : directory_(std::move(directory)) {}

  // Returns the saved lists of frequently read keys, one for each backend. Returns none if the file that holds them is
  // missing, damaged or too large.
  std::vector<HotKeysOfBackend> read() const;
  // Saves these lists of frequently read keys. Replaces their file atomically, without syncing it.
  // Errors: system errors.
  Result<void> write(const std::vector<HotKeysOfBackend>& backends) const;

 private:
  const StateDir directory_;
};

}  // namespace ragfs
