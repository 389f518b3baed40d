// Makes a store with a hierarchical namespace (SeaweedFS) behave like a flat one.
//
// Such a store keeps a directory for minutes after its last key was deleted. Until then, the leftover directory
// - appears as a common prefix in the listing of its parent, and later disappears without any request from us;
// - can end a listing without a delimiter early, although the response claims to be complete;
// - makes a PUT of the same name fail with status 500.
// Besides, a PUT below a file turns that file into a directory. A PUT also creates its missing parent directories, and
// that step is not atomic: it can erase the marker of a parent that another request has just written.
//
// With versioning, a leftover directory remains as long as old versions do, and MinIO lists such directories too.
// SeaweedFS then also answers for a directory's name as if it were an empty file, and cannot delete a marker. Deleted
// files can end any of its listings early.
// Thread-safety: may be called from any thread.
#pragma once

#include <string>
#include <vector>

#include "ragfs/backends/s3/requests/bucket.h"

namespace ragfs::s3 {

// Records in `endpoint` what the headers of a response show. A proxy may replace the Server header, so that header
// only saves requests.
void learn_from(Endpoint& endpoint, const S3Request& request, const S3Response& response);

// Returns whether the store is hierarchical, and remembers the answer for the endpoint. While the answer is unknown,
// this takes a directory from `page`, a listing of `prefix`, and sends one GET for its name without the final slash.
// Only a hierarchical store returns a directory object for that name. Returns false if the test is inconclusive.
bool is_hierarchical(const Bucket& bucket, const Context& ctx, const std::string& prefix, const ListingPage& page);

// Like Bucket::list() without a delimiter, but lists each directory separately. These listings have a delimiter, so a
// leftover directory cannot end them early.
Result<void> list_each_directory(const Bucket& bucket, const Context& ctx, const std::string& prefix,
                                 const Bucket::PageSink& on_page);

// Whether the store is known to be hierarchical and may have versions. May send one request per mount.
bool is_versioned_hierarchy(const Bucket& bucket, const Context& ctx);

// Like Bucket::list() with a delimiter, but continues where deleted files have ended a listing early.
Result<void> list_versioned_directory(const Bucket& bucket, const Context& ctx, const std::string& prefix,
                                      const Bucket::PageSink& on_page);

// Removes from `prefixes` the common prefixes that have no key below them, so that a listing omits leftover
// directories. They are the children of `parent`. Deletes nothing in the store.
Result<void> drop_leftover_directories(const Bucket& bucket, const Context& ctx, const std::string& parent,
                                       std::vector<std::string>& prefixes);

// Call after deleting the directory markers `markers`. If the store cannot delete them, this overwrites them with a
// content that is_removed_marker() recognizes in a listing.
Result<void> overwrite_undeletable_markers(const Bucket& bucket, TrackedCall& call,
                                           std::span<const ListedObject> markers);
bool is_removed_marker(const ListedObject& object);

// Turns `response`, of a GET or HEAD of `key`, into status 404 if it describes a stored directory and no object.
void hide_stored_directory(Endpoint& endpoint, RequestGroup& group, const std::string& key,
                           Result<S3Response>& response);

// Call before writing `keys`. Checks that each key can be written.
// Returns one result per key. All are successful unless the store is known to be hierarchical.
// Errors: not_a_directory (an ancestor is a file); is_a_directory (keys exist below it); would_block (a leftover
// directory has its name); those of the requests.
std::vector<Result<void>> prepare_keys(const Bucket& bucket, TrackedCall& call, const std::vector<std::string>& keys);

}  // namespace ragfs::s3
