// Encodes and decodes the frames between the engine provider and an engine host (docs/internals/formats.md, "Engine
// frames").
//
// A frame is one SOCK_SEQPACKET packet: a 48-byte header and a body. A request carries items and their keys; a reply
// carries results and a message. Values are not sent: they are in shared memory (the arena), at the items' offsets.
// Integers are little-endian and structs have no padding.
// Thread safety: pure functions.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/error.h"

namespace ragfs::engine {

inline constexpr uint32_t kFrameMagic = 0x31454752;  // "RGE1"
inline constexpr uint16_t kWireVersion = 1;
inline constexpr uint32_t kMaxBodyBytes = 96 << 10;  // fits into one packet
inline constexpr uint32_t kMaxItems = 256;

// The operation of a request. Its reply has the same code with kReplyBit set.
enum class Op : uint16_t {
  hello = 1,   // body: NUL-terminated "name=value" options; reply: HelloReply
  ping = 2,    // handled by the host without calling the engine
  health = 3,  // probes the engine
  get = 4,
  put = 5,
  erase = 6,
  put_if_absent_tx = 7,  // stores all items, or none if one of the keys exists
  warnings = 8,          // reply message: one warning per line
  // Only for a Mooncake host that offloads objects to a directory (ragfs/providers/plugin/offload_disk.h).
  unmount_disk = 9,  // succeeds when the engine has stopped using the disk for good
  probe_space = 10,  // status FULL if the engine has no room for a new value
  // Only with EngineConfig::erases_prefixes. Each key is a prefix, and the size in its result counts the erased
  // objects.
  erase_prefix = 11,
};
// Whether the items of `op` need space in the arena.
constexpr bool has_values(Op op) { return op != Op::erase && op != Op::erase_prefix; }
inline constexpr uint16_t kReplyBit = 0x8000;

struct FrameHeader {
  uint32_t magic = kFrameMagic;
  uint16_t version = kWireVersion;
  uint16_t op = 0;
  uint64_t id = 0;  // request ID, repeated in the reply
  uint64_t reserved = 0;
  int64_t timeout_ms = 0;  // requests: how long the caller waits
  uint32_t count = 0;      // number of items or results
  uint32_t body_size = 0;
  int32_t status = 0;     // replies without results: a ragfs_engine_v1_status
  uint32_t checksum = 0;  // CRC-32 of the header (with this field 0) and the body
};
static_assert(sizeof(FrameHeader) == 48);

// One item of a request. In the body, the concatenated keys follow the array of items.
struct WireItem {
  uint64_t offset = 0;    // of the value or buffer in the arena
  uint32_t size = 0;      // put: length of the value in bytes
  uint32_t capacity = 0;  // get: size of the buffer in bytes
  int64_t ttl_ms = 0;     // put: time to live; 0 = no expiry
  uint32_t flags = 0;     // put: RAGFS_ENGINE_PREFERRED (ragfs_engine_v1.h)
  uint32_t key_size = 0;
};
static_assert(sizeof(WireItem) == 32);

struct WireResult {
  int32_t status = 0;       // a ragfs_engine_v1_status
  uint32_t size = 0;        // get: length of the value in bytes
  int32_t engine_code = 0;  // the SDK's error code, for messages; 0 = none
  uint32_t reserved = 0;
};
static_assert(sizeof(WireResult) == 16);

// Starts the reply to hello; the fields are those of ragfs_engine_v1_abilities. Text follows it: the plugin's name, a
// newline, and the SDK's name and version. If hello failed, the text is the error message.
struct HelloReply {
  uint32_t wire_version = kWireVersion;
  uint32_t native_ttl = 0;
  uint32_t atomic_put = 0;
  uint32_t whole_values = 0;
  uint32_t outlives_process = 0;
  uint32_t max_batch_keys = 1;
  uint64_t max_value_bytes = 0;
};
static_assert(sizeof(HelloReply) == 32);

// Builds a frame and fills in its size and checksum. `body` must have at most kMaxBodyBytes.
std::string make_frame(FrameHeader header, std::string_view body);
// Takes at most kMaxItems items. keys[i] must have items[i].key_size bytes.
std::string request_body(std::span<const WireItem> items, std::span<const std::string_view> keys);
// Takes one result per item of the request and a message of at most 64 KiB.
std::string reply_body(std::span<const WireResult> results, std::string_view message);

struct Frame {
  FrameHeader header;
  std::string_view body;  // points into the packet
  bool is_reply() const { return (header.op & kReplyBit) != 0; }
  Op op() const { return static_cast<Op>(header.op & ~kReplyBit); }
};

struct RequestView {
  std::vector<WireItem> items;
  std::vector<std::string_view> keys;  // point into the frame's body
};
// Errors: invalid_data if sizes are inconsistent, a key is not 1 to 255 bytes long, or an item is outside the arena.
Result<RequestView> read_request(const Frame& frame, uint64_t arena_bytes);

struct ReplyView {
  std::vector<WireResult> results;
  std::string_view message;  // points into the frame's body
};
// Errors: invalid_data if the body is too short for its results.
Result<ReplyView> read_reply(const Frame& frame);

// Parses a packet. Errors: invalid_data for a wrong magic number, version, size or checksum.
Result<Frame> read_frame(std::string_view packet);

}  // namespace ragfs::engine
