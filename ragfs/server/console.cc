#include "ragfs/server/console.h"

#include <algorithm>

#include "ragfs/server/routes/reply.h"

namespace ragfs::server {
namespace {

// The console never parses stored text as HTML. If it did by mistake, this policy would still block inline code and
// every request to another origin. blob: is for previews of raster images.
constexpr std::string_view kContentSecurityPolicy =
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' blob:; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

constexpr std::string_view kNoConsoleText =
    "RAGFS is running, but it was built without the web console.\n"
    "Install the packages libjs-chart.js and libjs-marked, and rebuild with -DRAGFS_WITH_CONSOLE=ON.\n"
    "The HTTP API is available at /api/v1.\n";

std::string_view media_type_of(std::string_view name) {
  if (name.ends_with(".js")) return "text/javascript; charset=utf-8";
  if (name.ends_with(".css")) return "text/css; charset=utf-8";
  if (name.ends_with(".svg")) return "image/svg+xml";
  return "text/html; charset=utf-8";
}

}  // namespace

bool prefers_html(const HttpRequest& request) {
  const std::string* accept = request.header("accept");
  return accept != nullptr && accept->substr(0, accept->find(',')) == "text/html";
}

HttpResponse console_file_reply(std::string_view name) {
  const std::span<const ConsoleFile> files = console_files();
  const auto file = std::ranges::find(files, name, &ConsoleFile::name);
  if (file == files.end()) return error_reply(404, "not_found", "the web console has no such file");
  HttpResponse response;
  response.content_type = media_type_of(name);
  response.body = Bytes::from_static(file->content);
  response.headers.emplace_back("Content-Security-Policy", kContentSecurityPolicy);
  response.headers.emplace_back("X-Content-Type-Options", "nosniff");
  response.headers.emplace_back("Referrer-Policy", "same-origin");
  response.headers.emplace_back("Cache-Control", "no-cache");  // the files must match the API after an upgrade
  return response;
}

HttpResponse console_page_reply() {
  if (!console_files().empty()) return console_file_reply("index.html");
  HttpResponse response;
  response.content_type = "text/plain; charset=utf-8";
  response.body = Bytes::from_static(kNoConsoleText);
  return response;
}

}  // namespace ragfs::server
