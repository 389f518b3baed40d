// The keys of an s3fs mount.
#include "ragfs/config.h"
#include "ragfs/config/fields.h"

namespace ragfs {

const Section& s3_fields() {
  static const Section spec{
      "s3fs: the bucket that holds the files, and how it is reached (docs/s3.md).",
      {
          field("bucket", &S3Section::bucket).says("The bucket. It must exist."),
          field("region", &S3Section::region)
              .says("Its region; empty: that of the environment or the profile, else us-east-1."),
          field("endpoint", &S3Section::endpoint)
              .says("Of another store than AWS: HOST[:PORT], or with http:// or https:// before it."),
          field("prefix", &S3Section::prefix).says("Show only the keys that begin with `prefix/`."),
          field("profile", &S3Section::profile)
              .says("Profile of the AWS credentials files; empty: the environment first, then `$AWS_PROFILE`."),
          field("access_key_id", &S3Section::access_key_id)
              .says("Access key; empty: that of the environment or the profile."),
          field("secret_access_key_env", &S3Section::secret_access_key_env)
              .says("Name of the environment variable that holds the secret of access_key_id."),
          field("secret_access_key_file", &S3Section::secret_access_key_file)
              .says("File that holds it, instead of an environment variable.")
              .is_host_path(),
          field("session_token_env", &S3Section::session_token_env)
              .says("Name of the environment variable that holds the session token of access_key_id, if it has one."),
          field("ca_file", &S3Section::ca_file)
              .says("Authorities that are trusted, PEM; empty: the system's.")
              .is_host_path(),
          field("disable_ssl", &S3Section::disable_ssl)
              .says("http instead of https, for an endpoint that says neither."),
          field("use_path_style", &S3Section::use_path_style).says("ENDPOINT/BUCKET/KEY; false: BUCKET.ENDPOINT/KEY."),
          field("directory_marker_mode", &S3Section::directory_marker_mode)
              .says("What `mkdir` leaves: nothing (the directory is there once something is in it), an empty object "
                    "`dir/`, or one with a line end, for stores that drop empty objects.")
              .one_of({"none", "empty", "nonempty"}),
          field("normalize_encoding_chars", &S3Section::normalize_encoding_chars)
              .says("Characters of names that are written as !HH in keys; empty: names stand in keys as they are."),
          field("disable_batch_delete", &S3Section::disable_batch_delete)
              .says("Delete one key a request, for stores that cannot delete many."),
          field("auto_detect_content_type", &S3Section::auto_detect_content_type)
              .says("Give objects the content type that their name's ending says."),
          field("confirm_writes", &S3Section::confirm_writes)
              .says("Ask for the time of what was written, so that the cache can keep it; false: one request less a "
                    "write, and the next read asks the store."),
          field("connect_timeout_ms", &S3Section::connect_timeout_ms)
              .says("For a connection.")
              .in("ms")
              .between(1, 600'000),
          field("stall_timeout_ms", &S3Section::stall_timeout_ms)
              .says("Without a byte for this long an attempt ends.")
              .in("ms")
              .between(1, 600'000),
          field("attempts", &S3Section::attempts)
              .says("Most attempts of a request that fails in passing, the first included; pauses between them grow.")
              .between(1, 20),
          field("max_parallel", &S3Section::max_parallel)
              .says("Most requests that one operation has under way.")
              .between(1, 256),
          field("max_calls", &S3Section::max_calls)
              .says("Most operations that talk to the store at once; others wait.")
              .between(1, 4096),
          field("part_bytes", &S3Section::part_bytes)
              .says("Larger files are sent in parts of this size.")
              .in("bytes")
              .between(5 << 20, 1 << 30),
      },
      {{"secret_access_key",
        "secrets are not kept in this file: name an environment variable (secret_access_key_env) or a file "
        "(secret_access_key_file)"},
       {"session_token", "secrets are not kept in this file: name an environment variable (session_token_env)"}}};
  return spec;
}

}  // namespace ragfs
