// DiskRecord: one object that is queued for, or being written to, a disk.
//
// Thread-safety: a plain value.
#pragma once

#include <cstdint>
#include <string>

#include "ragfs/bytes.h"

namespace ragfs {

struct DiskRecord {
  static constexpr uint64_t kHeaderBytes = 40;  // sizeof(RecordHeader)

  uint64_t hash = 0;          // hash64(key)
  std::string key;            // 1 to 255 bytes
  uint64_t generation = 0;    // orders the records of one key: the highest is the newest
  int64_t expires_at_ms = 0;  // Unix time; 0 = never
  uint8_t flags = 0;          // kRecordPreferred: once promoted, the object is evicted from memory later than others
  Bytes value;

  uint64_t disk_bytes() const { return kHeaderBytes + key.size() + value.size(); }
};

}  // namespace ragfs
