#include "ragfs/store/disk/bucket_writer.h"

#include <fcntl.h>
#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/store/disk/data_writer.h"
#include "ragfs/store/disk/file_names.h"

namespace ragfs {

Result<size_t> BucketWriter::write(std::span<const DiskRecord> records,
                                   const std::function<bool(const DiskRecord&)>& is_live) {
  if (records.empty()) return size_t{0};
  if (!status_.usable()) return status_.unavailable();
  uint64_t data_end = 0;  // includes the padding that place_record() inserts
  uint64_t oldest = UINT64_MAX;
  PendingTombstones::HashSet hashes;
  for (const DiskRecord& record : records) {
    const uint64_t bytes = record.disk_bytes();
    data_end = place_record(data_end, bytes) + bytes;
    oldest = std::min(oldest, record.generation);
    hashes.insert(record.hash);
  }
  uint64_t data_bytes = round_up(data_end, kBlockBytes);
  const uint64_t needed = data_bytes + meta_disk_bytes(records.size());
  if (!reclaimer_.wait_for_space(needed)) {
    counters_.add(DiskCounter::writes_without_space);
    return fail(ErrorCode::full, fmt::format("{}: no space for {} bytes", config_.directory, needed));
  }
  // While `window` exists, the index remembers deletes of these key hashes, and refuses to insert the deleted records.
  // Create the window before the `is_live` calls, and keep it until the records are in the index. Otherwise a delete
  // between those two steps would find nothing in the index, and the deleted record would become readable.
  const PendingTombstones::Window window(index_.pending_tombstones(), std::move(hashes), oldest);
  const uint32_t id = next_id_.fetch_add(1);
  std::vector<MetaEntry> entries;
  entries.reserve(records.size());
  if (const int result = write_data(id, records, entries, data_bytes); result < 0) return abort_bucket(id, result);
  // Leave the records that were deleted meanwhile out of the meta file, which lists the records that a restart loads.
  // Such a delete may be missing from the log of deletes, so a restart would bring the record back if the meta file
  // listed it.
  std::vector<MetaEntry> live;
  for (size_t i = 0; i < records.size(); ++i) {
    const MetaEntry& entry = entries[i];
    if (is_live(records[i]) && !index_.pending_tombstones().is_deleted(entry.hash, entry.generation)) {
      live.push_back(entry);
    }
  }
  if (live.empty()) {
    files_.remove(id);
    return size_t{0};
  }
  if (const int result = publish_meta(id, encode_meta(id, data_bytes, files_.store(), live)); result < 0) {
    return abort_bucket(id, result);
  }
  return add_to_index(id, data_bytes, live);
}

int BucketWriter::open_data(const std::string& name, OwnedFd& fd) {
  const int flags = O_WRONLY | O_CREAT | O_EXCL;
  int result = io_.open(name, flags | (buckets_.direct() ? O_DIRECT : 0), fd);
  if (result == -EINVAL && buckets_.direct()) {
    buckets_.disable_direct();
    // Retry without O_EXCL, because some file systems create the file before they reject O_DIRECT.
    result = io_.open(name, O_WRONLY | O_CREAT | O_TRUNC, fd);
  }
  return result;
}

int BucketWriter::write_data(uint32_t id, std::span<const DiskRecord> records, std::vector<MetaEntry>& entries,
                             uint64_t& bytes) {
  RAGFS_PAUSE_POINT("disk.before_data");
  const std::string name = bucket_data_name(id);
  OwnedFd fd;
  int result = open_data(name, fd);
  if (result < 0) return result;
  if (bytes > DataWriter::kChunkBytes) io_.preallocate(fd.get(), bytes);
  DataWriter writer(io_, fd.get(), name);
  for (const DiskRecord& record : records) {
    if (result < 0) break;
    const RecordHeader header =
        make_record_header({record.generation, record.expires_at_ms, record.flags}, record.key, record.value.view());
    const size_t size = record_bytes(record.key.size(), record.value.size());
    const uint64_t offset = place_record(writer.size(), size);
    RAGFS_DCHECK(entries.empty() || offset >= uint64_t{entries.back().offset} + entries.back().size);
    result = writer.pad_to(offset);
    if (result == 0) result = writer.append({reinterpret_cast<const char*>(&header), sizeof header});
    if (result == 0) result = writer.append(record.key);
    if (result == 0) result = writer.append(record.value.view());
    entries.push_back({record.hash, record.generation, record.expires_at_ms, static_cast<uint32_t>(offset),
                       static_cast<uint32_t>(size)});
  }
  if (result == 0) result = writer.finish();
  RAGFS_DCHECK(result < 0 || writer.size() == bytes);  // the size is the one that write() has computed
  bytes = writer.size();
  RAGFS_PAUSE_POINT("disk.before_datasync");
  if (result == 0) result = io_.fdatasync(fd.get(), name);
  const int closed = io_.close(fd, name);
  return result < 0 ? result : closed;
}

int BucketWriter::publish_meta(uint32_t id, std::string_view meta) {
  RAGFS_PAUSE_POINT("disk.before_meta");
  const std::string temporary = bucket_temporary_name(id);
  OwnedFd fd;
  int result = io_.open(temporary, O_WRONLY | O_CREAT | O_EXCL, fd);
  if (result < 0) return result;
  result = io_.write_and_close(fd, meta, temporary);
  RAGFS_PAUSE_POINT("disk.before_rename");
  if (result == 0) result = io_.rename(temporary, bucket_meta_name(id));
  RAGFS_PAUSE_POINT("disk.after_rename");
  if (result == 0) result = io_.fsync_directory();
  return result;
}

size_t BucketWriter::add_to_index(uint32_t id, uint64_t data_bytes, std::span<const MetaEntry> entries) {
  uint64_t oldest = UINT64_MAX;
  for (const MetaEntry& entry : entries) oldest = std::min(oldest, entry.generation);
  counters_.add(DiskCounter::buckets_written);
  counters_.add(DiskCounter::bytes_written, data_bytes + meta_disk_bytes(entries.size()));
  buckets_.add(id, data_bytes, entries.size(), oldest);
  if (buckets_.count() > config_.max_buckets) reclaimer_.wake();
  RAGFS_PAUSE_POINT("disk.before_admit");
  size_t readable = 0;
  for (const MetaEntry& entry : entries) {
    if (!index_.insert(to_index_entry(entry, id))) continue;
    ++readable;
    counters_.add(DiskCounter::payload_bytes, entry.size);
  }
  counters_.add(DiskCounter::records_written, readable);
  return readable;
}

std::unexpected<Error> BucketWriter::abort_bucket(uint32_t id, int result) {
  counters_.add(DiskCounter::write_failures);
  files_.remove(id);
  // Wake the Reclaimer's background thread if the disk is full, or if the error calls for a test of the disk
  // (record_failed_write() returns true). That thread runs the test, and also frees space.
  if (prober_.record_failed_write(result) || result == -ENOSPC) reclaimer_.wake();
  if (result == -EDQUOT) reclaimer_.on_quota_exceeded();
  if (result == -ECANCELED) return status_.unavailable();  // the disk is fenced
  Error error = error_from_errno(-result, config_.directory);
  if (result == -ENOSPC || result == -EDQUOT) error.code = ErrorCode::full;
  return std::unexpected(std::move(error));
}

}  // namespace ragfs
