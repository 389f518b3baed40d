// KeyRecord: records which root keys were used to encrypt ("seal") a backend's files, so that mounting fails if the
// KeyRing lacks one of them.
//
// The list is kept in the guard file, /backend_meta.json, which marks the backend as encrypted. That file stays sealed
// with the first root key. Its plaintext has one line with the ID of each later key. A key is recorded before it
// encrypts anything.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <string_view>
#include <vector>

#include "ragfs/context.h"
#include "ragfs/encryption/key_ring.h"
#include "ragfs/file_system.h"

namespace ragfs {

class KeyRecord {
 public:
  // `storage` and `keys` must outlive the record. `guard` is the path of the guard file in `storage`.
  KeyRecord(FileSystem& storage, const KeyRing& keys, PathView guard) : storage_(storage), keys_(keys), guard_(guard) {}

  // Checks that the ring has every key that `sealed_guard`, the stored guard file, names.
  // Errors: config. The message does not name the storage; the caller adds that.
  Result<void> check(std::string_view sealed_guard);
  // Returns the root key for new files, after recording it if necessary. Creates a missing guard file.
  // Errors: those of the storage; would_block if other processes keep changing the guard file.
  Result<RootKeyId> sealing_key(Deadline deadline);

 private:
  // Returns the key of the guard file itself, followed by those that it lists.
  Result<std::vector<RootKeyId>> keys_in(std::string_view sealed_guard) const;
  // Returns false if another process changed the guard file meanwhile.
  Result<bool> try_record(const Context& ctx, RootKeyId key);

  FileSystem& storage_;
  const KeyRing& keys_;
  const Path guard_;
  std::atomic<RootKeyId> recorded_{0};  // a key that is known to be in the record
};

}  // namespace ragfs
