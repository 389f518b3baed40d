// ScanListener: receives the objects that a mount caches and uses, so that its scans can cover them (scan/scanner.h).
//
// Thread-safety: report() may be called from any thread.
#pragma once

#include <cstdint>

#include "ragfs/cache/format/key_space.h"

namespace ragfs {

class ScanListener {
 public:
  enum class Event : uint8_t {
    stored,
    used,
    // A reader has found an entry that is too old, is from before a part of the log that this process may have missed
    // (below the floor), or is of another epoch.
    needs_revalidation,
  };

  virtual ~ScanListener() = default;
  virtual void report(PathView path, ObjectKind kind, Event event) = 0;
};

}  // namespace ragfs
