// Bucket: S3 operations on the keys of one bucket. Paths are translated by KeyCodec, not here.
//
// Single requests are built (*_request) and parsed (parse_*) in separate steps, so that a caller can run many of them
// concurrently in a RequestGroup. Operations that need several requests (listings, multipart uploads, batch deletes)
// are methods.
//
// Terms:
// - A marker is the empty object "dir/" that represents a directory.
// - A flat store, such as AWS S3, has only keys. A hierarchical store (SeaweedFS) has real directories, and its
//   listings without a delimiter can be incomplete (hierarchy.h).
//
// Mutations take a TrackedCall instead of a Context, so that they can report an unknown outcome in its flags.
// Thread-safety: may be used from any thread. Requests run on the caller's thread.
#pragma once

#include <cerrno>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/backends/s3/requests/request_group.h"
#include "ragfs/backends/s3/requests/unchecked_write.h"
#include "ragfs/backends/s3/requests/whole_objects.h"
#include "ragfs/file_system.h"

namespace ragfs::s3 {

// Object metadata: the ID of the write and, after If-Match, those of the writes that it builds on, newest first. The
// IDs show whether a write without a proper response was applied (outcome_checks.h).
inline constexpr const char* kWriteIdHeader = "x-amz-meta-ragfs-write";

struct ObjectMeta {
  uint64_t size = 0;
  int64_t mtime_ns = 0;
  std::string etag;
  std::string write_ids;  // comma-separated, see kWriteIdHeader; empty if another program wrote it
  bool exact = true;      // false if the store has not reported mtime_ns or size, so that they are estimates
  FileMeta file_meta() const;
  // The ETag in the FileMeta::version of file_meta(), or "" for any other text.
  static std::string_view etag_in(std::string_view version);

  std::string key = {};                    // set by the lookup of a path (key_lookup.h)
  std::optional<Pairs> kept_headers = {};  // headers_to_keep(); a listing does not have them
  bool has_tags = false;
  bool is_readable = true;  // false if the HEAD was denied, so that a listing has supplied the rest
};

// Preconditions and metadata of a PUT.
struct PutOptions {
  bool only_new = false;     // If-None-Match: *
  std::string only_if_etag;  // If-Match; empty for no condition
  std::string write_ids;     // for If-Match: the write IDs of the object being replaced
  std::string content_type;  // empty means application/octet-stream
  // If the store does not support the precondition, write without it. Otherwise the write fails with not_supported.
  bool may_drop_condition = false;
  // If false, no HEAD reads the modification time back after the PUT, even with S3Config::confirm_writes.
  bool confirm = true;
  Pairs kept_headers = {};  // of the object that is copied or partly rewritten
  // The write may replace any version. It has a condition only so that a late copy of its request fails.
  bool is_overwrite = false;
  bool may_estimate_time = false;  // as in WriteOptions; the write does not wait for the HEAD of `confirm`
  bool is_conditional() const { return only_new || !only_if_etag.empty(); }
};

// Whether a policy denied the request. Invalid or expired credentials do not count: they say nothing about the key.
template <typename T>
bool is_denied(const Result<T>& result) {
  return !result.has_value() && result.error().code == ErrorCode::permission_denied &&
         result.error().sys_errno == EACCES;
}

// The result of a request's If-Match or If-None-Match. A request without one meets it.
enum class Precondition : uint8_t { met, failed };

struct PutOutcome {
  bool is_stored() const { return precondition == Precondition::met; }

  Precondition precondition = Precondition::failed;
  ObjectMeta meta = {};  // of the stored object
};

class Bucket {
 public:
  explicit Bucket(std::unique_ptr<Endpoint> endpoint) : endpoint_(std::move(endpoint)) {}
  Endpoint& endpoint() const { return *endpoint_; }
  const S3Config& config() const { return endpoint_->config; }
  WholeObjects& whole_objects() const { return whole_objects_; }

