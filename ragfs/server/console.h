// The web console: the static files that are embedded in the server, and the responses that deliver them.
//
// The files contain no data and need no token. The console calls the ordinary API with the user's token.
// Thread-safety: pure functions on immutable data.
#pragma once

#include <span>
#include <string_view>

#include "ragfs/server/http/http_message.h"

namespace ragfs::server {

struct ConsoleFile {
  std::string_view name;
  std::string_view content;
};

// Empty in a build without the console. Defined by cmake/Console.cmake.
std::span<const ConsoleFile> console_files();

// True if the first type in the request's Accept header is HTML, as when a browser opens a page.
bool prefers_html(const HttpRequest& request);

// Returns the embedded file `name` with the console's security headers, or a 404 response.
HttpResponse console_file_reply(std::string_view name);
// Returns the console's page. In a build without the console, returns a text that explains how to get it.
HttpResponse console_page_reply();

}  // namespace ragfs::server
