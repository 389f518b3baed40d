#include "ragfs/cache/recovery/clean_marker.h"

#include <fmt/format.h>

#include "ragfs/cache/recovery/sealed_record.h"

namespace ragfs {
namespace {

constexpr uint32_t kMarkerMagic = 0x4d464752;  // "RGFM"
constexpr size_t kIdentitySaltBytes = 16;
constexpr size_t kMinRecordBytes = 26;  // a record without ancestors: three 8-byte fields and a 2-byte count

// Returns false if the marker becomes too large.
bool write_records(FieldWriter& body, const std::vector<RecordSnapshot>& records) {
  body.number(static_cast<uint32_t>(records.size()));
  for (const RecordSnapshot& record : records) {
    if (body.size() > kMaxMarkerBytes || record.ancestors.size() > UINT16_MAX) return false;
    body.number(record.id);
    body.number(record.value);
    body.number(record.marked_until_ns);
    body.number(static_cast<uint16_t>(record.ancestors.size()));
    for (const uint64_t ancestor : record.ancestors) body.number(ancestor);
  }
  return true;
}

bool read_records(FieldReader& body, std::vector<RecordSnapshot>& records) {
  const auto count = body.number<uint32_t>();
  if (count > body.remaining() / kMinRecordBytes) return false;
  records.reserve(count);
  for (uint32_t i = 0; i < count && body.ok(); ++i) {
    RecordSnapshot& record = records.emplace_back();
    record.id = body.number<uint64_t>();
    record.value = body.number<uint64_t>();
    record.marked_until_ns = body.number<int64_t>();
    const auto ancestors = body.number<uint16_t>();
    if (ancestors > body.remaining() / sizeof(uint64_t)) return false;
    for (uint16_t at = 0; at < ancestors; ++at) record.ancestors.push_back(body.number<uint64_t>());
  }
  return body.ok();
}

}  // namespace

CacheKey clean_marker_key(std::string_view encoded_namespace, uint64_t run_id) {
  return CacheKey(fmt::format("clean:{}:{:016x}", encoded_namespace, run_id));
}

std::optional<std::string> encode_clean_marker(const CleanMarker& marker) {
  FieldWriter body;
  body.number(marker.run_id);
  body.text(marker.incarnation);
  body.number(marker.state.epoch);
  body.number(marker.state.clock);
  body.number(marker.state.seed);
  body.number(marker.state.closed_at_ns);
  body.number(static_cast<uint32_t>(marker.state.identities.size()));
  for (const IdentitySalt& identity : marker.state.identities) {
    body.number(identity.identity_hash);
    body.number(identity.salt);
  }
  if (!write_records(body, marker.state.paths) || !write_records(body, marker.state.subtrees)) return std::nullopt;
  std::string text = seal_record(kMarkerMagic, kCleanMarkerVersion, std::move(body).take());
  if (text.size() > kMaxMarkerBytes) return std::nullopt;
  return text;
}

std::optional<CleanMarker> decode_clean_marker(std::string_view text) {
  const std::optional<std::string_view> opened = open_record(kMarkerMagic, kCleanMarkerVersion, text);
  if (!opened || text.size() > kMaxMarkerBytes) return std::nullopt;
  FieldReader body(*opened);
  CleanMarker marker;
  marker.run_id = body.number<uint64_t>();
  marker.incarnation = body.text();
  marker.state.epoch = body.number<uint64_t>();
  marker.state.clock = body.number<uint64_t>();
  marker.state.seed = body.number<uint64_t>();
  marker.state.closed_at_ns = body.number<int64_t>();
  const auto identities = body.number<uint32_t>();
  if (identities > body.remaining() / kIdentitySaltBytes) return std::nullopt;
  for (uint32_t i = 0; i < identities; ++i) {
    const auto identity_hash = body.number<uint64_t>();
    marker.state.identities.push_back({identity_hash, body.number<uint64_t>()});
  }
  if (!read_records(body, marker.state.paths) || !read_records(body, marker.state.subtrees)) return std::nullopt;
  if (!body.done() || marker.run_id == 0) return std::nullopt;
  return marker;
}

}  // namespace ragfs
