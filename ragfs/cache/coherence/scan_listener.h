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
    needs_revalidation,  // a reader found an entry that is too old, below the floor, or of another epoch
    outside_change,      // this node has found one in an exclusive mount
  };

  virtual ~ScanListener() = default;
  virtual void report(PathView path, ObjectKind kind, Event event) = 0;
};

}  // namespace ragfs
