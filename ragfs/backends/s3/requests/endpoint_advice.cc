#include "ragfs/backends/s3/requests/endpoint_advice.h"

#include <fmt/format.h>

#include "ragfs/clients/s3/bucket_address.h"

namespace ragfs::s3 {
namespace {

std::string repeated_bucket_advice(const S3Section& section) {
  return fmt::format("remove the bucket's name, {}, from the endpoint", section.bucket);
}

// The codes of Volcengine TOS, Alibaba OSS and Tencent COS.
bool refuses_path_style(std::string_view code) {
  return code == "InvalidPathAccess" || code == "SecondLevelDomainForbidden" || code == "PathStyleDomainForbidden";
}

// A server that expects TLS answers a plain request with a page that says so. The reply to a HEAD has no page, but then
// it lacks the Date header too if it comes from Go's HTTP server, which MinIO uses.
bool asks_for_tls(const HttpResponse& response) {
  if (response.header("location").starts_with("https://")) return true;
  return response.status == 400 && (response.body.contains("HTTPS") || response.headers.empty());
}

}  // namespace

std::string connection_advice(const HttpResponse& failure, const S3Section& section) {
  const BucketAddress address = bucket_address(section);
  if (!address.is_plain_http() && address.scheme != "https://") return "start the endpoint with http:// or https://";
  // With the bucket's name twice in the host name, the name is unknown or does not match the certificate.
  const bool is_wrong_host = failure.stage == ConnectStage::name_lookup || failure.fault == HttpFault::permanent;
  if (is_wrong_host && !address.is_path_style && endpoint_names_bucket(section)) return repeated_bucket_advice(section);
  if (failure.stage == ConnectStage::name_lookup && !address.is_path_style) {
    return "if the store has no host name for each bucket, set use_path_style: true";
  }
  if (failure.stage == ConnectStage::tls_handshake) {
    return "if the store does not use TLS, start the endpoint with http://";
  }
  const bool was_cut_off = failure.fault == HttpFault::lost && address.is_plain_http();
  return was_cut_off ? "if the store uses TLS, start the endpoint with https://" : "";
}

std::string address_advice(const HttpResponse& response, std::string_view code, bool is_listing,
                           const S3Section& section) {
  const BucketAddress address = bucket_address(section);
  if (code.empty() && address.is_plain_http() && asks_for_tls(response)) {
    return "the store uses TLS, so start the endpoint with https://";
  }
  // If the bucket is named twice, the store takes the second name for a key, or both for the name of another bucket.
  const bool is_unknown_bucket = code == "NoSuchBucket" || code == "InvalidBucketName";
  const bool misses_bucket =
      is_unknown_bucket ? !address.is_path_style : refuses_path_style(code) || (is_listing && response.status == 404);
  if (misses_bucket && endpoint_names_bucket(section)) return repeated_bucket_advice(section);
  if (!refuses_path_style(code)) return "";
  if (!section.use_path_style) {
    return "the store needs the bucket in its host name, which use_path_style: false can give only if the endpoint is "
           "no IP address, and the bucket's name has only lower-case letters, digits and '-'";
  }
  return "the store needs the bucket in its host name: set use_path_style: false or, with --root, addressing_style = "
         "virtual in the s3 section of the AWS profile";
}

}  // namespace ragfs::s3
