// The on-disk structures of the disk tier: records, bucket meta files, tombstones and the owner record.
//
// A record is the stored copy of one object. A bucket is a data file with records, plus a meta file that lists them. A
// generation is a number that orders the records of one key; the highest is the newest. A tombstone is a logged delete.
//
// Each file format has a magic number, a version and checksums. Decoding rejects any mismatch and never repairs data.
// Integers are little-endian. See docs/internals/formats.md, "Disk tier". Increment kDiskFormatVersion when a structure
// changes.
//
// A field named `store` holds the random ID of the cache directory (OwnerRecord::store), so that files from another
// directory can be recognized and rejected. A field named `hash` holds hash64() of a record's key.
//
// Thread-safety: pure functions.
#pragma once

#include <bit>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/hash.h"
#include "ragfs/store/index/disk_record.h"

namespace ragfs {

static_assert(std::endian::native == std::endian::little, "structures are written in their in-memory layout");

inline constexpr size_t kBlockBytes = 4096;
inline constexpr uint32_t kDiskFormatVersion = 1;
inline constexpr size_t kMaxRecordKeyBytes = 255;

constexpr uint64_t round_up(uint64_t bytes, uint64_t unit) { return (bytes + unit - 1) / unit * unit; }

// --- data file: a sequence of records, each with a header, a key and a value ---

struct RecordHeader {
  uint32_t magic = 0;
  uint8_t version = 0;
  uint8_t flags = 0;  // either 0 or kRecordPreferred
  uint16_t key_size = 0;
  uint32_t value_size = 0;
  uint32_t reserved = 0;
  uint64_t generation = 0;
  int64_t expires_at_ms = 0;  // Unix time; 0 = never
  uint64_t checksum = 0;      // XXH3-64 of the preceding fields, the key and the value
};
static_assert(sizeof(RecordHeader) == 40, "on disk: raise kDiskFormatVersion");
inline constexpr uint8_t kRecordPreferred = 1;  // the memory tier evicts this object later than others

struct RecordInfo {
  uint64_t generation = 0;
  int64_t expires_at_ms = 0;
  uint8_t flags = 0;
};

static_assert(sizeof(RecordHeader) == DiskRecord::kHeaderBytes, "DiskRecord::disk_bytes() depends on it");
constexpr size_t record_bytes(size_t key_bytes, size_t value_bytes) {
  return sizeof(RecordHeader) + key_bytes + value_bytes;
}
// Returns the offset at which to write a record of size `bytes`, in a file whose data ends at offset `at`. The result
// is the next multiple of 8 if the record fits into the rest of the current 4 KiB block. Otherwise it is the start of
// the next block. A record of up to 4 KiB therefore never spans two blocks.
constexpr uint64_t place_record(uint64_t at, size_t bytes) {
  const uint64_t start = round_up(at, 8);
  const uint64_t remaining = round_up(start, kBlockBytes) - start;
  return bytes <= remaining || remaining == 0 ? start : round_up(start, kBlockBytes);
}

RecordHeader make_record_header(const RecordInfo& info, std::string_view key, std::string_view value);

struct DecodedRecord {
  RecordInfo info;
  std::string_view key;
  std::string_view value;
};
// `bytes` must be exactly one record. Returns nullopt if it is damaged. The result points into `bytes`.
std::optional<DecodedRecord> decode_record(std::string_view bytes);

// --- meta file: lists the records of a bucket's data file ---

struct MetaEntry {
  uint64_t hash = 0;
  uint64_t generation = 0;
  int64_t expires_at_ms = 0;
  uint32_t offset = 0;
  uint32_t size = 0;  // of the whole record, in bytes
};
static_assert(sizeof(MetaEntry) == 32, "on disk: raise kDiskFormatVersion");

struct MetaHeader {
  uint32_t magic = 0;
  uint32_t version = 0;
  uint64_t bucket = 0;
  uint64_t data_bytes = 0;  // length of the data file
  uint64_t oldest_generation = 0;
  uint64_t newest_generation = 0;
  Hash128 store;
  uint32_t count = 0;
  uint32_t reserved = 0;
  uint64_t checksum = 0;  // XXH3-64 of the preceding fields and the entries
};
static_assert(sizeof(MetaHeader) == 72, "on disk: raise kDiskFormatVersion");

// The disk space that a meta file with `records` entries occupies.
constexpr uint64_t meta_disk_bytes(size_t records) {
  return round_up(sizeof(MetaHeader) + records * sizeof(MetaEntry), kBlockBytes);
}

struct BucketMeta {
  MetaHeader header;
  std::vector<MetaEntry> entries;
};
// Returns the contents of a meta file. The header fields that are not parameters are computed from `entries`.
std::string encode_meta(uint64_t bucket, uint64_t data_bytes, const Hash128& store, std::span<const MetaEntry> entries);
// Parses a meta file. Returns nullopt if it is damaged, which includes an entry whose record lies outside the data file
// or at an offset that place_record() would not choose.
std::optional<BucketMeta> decode_meta(std::string_view bytes);

// --- tombstone log: records that were deleted or replaced but may still be in a bucket ---

struct TombstoneHeader {
  uint32_t magic = 0;
  uint32_t version = 0;
  Hash128 store;
  uint64_t checksum = 0;
};
static_assert(sizeof(TombstoneHeader) == 32, "on disk: raise kDiskFormatVersion");

// A logged delete. It deletes the records whose key has the hash `hash` and whose generation is at most `generation`. A
// newer record of a key has a higher generation.
struct Tombstone {
  uint64_t hash = 0;
  uint64_t generation = 0;
  uint64_t checksum = 0;
};
static_assert(sizeof(Tombstone) == 24, "on disk: raise kDiskFormatVersion");

TombstoneHeader make_tombstone_header(const Hash128& store);
Tombstone make_tombstone(const Hash128& store, uint64_t hash, uint64_t generation);

enum class TombstoneLogState : uint8_t {
  intact,
  // The log of deletes ends in a partial tombstone (one logged delete) or in zeros, after an interrupted write. All
  // earlier tombstones are valid.
  torn,
  damaged,  // the log is corrupt, so logged deletes may have been lost
};
struct DecodedTombstones {
  TombstoneLogState state = TombstoneLogState::intact;
  std::vector<Tombstone> tombstones;
};
DecodedTombstones decode_tombstones(std::string_view bytes, const Hash128& store);

// --- owner record: identifies the directory and describes its latest run ---

struct OwnerRecord {
  uint32_t magic = 0;
  uint32_t version = 0;
  // The random ID of the cache directory. A new ID is chosen when an operator attaches the disk again, or if the file
  // OWNER is missing.
  Hash128 store;
  Hash128 unused{};  // not used; a reader accepts any value
  // How often the directory has been opened so far. It forms the high bits of each record's generation number, so that
  // the records of this run count as newer than those of earlier runs.
  uint64_t start_number = 0;
  uint64_t boot_hash = 0;  // hash of the kernel's boot ID; recovery does not use it
  uint32_t clean = 0;      // 1 after a clean shutdown
  uint32_t reserved = 0;
  uint64_t checksum = 0;
};
static_assert(sizeof(OwnerRecord) == 72, "on disk: raise kDiskFormatVersion");

// Returns the contents of the file OWNER. Sets the fields `magic`, `version` and `checksum` itself.
std::string encode_owner(OwnerRecord owner);
std::optional<OwnerRecord> decode_owner(std::string_view bytes);

}  // namespace ragfs