  // The response to a HEAD has no body, so a second request must prove its status 404. A lookup is a GET of one byte,
  // whose error names a missing key, but it needs a second request for an empty object. Both go to parse_head(). Send a
  // HEAD if the object is expected to exist, because that reads no content, and otherwise a lookup.
  static S3Request head_request(std::string key);
  static S3Request lookup_request(std::string key);
  // `size == 0` reads to the end of the object.
  static S3Request get_request(std::string key, uint64_t offset, uint64_t size);
  // Lists up to `max_keys` keys that start with `prefix`. `by_directory` sets the delimiter "/", which limits the
  // listing to one level.
  static S3Request list_request(std::string prefix, bool by_directory, size_t max_keys = 1000);
  // Turns `request`, a new result of list_request(), into the request for the page after `page`.
  static void continue_after(const ListingPage& page, S3Request& request);
  // A listing that finds `key` itself. In a sorted one, it precedes all other keys that start with it.
  static S3Request find_request(const Endpoint& endpoint, std::string key);

  // parse_head() and parse_get() return nullopt if the object does not exist. Errors: see error_of() in
  // request_group.h.
  Result<std::optional<ObjectMeta>> parse_head(Result<S3Response> response) const;
  struct Content {
    Bytes data;
    ObjectMeta meta;             // of the whole object, also for a range
    bool range_ignored = false;  // the store has sent more than the range
    bool is_unchanged = false;   // see FileContent
  };
  // For the GET of a whole object. range_reader.h reads ranges.
  Result<std::optional<Content>> parse_get(Result<S3Response> response) const;
  // Takes the body for the whole object, without checking that.
  Result<std::optional<Content>> parse_body(Result<S3Response> response) const;
  // Sorts the objects. If that was necessary, the store is no longer trusted to sort its keys.
  Result<ListingPage> parse_list(Result<S3Response> response) const;

  // Sends one request that only reads. Errors: those of RequestGroup::begin() and RequestGroup::wait().
  Result<S3Response> send(const Context& ctx, S3Request request) const;
  // Sends `count` such requests concurrently, and passes each response or error to `on_response` in order.
  void send_all(const Context& ctx, size_t count, const std::function<S3Request(size_t)>& make_request,
                const std::function<void(size_t, Result<S3Response>)>& on_response) const;

  Result<std::optional<ObjectMeta>> head(const Context& ctx, std::string key) const;
  Result<std::optional<ObjectMeta>> look_up(const Context& ctx, std::string key) const;
  // Makes a write that changes or copies the object `key` keep its headers and tags. Only tags cost a request.
  Result<void> keep_metadata(const Context& ctx, const std::string& key, const ObjectMeta& object,
                             PutOptions& options) const;
  using PageSink = std::function<bool(ListingPage&&)>;
  // Passes each page to `on_page` until it returns false. Keys up to and including `after` may be skipped.
  // An entry may be repeated, and the pages are in order only if sorts_keys() says so.
  // On a hierarchical store, a listing without `by_directory` is assembled from one listing per directory.
  // `first` is the response to list_request(), if the caller has already sent that together with other requests.
  Result<void> list(const Context& ctx, const std::string& prefix, bool by_directory, const PageSink& on_page,
                    const std::string& after = "", std::optional<Result<S3Response>> first = {}) const;
  // Lists all objects whose keys start with `prefix`, in key order.
  Result<std::vector<ListedObject>> objects_below(const Context& ctx, const std::string& prefix,
                                                  std::optional<Result<S3Response>> first = {}) const;

  // At least `count` objects below a prefix, or all if there are fewer. They may be any of them.
  using FirstObjects = Result<std::vector<ListedObject>>;
  std::vector<FirstObjects> first_objects(const Context& ctx, const std::vector<std::string>& prefixes,
                                          size_t count) const;
  // The two steps of first_objects(). The second may send more requests, so the caller must hold no RequestGroup.
  S3Request first_objects_request(std::string prefix, size_t count) const;
  FirstObjects parse_first_objects(const Context& ctx, const std::string& prefix, size_t count,
                                   Result<S3Response> response) const;
  // False also while the kind of store is unknown. is_hierarchical() in hierarchy.h determines it.
  bool is_known_hierarchical() const { return endpoint_->features.key_namespace == Namespace::hierarchical; }
  // Likewise; sorts_keys() in key_probe.h determines it.
  bool is_known_sorted() const { return endpoint_->features.sorts_keys == Answer::yes; }

