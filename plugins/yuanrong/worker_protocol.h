// Recognizes an openYuanrong worker that the SDK cannot use, because it belongs to the other generation (sdk.h).
//
// The SDK reports such a worker as unreachable, and no worker tells its version. Its protocol shows the generation.
//
// Thread safety: may be called from any thread.
#pragma once

#include <cstdint>
#include <string>

namespace ragfs::yuanrong {

struct WorkerAddress {
  std::string host;
  int32_t port = 0;
};

// Returns a message that names both versions, or "" if the worker is down or may match the SDK. Takes under a second
// after the host's name has been resolved.
std::string version_mismatch(const WorkerAddress& worker);

}  // namespace ragfs::yuanrong
