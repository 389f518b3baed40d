#include "ragfs/backends/s3/requests/s3_xml.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <charconv>
#include <cstdlib>
#include <ctime>
#include <pugixml.hpp>

#include "ragfs/base/encoding.h"

namespace ragfs::s3 {
namespace {

// Preserve whitespace and line endings, which are significant in keys.
constexpr unsigned kParse = pugi::parse_escapes | pugi::parse_cdata | pugi::parse_ws_pcdata;

std::unexpected<Error> malformed_response(std::string_view operation, std::string_view body) {
  return fail(ErrorCode::invalid_data,
              fmt::format("s3: cannot parse the response to {}: {}", operation, body.substr(0, 200)));
}

std::string text(const pugi::xml_node& parent, const char* name) { return parent.child(name).text().get(); }

// Decodes a key of a listing with encoding-type=url, where '+' stands for a space.
std::string url_decoded(std::string text) {
  size_t out = 0;
  for (size_t at = 0; at < text.size(); ++at, ++out) {
    const bool escape = text[at] == '%' && at + 2 < text.size();
    if (const auto byte = escape ? from_hex(std::string_view(text).substr(at + 1, 2)) : std::nullopt) {
      text[out] = byte->front();
      at += 2;
    } else {
      text[out] = text[at] == '+' ? ' ' : text[at];
    }
  }
  text.resize(out);
  return text;
}

void append_escaped(std::string& out, std::string_view text) {
  for (const char c : text) {
    switch (c) {
      case '&': out += "&amp;"; break;
      case '<': out += "&lt;"; break;
      case '>': out += "&gt;"; break;
      default:
        if (static_cast<unsigned char>(c) < 0x20) {
          out += fmt::format("&#{};", static_cast<int>(c));
        } else {
          out += c;
        }
    }
  }
}

int64_t parse_time(std::string_view text, const char* format) {
  std::tm parts{};
  if (strptime(std::string(text).c_str(), format, &parts) == nullptr) return 0;
  return static_cast<int64_t>(timegm(&parts)) * 1'000'000'000;
}

// Parses "2013-05-24T00:00:00.000Z", truncating it to seconds.
int64_t parse_iso_time(std::string_view text) { return parse_time(text, "%Y-%m-%dT%H:%M:%S"); }

}  // namespace

std::string_view without_quotes(std::string_view etag) {
  if (etag.starts_with("W/")) etag.remove_prefix(2);
  if (etag.size() >= 2 && etag.front() == '"' && etag.back() == '"') etag = etag.substr(1, etag.size() - 2);
  return etag;
}

std::string lower_case_etag(std::string_view etag) {
  std::string lower(etag);
  for (char& c : lower) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
  return lower;
}

int64_t parse_http_time(std::string_view text) { return parse_time(text, "%a, %d %b %Y %H:%M:%S"); }

std::optional<S3Error> parse_error(std::string_view body) {
  pugi::xml_document document;
  if (body.empty() || !document.load_buffer(body.data(), body.size(), kParse)) return std::nullopt;
  const pugi::xml_node error = document.child("Error");
  if (!error) return std::nullopt;
  return S3Error{text(error, "Code"), text(error, "Message"), text(error, "Region")};
}

Result<ListingPage> parse_listing(std::string_view body) {
  pugi::xml_document document;
  const bool parsed = document.load_buffer(body.data(), body.size(), kParse);
  const pugi::xml_node root = document.child("ListBucketResult");
  if (!parsed || !root) return malformed_response("a listing", body);
  const bool encoded = text(root, "EncodingType") == "url";
  const auto name = [&](const pugi::xml_node& node, const char* child) {
    return encoded ? url_decoded(text(node, child)) : text(node, child);
  };
  ListingPage page;
  for (const pugi::xml_node& node : root.children("Contents")) {
    ListedObject object;
    object.key = name(node, "Key");
    object.size = node.child("Size").text().as_ullong();
    const std::string time = text(node, "LastModified");
    object.mtime_ns = parse_iso_time(time);
    if (const size_t dot = time.find('.'); dot != std::string::npos) {
      double fraction = 0;
      std::from_chars(time.data() + dot, time.data() + time.size(), fraction, std::chars_format::fixed);
      object.mtime_fraction_ns = static_cast<int64_t>(fraction * 1e9);
    }
    object.etag = without_quotes(text(node, "ETag"));
    page.objects.push_back(std::move(object));
  }
  for (const pugi::xml_node& node : root.children("CommonPrefixes")) page.prefixes.push_back(name(node, "Prefix"));
  page.by_directory = !text(root, "Delimiter").empty();
  const std::string truncated = text(root, "IsTruncated");
  if (truncated == "false") return page;
  page.next = text(root, "NextContinuationToken");
  if (!page.next.empty() || truncated != "true") return page;
  // Without a token, this is a response of ListObjects (version 1 of the API). The next page starts after NextMarker,
  // or else after the last entry.
  page.next_is_marker = true;
  page.next = name(root, "NextMarker");
  if (page.next.empty()) {
    page.next = std::max(page.objects.empty() ? std::string() : page.objects.back().key,
                         page.prefixes.empty() ? std::string() : page.prefixes.back());
  }
  if (page.next.empty()) return malformed_response("a listing (truncated, but no continuation token)", body);
  return page;
}

Result<std::string> parse_next_key_marker(std::string_view body) {
  pugi::xml_document document;
  const bool parsed = document.load_buffer(body.data(), body.size(), kParse);
  const pugi::xml_node root = document.child("ListVersionsResult");
  if (parsed && root && text(root, "IsTruncated") != "true") return "";
  std::string marker = text(root, "NextKeyMarker");
  if (!parsed || marker.empty()) return malformed_response("a listing of versions", body);
  return marker;
}

std::string make_delete_body(std::span<const ListedObject> objects, bool only_unchanged) {
  std::string body = "<Delete xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Quiet>true</Quiet>";
  for (const ListedObject& object : objects) {
    body += "<Object><Key>";
    append_escaped(body, object.key);
    body += "</Key>";
    if (only_unchanged && !object.etag.empty()) {
      body += "<ETag>";
      append_escaped(body, object.etag);
      body += "</ETag>";
    }
    body += "</Object>";
  }
  return body + "</Delete>";
}

Result<std::vector<FailedKey>> parse_deleted(std::string_view body) {
  pugi::xml_document document;
  const bool parsed = document.load_buffer(body.data(), body.size(), kParse);
  const pugi::xml_node root = document.child("DeleteResult");
  if (!parsed || !root) return malformed_response("a batch delete", body);
  std::vector<FailedKey> failed;
  for (const pugi::xml_node& node : root.children("Error")) {
    failed.push_back({text(node, "Key"), text(node, "Code"), text(node, "Message")});
  }
  return failed;
}

Result<std::vector<std::pair<std::string, std::string>>> parse_tags(std::string_view body) {
  pugi::xml_document document;
  const bool parsed = document.load_buffer(body.data(), body.size(), kParse);
  const pugi::xml_node set = document.document_element().child("TagSet");
  if (!parsed || !set) return malformed_response("GetObjectTagging", body);
  std::vector<std::pair<std::string, std::string>> tags;
  for (const pugi::xml_node& tag : set.children("Tag")) tags.emplace_back(text(tag, "Key"), text(tag, "Value"));
  return tags;
}

Result<std::string> parse_upload_id(std::string_view body) {
  pugi::xml_document document;
  const bool parsed = document.load_buffer(body.data(), body.size(), kParse);
  // rclone gives the root element another name than AWS.
  std::string id = parsed ? text(document.document_element(), "UploadId") : "";
  if (id.empty()) return malformed_response("CreateMultipartUpload", body);
  return id;
}

std::string make_complete_body(const std::vector<std::string>& etags) {
  std::string body = "<CompleteMultipartUpload xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">";
  for (size_t i = 0; i < etags.size(); ++i) {
    body += fmt::format("<Part><PartNumber>{}</PartNumber><ETag>\"{}\"</ETag></Part>", i + 1, etags[i]);
  }
  return body + "</CompleteMultipartUpload>";
}

Result<StoredObject> parse_stored(std::string_view body) {
  pugi::xml_document document;
  const bool parsed = document.load_buffer(body.data(), body.size(), kParse);
  const pugi::xml_node root = document.document_element();  // CopyObjectResult, CopyPartResult, ...
  StoredObject stored{std::string(without_quotes(text(root, "ETag"))), parse_iso_time(text(root, "LastModified"))};
  const bool is_completed_upload =
      std::string_view(root.name()) == "CompleteMultipartUploadResult" && root.child("Key");
  if (!parsed || (stored.etag.empty() && !is_completed_upload)) return malformed_response("a copy or upload", body);
  return stored;
}

}  // namespace ragfs::s3
