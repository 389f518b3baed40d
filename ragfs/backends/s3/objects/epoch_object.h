// EpochObject: the epoch record of an s3fs mount, stored as one object.
//
// Its version is its ETag. No two records are equal, so an ETag never returns.
// Thread-safety: may be called from any thread.
#pragma once

#include "ragfs/backends/s3/keys/key_codec.h"
#include "ragfs/backends/s3/requests/bucket.h"
#include "ragfs/coordination/epoch_store.h"

namespace ragfs::s3 {

class EpochObject final : public EpochStore {
 public:
  // The arguments must outlive this object.
  EpochObject(const Bucket& bucket, const KeyCodec& codec) : bucket_(bucket), codec_(codec) {}

  Result<StoredEpoch> read_epoch(Deadline deadline) override;
  Result<Swap> swap_epoch(const EpochVersion& version, std::string_view bytes, Deadline deadline) override;
  std::string find_enclosing_tree(Deadline deadline) override;
  Result<int64_t> join_upgrade_period(int64_t period_ns, Deadline deadline) override;
  Result<void> complete_upgrade_period(Deadline deadline) override;

 private:
  const Bucket& bucket_;
  const KeyCodec& codec_;
};

}  // namespace ragfs::s3
