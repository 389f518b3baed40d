// The configuration keys of an s3fs mount.
#include "ragfs/config.h"
#include "ragfs/config/fields.h"

namespace ragfs {

const Section& s3_fields() {  // NOLINT(readability-function-size): one table
  static const Section spec{
      "s3fs: the bucket that stores the files, and how to connect to it (docs/guides/s3.md).",
      {
          field("bucket", &S3Section::bucket).help("Name of the bucket. It must exist."),
          field("region", &S3Section::region)
              .help("Region of the bucket; empty: from the environment or the profile, otherwise us-east-1."),
          field("endpoint", &S3Section::endpoint)
              .help("Endpoint of an S3-compatible store, as HOST[:PORT] with an optional http:// or https://; empty: "
                    "from the environment or the profile, otherwise AWS."),
          field("prefix", &S3Section::prefix).help("Mount only the keys that begin with `prefix/`."),
          field("profile", &S3Section::profile)
              .help("Profile in the AWS credentials files; empty: credentials from the environment, then from "
                    "`$AWS_PROFILE`."),
          field("access_key_id", &S3Section::access_key_id)
              .help("Access key ID; empty: the standard AWS sources (docs/guides/s3.md)."),
          field("secret_access_key_env", &S3Section::secret_access_key_env)
              .help("Name of the environment variable that holds the secret access key."),
          field("secret_access_key_file", &S3Section::secret_access_key_file)
              .help("File that holds the secret access key.")
              .is_host_path(),
          field("session_token_env", &S3Section::session_token_env)
              .help("Name of the environment variable that holds the session token, if access_key_id has one."),
          field("ca_file", &S3Section::ca_file)
              .help("Trusted CA certificates in PEM format; empty: `$AWS_CA_BUNDLE`, `$SSL_CERT_FILE` or the system's.")
              .is_host_path(),
          field("disable_ssl", &S3Section::disable_ssl).help("Use http if the endpoint has no scheme."),
          field("use_path_style", &S3Section::use_path_style).help("ENDPOINT/BUCKET/KEY; false: BUCKET.ENDPOINT/KEY."),
          field("directory_marker_mode", &S3Section::directory_marker_mode)
              .help("Object that `mkdir` creates. `none`: no object, so a directory exists only while it has entries. "
                    "`empty`: an empty object `dir/`. `nonempty`: the same with a newline, for stores that drop empty "
                    "objects.")
              .one_of({"none", "empty", "nonempty"}),
          field("normalize_encoding_chars", &S3Section::normalize_encoding_chars)
              .help("Characters of file names that are escaped as !HH in keys; empty: no escaping."),
          field("disable_batch_delete", &S3Section::disable_batch_delete)
              .help("Delete one key per request, for stores without batch delete."),
          field("auto_detect_content_type", &S3Section::auto_detect_content_type)
              .help("Set the content type of an object from its file name extension."),
          field("server_side_encryption", &S3Section::server_side_encryption)
              .help("Encryption to request for new objects: `AES256` (SSE-S3), `aws:kms` or `aws:kms:dsse`; empty: "
                    "`$RAGFS_S3_SERVER_SIDE_ENCRYPTION`, otherwise the bucket's default."),
          field("sse_kms_key_id", &S3Section::sse_kms_key_id)
              .help("ID or ARN of the KMS key; empty: `$RAGFS_S3_SSE_KMS_KEY_ID`, otherwise the store's default key."),
          field("connect_timeout_ms", &S3Section::connect_timeout_ms)
              .help("Time limit for opening a connection.")
              .range(1, 600'000, "ms"),
          field("stall_timeout_ms", &S3Section::stall_timeout_ms)
              .help("An attempt fails if no data is transferred for this long.")
              .range(1, 600'000, "ms"),
          field("attempts", &S3Section::attempts)
              .help("Maximum number of attempts of a request after transient errors, including the first. The delay "
                    "between attempts grows. During an outage, attempts count only after three times "
                    "stall_timeout_ms, unless this is 1.")
              .range(1, 20),
          field("max_parallel", &S3Section::max_parallel)
              .help("Maximum number of concurrent requests per operation.")
              .range(1, 256),
          field("max_calls", &S3Section::max_calls)
              .help("Maximum number of concurrent operations. Further operations wait.")
              .range(1, 4096),
          field("part_bytes", &S3Section::part_bytes)
              .help("Part size of multipart uploads. Larger files are uploaded in parts.")
              .range(5 << 20, 1 << 30),
      },
      // Rejected keys, each with its error message.
      {rejected_secret("secret_access_key"),
       {"session_token", "secrets are not allowed in this file; use session_token_env"}}};
  return spec;
}

}  // namespace ragfs
