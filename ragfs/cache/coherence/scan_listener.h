// ScanListener: receives the reads of a mount, which start its scans and pay for them (scan/scanner.h).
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
    // A confirmation from a scan has saved a reader a request for the first time.
    confirmation_used,
    // A reader has used an entry whose confirmation from a scan is in the second half of its lifetime.
    confirmation_aging,
    // A reader must revalidate an entry because of its age.
    too_old,
    // A reader must revalidate an entry that is of another epoch, or is from before a part of the log that this process
    // may have missed (below the floor).
    below_floor,
  };

  virtual ~ScanListener() = default;
  virtual void report(PathView path, ObjectKind kind, Event event) = 0;
};

}  // namespace ragfs