  struct Put {
    std::string key;
    std::string_view data;  // borrowed for the call
    PutOptions options;
    // If set, replaces `data`. It is read a few parts at a time, so the store must support multipart uploads.
    const DataSource* source = nullptr;
    uint64_t size() const { return source != nullptr ? source->size : data.size(); }
  };
  // Errors: not_found (with only_if_etag); not_a_directory and is_a_directory (from stores that are backed by a file
  // system); not_supported (see PutOptions::may_drop_condition).
  using PutResult = Result<PutOutcome>;
  std::vector<PutResult> put_many(TrackedCall& call, const std::vector<Put>& puts) const;
  PutResult put(TrackedCall& call, std::string key, std::string_view data, PutOptions options = {}) const {
    return std::move(put_many(call, {{std::move(key), data, std::move(options)}}).front());
  }
  enum class MarkerPut : uint8_t {
    created,
    name_taken,   // by a file or a marker
    needs_probe,  // nothing was created; the caller must look at the path first
  };
  // Creates the marker of the directory `key` (without the final slash) in one round trip, on a flat store. A lookup of
  // `key` runs at the same time, and the marker is deleted again if it finds a file. After an error, it may remain.
  Result<MarkerPut> put_marker_unless_file(TrackedCall& call, const std::string& key, std::string_view body) const;
  // Deleting a missing key succeeds. An empty `only_if_etag` deletes unconditionally.
  Result<Precondition> remove(TrackedCall& call, const std::string& key, const std::string& only_if_etag) const;
  // With `only_unchanged`, objects whose ETag has changed are kept if the store supports conditional deletes.
  // Errors: io or permission_denied, with the first key that was not deleted and the number of such keys.
  Result<void> remove_many(TrackedCall& call, std::span<const ListedObject> objects, bool only_unchanged) const;
  // Like remove_many(), but returns the keys that the store has not deleted. Errors: those of the requests.
  Result<std::vector<FailedKey>> try_remove_many(TrackedCall& call, std::span<const ListedObject> objects,
                                                 bool only_unchanged) const;
  // Like remove_many(), but deletes files before markers. Stores backed by a file system only delete the marker of an
  // empty directory.
  Result<void> remove_objects(TrackedCall& call, const std::vector<ListedObject>& objects, bool only_unchanged) const;
  // Deletes an unused key below the prefix `directory`, unless that has worked before and no DELETE was denied since.
  // Errors: permission_denied, which names the missing right; those of the request.
  Result<void> check_right_to_delete(const Context& ctx, std::string_view directory) const;

  struct Copy {
    std::string from;
    std::string to;
    uint64_t size = 0;
    std::string etag;                        // of the source
    std::optional<Pairs> kept_headers = {};  // of the source; fetched with a HEAD if unset
  };
  enum class OnFailure : uint8_t { stop, keep_going };
  // Runs server-side copies in parallel and returns the metadata of each target, in input order. If the store
  // cannot copy, objects are downloaded and uploaded one by one.
  // Errors: not_found (the source is missing); cancelled (skipped because another copy failed).
  std::vector<Result<ObjectMeta>> copy(TrackedCall& call, std::vector<Copy> copies, OnFailure on_failure) const;

 private:
  static constexpr size_t kMaxParts = 10'000;

