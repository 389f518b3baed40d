// BucketAddress: the URL of a bucket, by the endpoint rules of AWS's SDKs.
//
// A request names its bucket either in the path ("path style") or in the host name ("virtual-hosted style"). Like the
// SDKs, bucket_address() uses the path style whenever the other style would give no valid host name.
// Thread-safety: pure functions. They send nothing and resolve no name.
#pragma once

#include <string>
#include <string_view>

#include "ragfs/config.h"

namespace ragfs::s3 {

struct BucketAddress {
  std::string scheme;  // such as "https://"
  std::string host;    // the Host header, with the port unless that is the default
  std::string path;    // precedes "/KEY"; ends with "/BUCKET" in the path style
  bool is_path_style = true;

  std::string origin() const { return scheme + host; }
  bool is_plain_http() const { return scheme == "http://"; }
};

// `section.region` must be set. An empty `section.endpoint` selects AWS.
BucketAddress bucket_address(const S3Section& section);

// Returns the domain of AWS's services in `region`, such as "amazonaws.com.cn".
std::string_view aws_domain(std::string_view region);

// True if the endpoint itself names the bucket, at the end of its path or at the start of its host name. That is
// usually a mistake, but a gateway's path or host may happen to have the bucket's name.
bool endpoint_names_bucket(const S3Section& section);

}  // namespace ragfs::s3
