// content_type_of(): the media type of a file name, for `auto_detect_content_type`.
// Thread safety: may be called from any thread.
#pragma once

#include <string>
#include <string_view>

namespace ragfs::s3 {

// Looks up the extension, ignoring case, in a list of common types and then in /etc/mime.types, which is read once.
// Returns "" if it is unknown.
std::string content_type_of(std::string_view name);

}  // namespace ragfs::s3
