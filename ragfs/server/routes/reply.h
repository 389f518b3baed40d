// Responses of the HTTP API: JSON bodies, errors with their status, and file metadata.
//
// Thread-safety: pure functions.
#pragma once

#include <string>
#include <string_view>

#include "ragfs/file_system.h"
#include "ragfs/fs/skipped_paths.h"
#include "ragfs/json/json.h"
#include "ragfs/server/http/http_message.h"

namespace ragfs::server {

HttpResponse json_reply(const Json& json, unsigned status = 200);
// Returns an empty response for file contents. Its headers keep a browser from running them as a page or a script.
HttpResponse bytes_reply();
// Returns {"message": message}.
HttpResponse message_reply(std::string_view message, unsigned status = 200);
// Returns {"error": text, "kind": "not_found"} with the status that status_of() gives the error's code.
HttpResponse error_reply(const Error& error, std::string_view operation = "request");
// Adds the members "error", "kind" and, if something may have changed, "effect". See Error::text() for `operation`.
void add_error_members(Json& object, const Error& error, std::string_view operation = "request");
HttpResponse error_reply(unsigned status, std::string_view kind, std::string_view text);
unsigned status_of(ErrorCode code);

// Returns the file metadata in the format of AGFS: {"name", "size", "mode", "modTime", "isDir", "meta"}.
Json file_json(const FileInfo& info);
// Returns the reply of a recursive directory walk: `document`, plus "skipped" and "skipped_count" if the walk skipped
// any path for lack of permission.
Json with_skipped(Json document, const SkippedPaths& skipped);

}  // namespace ragfs::server
