#include "ragfs/backends/s3/objects/content_types.h"

#include <fstream>
#include <map>
#include <sstream>

#include "ragfs/base/fork_guard.h"

namespace ragfs::s3 {
namespace {

// In the format of /etc/mime.types, which small container images lack.
constexpr const char* kCommonTypes = R"(
application/epub+zip epub
application/gzip gz
application/json json
application/msword doc
application/pdf pdf
application/vnd.ms-excel xls
application/vnd.ms-powerpoint ppt
application/vnd.openxmlformats-officedocument.presentationml.presentation pptx
application/vnd.openxmlformats-officedocument.spreadsheetml.sheet xlsx
application/vnd.openxmlformats-officedocument.wordprocessingml.document docx
application/x-tar tar
application/xml xml
application/yaml yaml yml
application/zip zip
audio/flac flac
audio/mpeg mp3
audio/ogg ogg opus
audio/wav wav
image/bmp bmp
image/gif gif
image/jpeg jpg jpeg
image/png png
image/svg+xml svg
image/tiff tif tiff
image/webp webp
text/css css
text/csv csv
text/html html htm
text/javascript js
text/markdown md markdown
text/plain txt log conf ini py c h cc cpp
text/x-rust rs
text/x-toml toml
video/mp4 mp4
video/quicktime mov
video/webm webm
video/x-msvideo avi
)";

std::map<std::string, std::string> read_content_types() {
  std::map<std::string, std::string> types;
  const auto add = [&](std::istream&& lines) {
    for (std::string line, type; std::getline(lines, line);) {
      std::istringstream words(line.substr(0, line.find('#')));
      words >> type;
      for (std::string extension; words >> extension;) types.emplace(extension, type);
    }
  };
  add(std::istringstream(kCommonTypes));
  add(std::ifstream("/etc/mime.types"));
  return types;
}

}  // namespace

std::string content_type_of(std::string_view name) {
  const size_t dot = name.rfind('.');
  if (dot == std::string_view::npos) return "";
  std::string extension(name.substr(dot + 1));
  for (char& c : extension) c = c >= 'A' && c <= 'Z' ? static_cast<char>(c | 0x20) : c;
  const DeferFork defer_fork;  // the initialization takes a lock
  static const auto types = read_content_types();
  const auto found = types.find(extension);
  return found == types.end() ? "" : found->second;
}

}  // namespace ragfs::s3
