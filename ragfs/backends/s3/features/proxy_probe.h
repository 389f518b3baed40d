// Detects a proxy that answers reads with stored replies, as nginx does with proxy_cache_valid.
//
// Behind such a proxy, a writer would build on outdated files and overlook lock files, so the mount refuses every
// change until the process restarts. The full test reads a hidden object between two writes. It runs before a change
// only if a proxy is suspected, and if the condition probe has not already shown that reads are current.
// Thread-safety: may be called from any thread.
#pragma once

#include <string_view>

#include "ragfs/backends/s3/requests/request_group.h"

namespace ragfs::s3 {

// Whether the headers of `response` name a program that can store replies.
bool names_caching_proxy(const HttpResponse& response);

// Runs the full test in the root of the mount or, if it may not write there, beside `key`.
// Errors: read_only if a proxy serves stored replies; those of the requests, such as permission_denied.
Result<void> test_current_replies(Endpoint& endpoint, RequestGroup& group, std::string_view key);

// Must precede a change of `key`. Usually sends no request. Errors: as above, except that a denied test passes.
Result<void> check_current_replies(Endpoint& endpoint, RequestGroup& group, std::string_view key);

}  // namespace ragfs::s3
