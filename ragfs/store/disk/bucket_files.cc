#include "ragfs/store/disk/bucket_files.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>

#include "ragfs/store/disk/file_names.h"

namespace ragfs {
namespace {
constexpr size_t kMaxMetaBytes = size_t{1} << 30;
}  // namespace

int BucketFiles::read_meta(uint32_t id, std::optional<BucketMeta>& meta) {
  std::string bytes;
  const int result = io_.read_file(bucket_meta_name(id), kMaxMetaBytes, bytes);
  if (result == 0) meta = decode_meta(bytes);
  if (meta && (meta->header.bucket != id || meta->header.store != store_)) meta.reset();
  return result;
}

// Deletes the bucket's meta file, the list of its records, before its data file. If the process crashes before the data
// file is deleted, the next recovery finds a data file without a meta file, and deletes it.
void BucketFiles::remove(uint32_t id) {
  int result = io_.unlink(bucket_meta_name(id));
  if (result == 0) result = io_.fsync_directory();
  const int others = unlink_all_but_meta(id);
  if (result == 0 || result == -ENOENT) result = others;
  if (result < 0) keep_as_stray(id, result);
}

// Deletes the data file, and the temporary file that an unfinished write of the meta file may have left.
int BucketFiles::unlink_all_but_meta(uint32_t id) {
  int result = 0;
  for (const std::string& name : {bucket_temporary_name(id), bucket_data_name(id)}) {
    if (const int unlinked = io_.unlink(name); unlinked < 0 && unlinked != -ENOENT) result = unlinked;
  }
  return result;
}

void BucketFiles::keep_as_stray(uint32_t id, int result) {
  add_stray(id);
  if (result == -ECANCELED) return;  // the disk is fenced
  store_log(log_,
            fmt::format("action=disk_bucket_not_removed dir={} bucket={:08x} errno={} - retried by the next purge",
                        directory_, id, errno_name(-result)));
}

bool BucketFiles::quarantine(uint32_t id, std::string_view reason) {
  counters_.add(DiskCounter::quarantined_buckets);
  store_log(log_, fmt::format("action=disk_bucket_quarantined dir={} bucket={:08x} - {}", directory_, id, reason));
  bool meta_gone = true;
  for (const std::string& name : {bucket_meta_name(id), bucket_data_name(id)}) {
    uint64_t bytes = 0;
    io_.size_of(name, bytes);
    if (const int result = io_.rename(name, name + ".bad"); result < 0) {
      // The rename has failed. Unless the file is missing (ENOENT), it stays on the disk under its original name. If it
      // is the meta file, this function returns false, and the caller handles the bucket. If it is only the data file,
      // the caller may get true and do nothing. So register the bucket here as a stray (bucket_files.h), whose files a
      // later purge deletes.
      if (result != -ENOENT && name.ends_with(".meta")) meta_gone = false;
      if (result != -ENOENT && meta_gone) keep_as_stray(id, result);
      continue;
    }
    add_quarantined(name + ".bad", bytes);
  }
  return meta_gone && io_.fsync_directory() == 0;
}

void BucketFiles::add_quarantined(std::string name, uint64_t bytes) {
  quarantined_bytes_.fetch_add(bytes);
  const MutexLock lock(mutex_);
  quarantined_.emplace_back(std::move(name), bytes);
}

bool BucketFiles::remove_one_quarantined() {
  std::pair<std::string, uint64_t> file;
  {
    const MutexLock lock(mutex_);
    if (quarantined_.empty()) return false;
    file = std::move(quarantined_.back());
    quarantined_.pop_back();
  }
  if (const int result = io_.unlink(file.first); result < 0 && result != -ENOENT) {
    const MutexLock lock(mutex_);
    // The deletion has failed, so put the file back, at the front of the list. Files are taken from the back, so later
    // calls try the other files first.
    quarantined_.insert(quarantined_.begin(), std::move(file));
    return false;
  }
  quarantined_bytes_.fetch_sub(file.second);
  return true;
}

bool BucketFiles::has_quarantined() const {
  const MutexLock lock(mutex_);
  return !quarantined_.empty();
}

void BucketFiles::add_stray(uint32_t id) {
  counters_.add(DiskCounter::stray_buckets);
  const MutexLock lock(mutex_);
  strays_.push_back(id);
  has_strays_.store(true);
}

// Deletes the strays: the buckets that are not in the index but may still have files. It works on a copy of strays_,
// and removes a bucket from strays_ only when the deletion of its files is durable. Otherwise a concurrent caller could
// see an empty list, and wrongly conclude that no stray is left on the disk.
int BucketFiles::remove_strays() {
  std::vector<uint32_t> strays;
  {
    const MutexLock lock(mutex_);
    strays = strays_;
  }
  std::vector<uint32_t> removed;
  int result = 0;
  for (const uint32_t id : strays) {
    int unlinked = io_.unlink(bucket_meta_name(id));
    if (unlinked == 0 || unlinked == -ENOENT) unlinked = unlink_all_but_meta(id);
    if (unlinked < 0) {
      result = unlinked;
    } else {
      removed.push_back(id);
    }
  }
  if (removed.empty()) return result;
  if (const int synced = io_.fsync_directory(); synced < 0) return synced;
  std::ranges::sort(removed);
  const MutexLock lock(mutex_);
  std::erase_if(strays_, [&](uint32_t id) { return std::ranges::binary_search(removed, id); });
  has_strays_.store(!strays_.empty());
  return result;
}

}  // namespace ragfs
