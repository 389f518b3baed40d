// Recognizes an S3 prefix that was null in ov.conf.
//
// OpenViking's own module turns that null into a text, and stores the files below it: "None" for a mount, and "null"
// for a backup. RAGFS 0.7 used the root of the bucket instead, so resolve_null_prefix() must look at both places.
// Thread safety: a pure function.
#pragma once

#include "ragfs/config.h"

namespace ragfs {

// Call this after reading the prefix. The text "None" counts too, because the module of 0.7 has read it as null.
inline void mark_null_prefix(S3Section& s3, bool is_null, bool is_backup) {
  if (is_null) s3.prefix = is_backup ? "null" : "None";
  s3.prefix_is_null = is_null || s3.prefix == "None";
}

}  // namespace ragfs
