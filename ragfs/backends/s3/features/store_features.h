// StoreFeatures: what one mount has learned about the optional parts of the S3 API at its store.
//
// Stores differ, mostly without an error, so s3fs relies on a behaviour only with one of three kinds of evidence:
// - The store is known by its Server header: MinIO, SeaweedFS or AWS. For AWS, the host name must agree, because
//   rclone's server calls itself AmazonS3 too.
// - A probe has tested it, once per mount (condition_probe.h, key_probe.h). If a DELETE of a missing key is denied, the
//   probes' objects get fixed names, so that they do not accumulate.
// - Each reply shows it.
//
// Conditions are probed for each kind of request. If a lock already protects an operation, its condition is sent
// without a probe, and the first refusal starts one. If the store refuses true conditions, the request is repeated with
// an unquoted ETag, or else without the condition. If that probe fails, a HEAD decides whether the refusal was right.
// A GET needs no probe, because the ETag of its reply is compared. A copy has no conditions; a HEAD of the source
// before the end of a multipart copy detects a change. Without conditions in DeleteObjects, s3fs relies on the lock or
// sends one DELETE per key.
//
// A listing ends with a page that has no token and is not truncated; a short or empty page proves nothing. If a token
// appears twice, the listing starts again without the delimiter, and fails if that happens again. A key outside the
// prefix fails the listing, because skipping it could hide a file. s3fs groups the keys itself if the delimiter is
// ignored. Unless keys are known to be sorted, only a complete listing proves that a key is absent, and scans confirm
// no cached listings.
//
// The status 200 alone does not prove success (outcome_checks.h). If the ETag is not the MD5 of the content, or differs
// between kinds of request, the cache reads the file again, and a move compares contents. Requests carry Content-MD5,
// and sign Host, Content-Type and each x-amz- header, as Ceph 19.2.6 requires. Range and the conditions of a read are
// not signed, because a caching proxy removes them; range_reader.h checks what the reply holds.
//
// docs/guides/s3.md lists what a store must provide, and what the fallbacks cost.
// Thread-safety: may be used from any thread.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <utility>

namespace ragfs::s3 {

enum class StoreFeature : uint8_t {
  create_condition,        // If-None-Match on PUT
  replace_condition,       // If-Match on PUT
  upload_condition,        // either of them on CompleteMultipartUpload
  delete_condition,        // If-Match on DELETE
  existence_condition,     // If-Match on PUT fails if the key is missing
  batch_delete_condition,  // the ETags in DeleteObjects
  batch_delete,
  copy,
  part_copy,
  multipart_upload,
  list_v2,
  url_encoding,  // of the keys in a listing
};
inline constexpr size_t kStoreFeatureCount = 12;

// How the store organizes its keys. Unrelated to the cache namespace.
enum class Namespace : uint8_t {
  unknown,
  flat,          // only keys exist, as at AWS
  hierarchical,  // directories are stored too and outlive their last key, as at SeaweedFS; see hierarchy.h
};

enum class Answer : uint8_t { unknown, yes, no };

// How the store computes the ETag of a single PUT.
enum class EtagKind : uint8_t {
  unknown,  // also if it is some other function of the content
  md5,
  upper_case_md5,
  unique,  // differs for each write, as with SSE-KMS
};

template <typename Enum>
void set_if_unknown(std::atomic<Enum>& answer, Enum found) {
  Enum unknown = Enum::unknown;
  answer.compare_exchange_strong(unknown, found);
}

// How the store treats a feature. Only `unknown` and `rejected` apply to those that are not conditions.
enum class Support : uint8_t {
  unknown,
  enforced,           // a true condition is accepted, and a false one is refused
  enforced_unquoted,  // likewise, but only if the ETag has no quotes, as at Ceph 16
  ignored,            // a false condition is accepted
  rejected,           // not implemented, or even a true condition is refused
};

class StoreFeatures {
 public:
  Support support(StoreFeature feature) const { return support_[std::to_underlying(feature)]; }
  // The first result stays, because other calls may already rely on it.
  void set_support(StoreFeature feature, Support found) {
    set_if_unknown(support_[std::to_underlying(feature)], found);
  }
  void set_missing(StoreFeature feature) { set_support(feature, Support::rejected); }
  bool is_known(StoreFeature feature) const { return support(feature) != Support::unknown; }
  bool lacks(StoreFeature feature) const {
    return support(feature) == Support::ignored || support(feature) == Support::rejected;
  }
  // True once condition_probe.h has seen the condition work. Until then, the store may be ignoring it.
  bool enforces(StoreFeature condition) const { return is_known(condition) && !lacks(condition); }
  // Whether a DELETE with If-Match is known to spare any other content, however late it arrives.
  bool deletes_only_named_content() const {
    return enforces(StoreFeature::delete_condition) && etag_kind != EtagKind::unknown;
  }

  std::atomic<Namespace> key_namespace{Namespace::unknown};
  // A write has tried to determine key_namespace. That fails while the mount has no directory.
  std::atomic<bool> namespace_probed{false};
  std::atomic<bool> is_aws{false};                          // lists no leftover directories, even with versioning
  std::atomic<bool> is_versioned{false};                    // a response has shown that the bucket has versions
  std::atomic<Answer> reveals_versioning{Answer::unknown};  // no: GetBucketVersioning is denied
  std::atomic<bool> ignores_encryption{false};              // the response to a PUT did not confirm the encryption
  // A GET with If-None-Match was rejected or ignored, or its status 304 did not show the version.
  std::atomic<bool> lacks_conditional_get{false};
  // yes: a HEAD was denied where a GET was not, so each HEAD is sent as a GET. nginx with proxy_cache passes a HEAD on
  // as a GET, which breaks its signature.
  std::atomic<Answer> breaks_heads{Answer::unknown};
  // See proxy_probe.h.
  std::atomic<bool> suspects_proxy{false};
  std::atomic<Answer> serves_stored_replies{Answer::unknown};
  // The results of condition_probe.h.
  std::atomic<EtagKind> etag_kind{EtagKind::unknown};
  std::atomic<bool> delete_condition_probed{false};  // probe_delete_condition() is running, or need not run again
  std::atomic<bool> may_delete{false};               // see Bucket::check_right_to_delete()
  // The results of key_probe.h.
  std::atomic<Answer> sorts_keys{Answer::unknown};
  std::atomic<int64_t> order_probe_pause_ms{0};  // after the last failure to determine sorts_keys
  std::atomic<int64_t> order_probe_due_ns{0};    // the end of that pause, in monotonic time
  std::atomic<Answer> keeps_markers{Answer::unknown};
  std::atomic<Answer> keeps_backslashes{Answer::unknown};
  std::atomic<Answer> lists_all_directories{Answer::unknown};
  std::atomic<Answer> lists_below_deleted_files{Answer::unknown};

 private:
  std::array<std::atomic<Support>, kStoreFeatureCount> support_{};
};

}  // namespace ragfs::s3
