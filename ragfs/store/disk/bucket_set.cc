#include "ragfs/store/disk/bucket_set.h"

#include <algorithm>
#include <cerrno>

#include "ragfs/base/check.h"
#include "ragfs/store/disk/file_names.h"

namespace ragfs {

DiskIndexEntry to_index_entry(const MetaEntry& entry, uint32_t bucket) {
  return {.hash = entry.hash,
          .generation = entry.generation,
          .expires_at_ms = entry.expires_at_ms,
          .bucket = bucket,
          .offset = entry.offset,
          .size = entry.size};
}

void BucketSet::add(uint32_t id, uint64_t data_bytes, size_t records, uint64_t oldest_generation) {
  auto bucket = std::make_shared<Bucket>();
  bucket->id = id;
  bucket->data_bytes = data_bytes;
  bucket->meta_bytes = meta_disk_bytes(records);
  bucket->oldest_generation = oldest_generation;
  const MutexLock lock(mutex_);
  RAGFS_DCHECK(!buckets_.contains(id));
  bytes_ += bucket->data_bytes + bucket->meta_bytes;
  buckets_[id].bucket = std::move(bucket);
}

std::shared_ptr<Bucket> BucketSet::find(uint32_t id, std::shared_ptr<OwnedFd>& open_fd) const {
  const MutexLock lock(mutex_);
  const auto found = buckets_.find(id);
  if (found == buckets_.end()) return nullptr;
  open_fd = found->second.fd;
  return found->second.bucket;
}

std::vector<std::shared_ptr<Bucket>> BucketSet::all() const {
  const MutexLock lock(mutex_);
  std::vector<std::shared_ptr<Bucket>> out;
  out.reserve(buckets_.size());
  for (const auto& [id, slot] : buckets_) out.push_back(slot.bucket);
  return out;
}

std::shared_ptr<Bucket> BucketSet::oldest() const {
  const MutexLock lock(mutex_);
  return buckets_.empty() ? nullptr : buckets_.begin()->second.bucket;
}

void BucketSet::remove(uint32_t id) {
  Slot slot;  // declared here so that the descriptor is closed outside the lock
  {
    const MutexLock lock(mutex_);
    const auto found = buckets_.find(id);
    if (found == buckets_.end()) return;
    slot = std::move(found->second);
    buckets_.erase(found);
    bytes_ -= slot.bucket->data_bytes + slot.bucket->meta_bytes;
    if (slot.fd != nullptr) --open_;
    RAGFS_DCHECK(open_ <= buckets_.size() && buckets_.empty() == (bytes_ == 0));
  }
  slot.bucket->gone.store(true);
}

void BucketSet::clear() {
  // Declared before the lock, so that it is destroyed after the lock is released. Its destructor closes descriptors.
  std::map<uint32_t, Slot> all;
  const MutexLock lock(mutex_);
  all.swap(buckets_);
  bytes_ = 0;
  open_ = 0;
}

std::shared_ptr<OwnedFd> BucketSet::descriptor(const Bucket& bucket, int& result) {
  std::shared_ptr<OwnedFd> fd;
  if (find(bucket.id, fd) != nullptr && fd != nullptr) return fd;
  fd = std::make_shared<OwnedFd>();
  const std::string name = bucket_data_name(bucket.id);
  // O_NOATIME avoids an inode update on reads.
  const auto open = [&](int flags) {
    const int opened = io_.open(name, O_RDONLY | O_NOATIME | flags, *fd);
    return opened == -EPERM ? io_.open(name, O_RDONLY | flags, *fd) : opened;  // O_NOATIME requires file ownership
  };
  result = open(direct() ? O_DIRECT : 0);
  if (result == -EINVAL && direct()) {
    disable_direct();
    result = open(0);
  }
  if (result < 0) return nullptr;
  const MutexLock lock(mutex_);
  const auto found = buckets_.find(bucket.id);
  // Do not cache the descriptor if the bucket was removed meanwhile, if another thread has already cached a descriptor
  // for it, or if the limit is reached. The descriptor is then closed when the caller has finished its read.
  if (found == buckets_.end() || found->second.fd != nullptr || open_ >= max_open_) return fd;
  ++open_;
  return found->second.fd = fd;
}

uint64_t BucketSet::bytes() const {
  const MutexLock lock(mutex_);
  return bytes_;
}

size_t BucketSet::count() const {
  const MutexLock lock(mutex_);
  return buckets_.size();
}

uint64_t BucketSet::oldest_generation() const {
  const MutexLock lock(mutex_);
  uint64_t oldest = UINT64_MAX;
  for (const auto& [id, slot] : buckets_) oldest = std::min(oldest, slot.bucket->oldest_generation);
  return oldest;
}

}  // namespace ragfs
