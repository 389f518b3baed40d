#include "ragfs/clients/s3/bucket_address.h"

#include <arpa/inet.h>
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <ranges>
#include <utility>

namespace ragfs::s3 {
namespace {

constexpr size_t kMaxHostLabelBytes = 63;

// Splits the endpoint, without adding the bucket.
BucketAddress endpoint_address(const S3Section& section) {
  BucketAddress address;
  address.scheme = section.disable_ssl ? "http://" : "https://";
  std::string_view rest = section.endpoint;
  if (const size_t at = rest.find("://"); at != std::string_view::npos) {
    address.scheme = rest.substr(0, at + 3);
    for (char& c : address.scheme) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
    rest.remove_prefix(at + 3);
  }
  while (rest.ends_with('/')) rest.remove_suffix(1);
  const size_t slash = rest.find('/');
  address.host = rest.substr(0, slash);
  if (slash != std::string_view::npos) address.path = rest.substr(slash);
  // A proxy removes the default port from the Host header, which would invalidate the signature.
  if (address.host.ends_with(address.is_plain_http() ? ":80" : ":443")) address.host.erase(address.host.rfind(':'));
  return address;
}

// `host` may have a port. An IPv6 address is in brackets.
bool is_ip_host(std::string_view host) {
  in_addr parsed{};
  return host.starts_with('[') ||
         ::inet_pton(AF_INET, std::string(host.substr(0, host.find(':'))).c_str(), &parsed) == 1;
}

bool is_host_label(std::string_view label) {
  const auto is_allowed = [](char c) { return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-'; };
  return !label.empty() && label.size() <= kMaxHostLabelBytes && label.front() != '-' && label.back() != '-' &&
         std::ranges::all_of(label, is_allowed);
}

bool fits_in_host_name(std::string_view bucket, const BucketAddress& endpoint) {
  if (is_ip_host(endpoint.host) || is_ip_host(bucket)) return false;
  // A store's certificate has a wildcard for only one label.
  if (!endpoint.is_plain_http()) return is_host_label(bucket);
  return std::ranges::all_of(std::views::split(bucket, '.'),
                             [](const auto& label) { return is_host_label({label.begin(), label.end()}); });
}

}  // namespace

std::string_view aws_domain(std::string_view region) {
  // The regions outside the standard partition, by the start of their names.
  constexpr std::array<std::pair<std::string_view, std::string_view>, 6> kPartitions = {{
      {"cn-", "amazonaws.com.cn"},
      {"eusc-", "amazonaws.eu"},
      {"us-iso-", "c2s.ic.gov"},
      {"us-isob-", "sc2s.sgov.gov"},
      {"us-isof-", "csp.hci.ic.gov"},
      {"eu-isoe-", "cloud.adc-e.uk"},
  }};
  for (const auto& [start, domain] : kPartitions) {
    if (region.starts_with(start)) return domain;
  }
  return "amazonaws.com";
}

BucketAddress bucket_address(const S3Section& section) {
  BucketAddress address = endpoint_address(section);
  if (address.host.empty()) address.host = fmt::format("s3.{}.{}", section.region, aws_domain(section.region));
  address.is_path_style = section.use_path_style || !fits_in_host_name(section.bucket, address);
  if (address.is_path_style) {
    address.path += "/" + section.bucket;
  } else {
    address.host = section.bucket + "." + address.host;
  }
  return address;
}

bool endpoint_names_bucket(const S3Section& section) {
  const BucketAddress endpoint = endpoint_address(section);
  return endpoint.path.ends_with("/" + section.bucket) || endpoint.host.starts_with(section.bucket + ".");
}

}  // namespace ragfs::s3
