// Envelope: the format of every cache entry, for all providers (docs/internals/formats.md, "Cache envelope").
//
// An envelope consists of a fixed header, the path, the backend version and the payload (a file's bytes or a packed
// listing). One checksum covers all of them. Decoding neither copies nor allocates: its views point into the input.
// Thread-safety: pure functions.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/cache/format/key_space.h"
#include "ragfs/error.h"
#include "ragfs/provider.h"

namespace ragfs {

// Says which part of a file the payload of an entry holds. Entries that are not files, such as listings, always have
// the value `whole`.
enum class FilePart : uint8_t {
  whole,
  attributes,  // no payload: the file is large, and its content is cached in blocks (ragfs/cache/blocks)
  block,
};

// The metadata of an entry. Times are nanoseconds since 1970-01-01 UTC.
struct EnvelopeInfo {
  ObjectKind kind = ObjectKind::file;
  uint64_t identity_hash = 0;  // the hash of the backend identity
  uint64_t epoch = 0;          // the epoch to which the log position `stamp` belongs; 0 = no epoch
  // The position of the log at the start of the fill. An entry that a write has stored has the position of that write's
  // commit.
  uint64_t stamp = 0;
  int64_t filled_at_ns = 0;
  int64_t expires_at_ns = 0;  // after this time, readers ignore the entry even if it is still stored; 0 = never
  uint64_t size = 0;          // size, mtime_ns and mode describe the file
  int64_t mtime_ns = 0;
  uint32_t mode = 0;
  std::string_view path;     // relative to the backend's root
  std::string_view version;  // the backend's version of the path; "" = unknown
  FilePart part = FilePart::whole;
  uint64_t block_offset = 0;  // for FilePart::block, the byte offset of the payload in the file
};

struct DecodedEnvelope {
  EnvelopeInfo info;
  std::string_view payload;
};

// Returns the number of bytes that an encoded entry has in addition to its payload: the header, path and version.
size_t envelope_overhead_bytes(const EnvelopeInfo& info);

// Returns the bytes that precede `payload` in the entry. Path and version must be at most 65,535 bytes each, and the
// payload less than 4 GiB.
std::string encode_envelope(const EnvelopeInfo& info, std::string_view payload);

// Decodes `object`, the stored bytes of an entry. Checks the magic number, format version, kind and lengths, and with
// `verify` also the checksum. Returns nullopt if a check fails; callers treat that as a miss.
std::optional<DecodedEnvelope> decode_envelope(std::string_view object, bool verify);

// The header fields that are needed to validate an entry and to find its payload.
struct PeekedHeader {
  uint64_t epoch = 0;
  uint64_t stamp = 0;
  int64_t filled_at_ns = 0;
  int64_t expires_at_ns = 0;
  size_t payload_at = 0;  // offset of the payload
};
// Fills `peeked` and returns true if `object` is an envelope with the given kind, backend identity and path, and with
// consistent lengths. Returns false for the parts of a large file (any FilePart except `whole`).
// It does not verify the checksum, so use it only for objects in this process's memory. The result is an output
// parameter, because returning a std::optional would make a cache hit 10 % slower.
bool peek_header(std::string_view object, ObjectKind kind, uint64_t identity_hash, std::string_view path,
                 PeekedHeader& peeked);

}  // namespace ragfs