  // Passes `page` and the pages that follow it to `on_page`.
  Result<void> list_from(const Context& ctx, const std::string& prefix, bool by_directory, const PageSink& on_page,
                         ListingPage page) const;
  S3Request copy_request(const std::string& from, const std::string& to, Pairs headers = {}) const;
  // Interprets the response to a delete. A missing key is a success. `target` is used in the error message.
  Result<void> check_delete(const Result<S3Response>& response, std::string_view target) const;
  // Appends the keys that were not deleted to `failed_keys`. Errors: not_supported if the store rejects DeleteObjects.
  Result<void> remove_in_batches(RequestGroup& group, std::span<const ListedObject> objects, bool only_unchanged,
                                 std::vector<FailedKey>& failed_keys) const;
  Result<void> remove_individually(RequestGroup& group, std::span<const ListedObject> objects, bool only_unchanged,
                                   std::vector<FailedKey>& failed_keys) const;
  // Checks the targets, and fills in Copy::kept_headers. Returns for each copy whether it can be sent.
  std::vector<Result<void>> prepare_copies(TrackedCall& call, std::vector<Copy>& copies) const;
  Result<ObjectMeta> parse_copy(const Copy& copy, Result<S3Response> response) const;
  // A multipart upload of `count` parts. `part(i)` builds the request for part i, without its query string.
  struct Upload {
    std::string key;
    uint64_t size = 0;
    size_t count = 0;
    std::function<S3Request(size_t)> part;
    // Optional. Loads some parts from `first` on, and returns their number. They are all sent before the next call.
    std::function<Result<size_t>(RequestGroup&, size_t first)> load = {};
    // Optional. Runs after the last part; an error aborts the upload.
    std::function<Result<void>(RequestGroup&)> verify = {};
    bool copies_parts = false;  // the requests are UploadPartCopy
  };
  // A write whose response has not been interpreted yet.
  struct SentWrite {
    Result<S3Response> response;
    ObjectMeta meta;
    bool confirm = true;  // see PutOptions
    WriteTimes::Derived time = {};
  };
  // Returns for each write whether it can be sent.
  std::vector<Result<void>> prepare_puts(TrackedCall& call, const std::vector<Put>& puts) const;
  // Runs a multipart upload: creates it, sends the parts, and completes it. Aborts it after a failure.
  SentWrite send_upload(TrackedCall& call, const Upload& upload, const PutOptions& options) const;
  Result<S3Response> send_upload(RequestGroup& group, const Upload& upload, const PutOptions& options) const;
  // Returns the ETags of the parts, in order.
  Result<std::vector<std::string>> send_parts(RequestGroup& group, const Upload& upload,
                                              const std::string& upload_id) const;
  // Sends a put that exceeds S3Config::part_bytes as a multipart upload.
  SentWrite send_large(TrackedCall& call, const Put& put) const;
  // Calls send_large() if the put needs it. Returns nullopt if it must be sent as a single PUT instead.
  std::optional<SentWrite> try_send_large(TrackedCall& call, const Put& put) const;
  // Sends the puts with these `indexes` concurrently, as one PUT each, and sets their elements of `sent`.
  void send_small(TrackedCall& call, const std::vector<Put>& puts, std::span<const size_t> indexes,
                  std::vector<SentWrite>& sent) const;
  // Returns the outcome of each write. Sends a HEAD where the modification time is needed and cannot be derived.
  std::vector<PutResult> resolve_writes(const Context& ctx, const std::vector<std::string>& keys,
                                        std::vector<SentWrite> sent) const;
  PutResult resolve_write(const std::string& key, SentWrite& sent,
                          const Result<std::optional<ObjectMeta>>& current) const;
  bool can_copy() const { return !endpoint_->features.lacks(StoreFeature::copy); }
  // Sends the copies with these `indexes` concurrently, as one request each, and sets their elements of `results`.
  void copy_small(RequestGroup& group, const std::vector<Copy>& copies, std::span<const size_t> indexes,
                  OnFailure on_failure, std::vector<Result<ObjectMeta>>& results) const;
  // Downloads the source and uploads it, for stores that cannot copy.
  Result<ObjectMeta> copy_through_client(TrackedCall& call, const Copy& copy) const;
  // Copies an object above S3Config::max_single_copy_bytes. Each attempt is one copy_in_parts(), a multipart copy.
  Result<ObjectMeta> copy_large(TrackedCall& call, Copy item) const;
  Result<ObjectMeta> copy_in_parts(TrackedCall& call, const Copy& copy) const;
  // The two ways to supply the parts. The arguments must outlive the result; `buffer` holds the current part.
  Upload copied_parts(const Copy& copy) const;
  Upload downloaded_parts(const Copy& copy, std::string& buffer) const;

  const std::unique_ptr<Endpoint> endpoint_;
  mutable WholeObjects whole_objects_;
  mutable UncheckedWrite unchecked_write_;
};

}  // namespace ragfs::s3
