// Finds the files of a mount or backup whose prefix was null in ov.conf. They are either below the prefix that
// OpenViking's own module derives from null, or at the root of the bucket, where RAGFS 0.7 has stored them.
// Thread safety: may be called from any thread.
#pragma once

#include <cstdint>

#include "ragfs/error.h"

namespace ragfs::s3 {

class Bucket;

enum class TreeKind : uint8_t { primary, backup };

// `bucket` must have the derived prefix. Returns false if neither place holds a tree. Sends only listings.
// Errors: config if both places hold one; those of the listings, because a guess could hide all files.
Result<bool> is_tree_at_bucket_root(const Bucket& bucket, TreeKind kind);

}  // namespace ragfs::s3
