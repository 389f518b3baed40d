#include "ragfs/cache/format/envelope.h"

#include <bit>
#include <cstring>

#include "ragfs/base/check.h"
#include "ragfs/base/hash.h"

namespace ragfs {
namespace {

static_assert(std::endian::native == std::endian::little, "the format is little-endian and the header is copied as is");

constexpr uint32_t kMagic = 0x31464752;  // "RGF1"
constexpr uint8_t kFormatVersion = 2;    // readers reject other versions; increment it when Header changes

// Header::kind holds ObjectKind::file, ObjectKind::listing, or one of these two values for the parts of a large file.
constexpr uint8_t kAttributesKind = 4;
constexpr uint8_t kBlockKind = 5;

struct Header {
  uint32_t magic;
  uint8_t format_version;
  uint8_t kind;
  uint16_t path_size;
  uint64_t checksum;  // covers all other bytes of the envelope; see envelope_checksum()
  uint64_t identity_hash;
  uint64_t epoch;
  uint64_t stamp;
  int64_t filled_at_ns;
  int64_t expires_at_ns;
  uint64_t block_offset;
  uint64_t size;
  int64_t mtime_ns;
  uint32_t mode;
  uint32_t payload_size;
  uint16_t version_size;
  // The length of the path's prefix that names its scope: one of OpenViking's units of data, such as a resource or a
  // session (scope_length()).
  uint16_t scope_size;
  uint8_t digest_kind;  // always 0 and never read; other values are reserved for a content digest (xxh3, sha256)
  uint8_t reserved[3];
};
static_assert(sizeof(Header) == 96);
static_assert(std::is_trivially_copyable_v<Header>);

constexpr size_t kChecksumEnd = offsetof(Header, checksum) + sizeof(uint64_t);

// Returns the eight bytes before the checksum field. They are used as the seed of the hash, so that the checksum covers
// them too.
uint64_t seed_of(std::string_view object) {
  uint64_t seed = 0;
  std::memcpy(&seed, object.data(), sizeof seed);
  return seed;
}

// Hashes the head (Header, path and version), and uses the result as the seed for the hash of the payload. For small
// entries, these two hashes are faster than one streaming hash.
uint64_t envelope_checksum(std::string_view head, std::string_view payload) {
  return hash64(payload, hash64(head.substr(kChecksumEnd), seed_of(head)));
}

}  // namespace

size_t envelope_overhead_bytes(const EnvelopeInfo& info) {
  return sizeof(Header) + info.path.size() + info.version.size();
}

std::string encode_envelope(const EnvelopeInfo& info, std::string_view payload) {
  RAGFS_DCHECK(info.path.size() <= UINT16_MAX && info.version.size() <= UINT16_MAX && payload.size() <= UINT32_MAX);
  Header header{};
  header.magic = kMagic;
  header.format_version = kFormatVersion;
  header.kind = static_cast<uint8_t>(info.kind);
  if (info.part != FilePart::whole) header.kind = info.part == FilePart::block ? kBlockKind : kAttributesKind;
  header.path_size = static_cast<uint16_t>(info.path.size());
  header.identity_hash = info.identity_hash;
  header.epoch = info.epoch;
  header.stamp = info.stamp;
  header.filled_at_ns = info.filled_at_ns;
  header.expires_at_ns = info.expires_at_ns;
  header.block_offset = info.block_offset;
  header.size = info.size;
  header.mtime_ns = info.mtime_ns;
  header.mode = info.mode;
  header.payload_size = static_cast<uint32_t>(payload.size());
  header.version_size = static_cast<uint16_t>(info.version.size());
  header.scope_size = static_cast<uint16_t>(scope_length(PathView::from_normal(info.path)));
  std::string head;
  head.reserve(envelope_overhead_bytes(info));
  head.append(reinterpret_cast<const char*>(&header), sizeof header);
  head.append(info.path);
  head.append(info.version);
  header.checksum = envelope_checksum(head, payload);
  std::memcpy(head.data() + offsetof(Header, checksum), &header.checksum, sizeof header.checksum);
  return head;
}

std::optional<DecodedEnvelope> decode_envelope(std::string_view object, bool verify) {
  if (object.size() < sizeof(Header)) return std::nullopt;
  Header header;
  std::memcpy(&header, object.data(), sizeof header);
  if (header.magic != kMagic || header.format_version != kFormatVersion) return std::nullopt;
  const auto kind = static_cast<ObjectKind>(header.kind);
  const bool is_part = header.kind == kAttributesKind || header.kind == kBlockKind;
  if (kind != ObjectKind::file && kind != ObjectKind::listing && !is_part) return std::nullopt;
  const size_t head_size = sizeof header + header.path_size + header.version_size;
  if (object.size() != head_size + header.payload_size || header.scope_size > header.path_size) return std::nullopt;
  if (verify && envelope_checksum(object.substr(0, head_size), object.substr(head_size)) != header.checksum) {
    return std::nullopt;
  }
  DecodedEnvelope decoded;
  decoded.info = EnvelopeInfo{
      .kind = kind,
      .identity_hash = header.identity_hash,
      .epoch = header.epoch,
      .stamp = header.stamp,
      .filled_at_ns = header.filled_at_ns,
      .expires_at_ns = header.expires_at_ns,
      .size = header.size,
      .mtime_ns = header.mtime_ns,
      .mode = header.mode,
      .path = object.substr(sizeof header, header.path_size),
      .version = object.substr(sizeof header + header.path_size, header.version_size),
  };
  if (is_part) {
    decoded.info.kind = ObjectKind::file;
    decoded.info.part = header.kind == kBlockKind ? FilePart::block : FilePart::attributes;
    decoded.info.block_offset = header.block_offset;
  }
  decoded.payload = object.substr(head_size);
  return decoded;
}

bool peek_header(std::string_view object, ObjectKind kind, uint64_t identity_hash, std::string_view path,
                 PeekedHeader& peeked) {
  if (object.size() < sizeof(Header) + path.size()) return false;
  const char* const at = object.data();
  const auto field = [at]<typename T>(T, size_t offset) {
    T value;
    std::memcpy(&value, at + offset, sizeof value);
    return value;
  };
  // The first eight bytes hold the magic number, format version, kind and path length.
  const uint64_t expected = uint64_t{kMagic} | uint64_t{kFormatVersion} << 32 |
                            uint64_t{static_cast<uint8_t>(kind)} << 40 | uint64_t{path.size()} << 48;
  if (field(uint64_t{}, 0) != expected) return false;
  if (field(uint64_t{}, offsetof(Header, identity_hash)) != identity_hash) return false;
  const size_t payload_at = sizeof(Header) + path.size() + field(uint16_t{}, offsetof(Header, version_size));
  if (object.size() != payload_at + field(uint32_t{}, offsetof(Header, payload_size))) return false;
  if (std::memcmp(at + sizeof(Header), path.data(), path.size()) != 0) return false;
  peeked.epoch = field(uint64_t{}, offsetof(Header, epoch));
  peeked.stamp = field(uint64_t{}, offsetof(Header, stamp));
  peeked.filled_at_ns = field(int64_t{}, offsetof(Header, filled_at_ns));
  peeked.expires_at_ns = field(int64_t{}, offsetof(Header, expires_at_ns));
  peeked.payload_at = payload_at;
  return true;
}

}  // namespace ragfs
