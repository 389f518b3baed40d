// CacheHit: a cache entry together with its decoded envelope, the stored format that holds its metadata and payload.
//
// Thread-safety: a value type; concurrent reads are safe.
#pragma once

#include <string>
#include <utility>

#include "ragfs/bytes.h"
#include "ragfs/cache/coherence/validation.h"
#include "ragfs/cache/format/envelope.h"
#include "ragfs/file_system.h"

namespace ragfs {

struct CacheHit {
  Bytes object;  // owns the memory that `envelope` points into
  DecodedEnvelope envelope;
  Validity validity = Validity::valid;  // the result of validating the entry when it was looked up

  // True if the entry may answer a read, but the reader must queue a revalidation (MountCacheState::on_served()). Such
  // an entry must never be the reason to refuse or skip a mutation.
  bool needs_revalidation_after_serving() const { return validity == Validity::revalidate_after_serving; }
  // False for a large file, whose entry has only its attributes. Non-blocking lookups never return such an entry.
  bool has_content() const { return envelope.info.part == FilePart::whole; }
  // Returns the file's content or the encoded listing, which is the last part of `object`. Nothing is copied.
  Bytes payload() && { return std::move(object).slice(object.size() - envelope.payload.size()); }
  FileMeta meta() const {
    FileMeta meta;
    meta.size = envelope.info.size;
    meta.mode = envelope.info.mode;
    meta.mtime_ns = envelope.info.mtime_ns;
    meta.version = std::string(envelope.info.version);
    return meta;
  }
};

}  // namespace ragfs
