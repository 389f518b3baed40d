// KeyPager: lists the keys of an s3fs mount for the cache's scans.
//
// Each page is a new listing with "start-after". A continuation token would not do: MinIO may answer it from a snapshot
// that is as old as the first page.
// Thread-safety: may be called from any thread.
#pragma once

#include "ragfs/backends/s3/keys/key_codec.h"
#include "ragfs/backends/s3/requests/bucket.h"
#include "ragfs/fs/key_lister.h"

namespace ragfs::s3 {

class KeyPager final : public KeyLister {
 public:
  // The arguments must outlive this object.
  KeyPager(const Bucket& bucket, const KeyCodec& codec) : bucket_(bucket), codec_(codec) {}

  Result<std::string> key_of(PathView path) const override;
  Result<KeyPage> list_keys(const Context& ctx, const std::string& after) override;
  bool is_throttled() const override;

 private:
  const Bucket& bucket_;
  const KeyCodec& codec_;
};

}  // namespace ragfs::s3
