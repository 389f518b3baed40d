#include "ragfs/store/disk/disk_recovery.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "ragfs/base/pause_point.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/store/disk/file_names.h"

namespace ragfs {
namespace {

// Returns 42 for ("0000002a.data", ".data").
std::optional<uint32_t> parse_bucket_id(std::string_view name, std::string_view suffix) {
  if (name.size() != 8 + suffix.size() || !name.ends_with(suffix)) return std::nullopt;
  uint32_t id = 0;
  const auto [end, error] = std::from_chars(name.data(), name.data() + 8, id, 16);
  if (error != std::errc() || end != name.data() + 8) return std::nullopt;
  return id;
}

// Returns an ID above that of every bucket in `names`. Incomplete buckets and damaged ones (`*.bad`) count too, because
// their files may remain, and a new bucket must not reuse their names.
uint32_t first_unused_bucket_id(const std::vector<std::string>& names) {
  uint32_t next_id = 0;
  for (const std::string& name : names) {
    for (const std::string_view suffix : {".data", ".tmp", ".meta", ".data.bad"}) {
      if (const auto id = parse_bucket_id(name, suffix)) next_id = std::max(next_id, *id + 1);
    }
  }
  return next_id;
}

// Returns the bucket's ID if the file `name` is left from an interrupted write of a bucket. BucketWriter completes a
// bucket by renaming its .tmp file to .meta. A .tmp file, or a .data file without a .meta file, therefore belongs to an
// incomplete bucket. `with_meta` holds the IDs that have a .meta file.
std::optional<uint32_t> incomplete_bucket_id(std::string_view name, const std::set<uint32_t>& with_meta) {
  const std::optional<uint32_t> data = parse_bucket_id(name, ".data");
  if (data && !with_meta.contains(*data)) return data;
  return parse_bucket_id(name, ".tmp");
}

}  // namespace

// --- before the first request ---

Result<uint32_t> DiskRecovery::prepare(OwnedDirectory& directory, TombstoneLog& tombstones, DiskProber& prober) {
  had_owner_ = directory.had_owner();
  Result<uint32_t> next_id = scan_directory();
  if (!next_id) return next_id;
  RAGFS_RETURN_IF_ERROR(begin_run(directory, prober));
  RAGFS_RETURN_IF_ERROR(open_log(tombstones));
  if (!had_owner_ && !bucket_ids_.empty()) {
    store_log(log_, fmt::format("action=disk_owner_missing dir={} buckets={} - the file OWNER was deleted, so the disk "
                                "starts empty. Exclude this directory from jobs that delete old files.",
                                config_.directory, bucket_ids_.size()));
  }
  return next_id;
}

Result<uint32_t> DiskRecovery::scan_directory() {
  std::vector<std::string> names;
  if (const int result = io_.list(names); result < 0) {
    return fail(ErrorCode::io, fmt::format("{} cannot be listed ({})", config_.directory, errno_name(-result)),
                -result);
  }
  std::set<uint32_t> with_meta;
  for (const std::string& name : names) {
    if (const auto id = parse_bucket_id(name, ".meta")) with_meta.insert(*id);
  }
  for (const std::string& name : names) {
    if (const std::optional<uint32_t> id = incomplete_bucket_id(name, with_meta)) {
      const int result = io_.unlink(name);
      if (result == 0) counters_.add(DiskCounter::orphans_removed);
      if (result < 0 && result != -ENOENT) files_.keep_as_stray(*id, result);
    } else if (name.ends_with(".bad")) {
      uint64_t bytes = 0;
      io_.size_of(name, bytes);
      files_.add_quarantined(name, bytes);
    }
  }
  bucket_ids_.assign(with_meta.begin(), with_meta.end());
  return first_unused_bucket_id(names);
}

// Requires the disk to pass a write and read-back test after an operator has attached it again, and after an unclean
// shutdown, because both may follow a disk failure. The test also runs if the owner record (the file OWNER) is missing,
// because it is then unknown how the previous run ended.
Result<void> DiskRecovery::begin_run(OwnedDirectory& directory, DiskProber& prober) {
  Result<void> begun = directory.begin_run(io_);
  while (!begun && begun.error().code == ErrorCode::full && free_some_space()) begun = directory.begin_run(io_);
  if (!begun || (directory.was_clean() && !config_.attach)) return begun;
  const int probed = prober.probe();
  // Use the disk if it has passed the test, or if the test has failed with an error that does not indicate a disk
  // failure, such as ENOSPC. errno_class() returns `ignore` in both cases.
  if (errno_class(-probed) == ErrnoClass::ignore) return {};
  const bool follows_crash = had_owner_ && !config_.attach;
  return fail(ErrorCode::io,
              fmt::format("{}: the disk failed a write and read-back test{} ({}); repair or replace the disk",
                          config_.directory, follows_crash ? " after an unclean shutdown" : "", errno_name(-probed)),
              -probed);
}

Result<void> DiskRecovery::open_log(TombstoneLog& tombstones) {
  RAGFS_ASSIGN_OR_RETURN(TombstoneLog::Loaded loaded, discards_buckets() ? TombstoneLog::Loaded() : tombstones.load());
  if (loaded.damaged || (loaded.missing && !bucket_ids_.empty())) {
    // Without an intact log of deletes (the tombstone log), any bucket may contain records that were deleted. Rename
    // all buckets to `*.bad` before the new log is written. Otherwise the next run could find these buckets next to an
    // intact log, and serve the deleted records.
    for (const uint32_t id : bucket_ids_) {
      if (files_.quarantine(id, "the tombstone log is damaged or missing, so deleted records cannot be identified")) {
        continue;
      }
      return fail(ErrorCode::io,
                  fmt::format("{}: the tombstone log is damaged and bucket {:08x} cannot be quarantined; "
                              "empty the directory and restart",
                              config_.directory, id));
    }
    bucket_ids_.clear();
  }
  // Keep recover_bucket() from indexing deleted records. While the Window exists, `pending` remembers every delete, and
  // the index refuses to insert a record that such a delete covers. The loop adds the deletes that earlier runs have
  // logged (the tombstones).
  PendingTombstones& pending = index_.pending_tombstones();
  window_ = std::make_unique<PendingTombstones::Window>(pending);
  for (const Tombstone& tombstone : loaded.tombstones) pending.add(tombstone.hash, tombstone.generation);
  Result<void> started = tombstones.start(loaded.tombstones);
  while (!started && started.error().code == ErrorCode::full && free_some_space()) {
    started = tombstones.start(loaded.tombstones);
  }
  return started;
}

bool DiskRecovery::free_some_space() {
  if (files_.remove_one_quarantined()) return true;
  if (bucket_ids_.empty()) return false;
  files_.remove(bucket_ids_.front());
  bucket_ids_.erase(bucket_ids_.begin());
  return true;
}

// --- the background thread ---

void DiskRecovery::start(std::function<void()> on_finished) {
  thread_ = Thread("ragfs-recovery", [this, on_finished = std::move(on_finished)] {
    run();
    on_finished();
  });
}

void DiskRecovery::join() {
  if (thread_.joinable()) thread_.join();
}

// Recovery normally stops when the tier is closing. The exception is a directory whose file OWNER was missing, and
// which has therefore got a new ID. Its buckets still have the old ID, so the next run would report them as damaged and
// keep them as `*.bad` files. Recovery therefore goes on until it has deleted all of them, unless the disk is fenced.
// This matters for a short command, such as `ragfs doctor`, which closes the tier soon after opening it.
bool DiskRecovery::should_stop() const {
  return had_owner_ ? status_.closing_or_fenced() : status_.state() == DiskState::fenced;
}

// Recovers the newest buckets first, because they are the most likely to be read.
void DiskRecovery::run() {
  const int64_t began_ns = config_.clock->monotonic_ns();
  while (!had_owner_ && files_.remove_one_quarantined()) {
  }
  auto id = bucket_ids_.rbegin();
  while (id != bucket_ids_.rend() && !should_stop()) recover_bucket(*id++);
  // If recovery has stopped early, register the remaining buckets as strays: buckets that are on the disk but not in
  // the index. The next run may load them, so deletes must still be logged for their keys.
  for (; id != bucket_ids_.rend(); ++id) files_.add_stray(*id);
  window_.reset();
  duration_ns_.store(config_.clock->monotonic_ns() - began_ns);
  status_.finish_recovery();
}

void DiskRecovery::recover_bucket(uint32_t id) {
  RAGFS_PAUSE_POINT("disk.recover");
  if (discards_buckets()) return files_.remove(id);
  std::optional<BucketMeta> meta;
  const int result = files_.read_meta(id, meta);
  uint64_t data_bytes = 0;
  const int sized = result == 0 ? io_.size_of(bucket_data_name(id), data_bytes) : result;
  if (result < 0 || (sized < 0 && sized != -ENOENT)) {
    counters_.add(DiskCounter::recovery_skipped);
    files_.add_stray(id);
    store_log(log_, fmt::format("action=disk_bucket_skipped dir={} bucket={:08x} errno={} - retried at the next start",
                                config_.directory, id, errno_name(result < 0 ? -result : -sized)));
    return;
  }
  const auto quarantine = [&](std::string_view reason) {
    if (!files_.quarantine(id, reason)) files_.add_stray(id);
  };
  if (!meta) return quarantine("the meta file is damaged or belongs to another directory");
  if (sized == -ENOENT) return quarantine("the data file is missing");
  if (data_bytes != meta->header.data_bytes) return quarantine("the data file has the wrong size");

  buckets_.add(id, data_bytes, meta->entries.size(), meta->header.oldest_generation);
  const int64_t now_ms = config_.clock->wall_ns() / 1'000'000;
  uint64_t recovered = 0;
  for (const MetaEntry& entry : meta->entries) {
    if (entry.expires_at_ms != 0 && entry.expires_at_ms <= now_ms) continue;
    if (index_.insert_recovered(to_index_entry(entry, id))) ++recovered;
  }
  counters_.add(DiskCounter::recovered_records, recovered);
}

}  // namespace ragfs
