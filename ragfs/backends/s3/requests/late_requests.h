// Keeps a request that may still be in transit from undoing later mutations (docs/internals/locks.md).
//
// The IntentLock of its mutation is kept, and stands in the way of exactly those that the request could undo:
//
//   late request             it would apply                      so these wait
//   PUT with If-None-Match   after the key is deleted            removals and moves
//   PUT of a marker          while the directory is missing      the same
//   PUT with If-Match        once the key has that ETag again    those, and writes that could restore the ETag
//   other PUT, copy          always                              all mutations
//   DELETE                   always                              all mutations, except for a lock file
//
// Thread-safety: may be called from any thread.
#pragma once

#include <optional>
#include <string_view>

#include "ragfs/backends/s3/requests/request_group.h"

namespace ragfs::s3 {

// For a `request` that changes objects, and has an attempt without a response from the store.
void keep_lock_for_late_request(const S3Request& request, const StoreFeatures& features, IntentLock& lock);

// Must precede each write of `key`. Waits up to 12 s, until no late request expects the ETag that the write creates.
// `content` is nullopt for a copy or a multipart upload, whose ETag is not known. Errors: lock_conflict.
Result<void> wait_for_late_replacement(const Context& ctx, std::string_view key,
                                       std::optional<std::string_view> content);

}  // namespace ragfs::s3
