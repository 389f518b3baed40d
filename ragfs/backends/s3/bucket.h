// Bucket: the requests that the file system makes of a bucket, with their answers as values.
//
// Single requests are made (request_...) and read (..._of) apart, so that a call can have many of them under way; what
// takes several requests (listings, large objects, deletions of many keys) is a method. Not for: paths.
// Thread-safety: a Bucket may be used from any thread; a call runs on the caller's thread.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/backends/s3/object_calls.h"
#include "ragfs/file_system.h"

namespace ragfs::s3 {

// Carried by writes under a condition: an id of the write, then those of the writes before it, the last first.
inline constexpr const char* kWriteIdHeader = "x-amz-meta-ragfs-write";

struct ObjectMeta {
  uint64_t size = 0;
  int64_t mtime_ns = 0;
  std::string etag;
  std::string write_ids;  // "new,older,...", see kWriteIdHeader; "" = it was not written under a condition
  bool exact = true;      // false: the time is a guess, since the store was not asked for it
  FileMeta file_meta() const;
};

// What a write asks for besides the bytes.
struct PutOptions {
  bool only_new = false;     // If-None-Match: *
  std::string only_if_etag;  // If-Match; "" = none
  std::string write_ids;     // with it: those of the object that was read
  std::string content_type;  // "" = application/octet-stream
};

class Bucket {
 public:
  explicit Bucket(std::unique_ptr<Endpoint> endpoint) : endpoint_(std::move(endpoint)) {}
  Endpoint& endpoint() const { return *endpoint_; }
  const S3Config& config() const { return endpoint_->config; }

  static S3Request request_head(std::string key);
  // `size` 0 = to the end.
  static S3Request request_get(std::string key, uint64_t offset, uint64_t size);
  // Up to `most` keys after `token` that begin with `prefix`; with `by_directory`, those of one directory.
  static S3Request request_list(std::string prefix, bool by_directory, std::string token, int most = 1000);

  // Nothing: there is no such object. Errors: those of the store.
  Result<std::optional<ObjectMeta>> meta_of(Result<S3Answer> answer) const;
  struct Content {
    Bytes data;
    ObjectMeta meta;
  };
  Result<std::optional<Content>> content_of(Result<S3Answer> answer) const;
  Result<ListingPage> page_of(Result<S3Answer> answer) const;

  Result<std::optional<ObjectMeta>> head(const Context& ctx, std::string key) const;
  // Gives every page of a listing to `take`, until that says false; keys up to `after` are passed over.
  Result<void> list(const Context& ctx, const std::string& prefix, bool by_directory,
                    const std::function<bool(ListingPage&&)>& take, const std::string& after = "") const;

  struct Put {
    std::string key;
    std::string_view data;  // borrowed for the call
    PutOptions options;
  };
  // Nothing: the condition did not hold. Errors: not_found with only_if_etag; not_a_directory, is_a_directory where the
  // store keeps objects as files and says so.
  using Written = Result<std::optional<ObjectMeta>>;
  std::vector<Written> put_many(TrackedCall& call, const std::vector<Put>& puts) const;
  Written put(TrackedCall& call, std::string key, std::string_view data, PutOptions options = {}) const {
    return std::move(put_many(call, {{std::move(key), data, std::move(options)}}).front());
  }
  // An absent key is deleted already. `only_if_etag` "": whatever is there. False: the condition did not hold.
  Result<bool> remove(TrackedCall& call, const std::string& key, const std::string& only_if_etag) const;
  // `only_unchanged`: what has another ETag by then stays, where the store can tell. Errors: io, naming the first key
  // that is left and how many are.
  Result<void> remove_many(TrackedCall& call, std::span<const ListedObject> objects, bool only_unchanged) const;

  struct Copy {
    std::string from;
    std::string to;
    uint64_t size = 0;
    std::string etag;  // of the source
  };
  enum class OnFailure : uint8_t { stop, go_on };
  // Inside the store, side by side. What each target became, in their order. Errors: not_found where the source is
  // gone; cancelled for what was not tried, as another had failed.
  std::vector<Result<ObjectMeta>> copy(TrackedCall& call, const std::vector<Copy>& copies, OnFailure then) const;

 private:
  S3Request request_copy(const std::string& from, const std::string& to) const;
  Result<void> removed_of(const Result<S3Answer>& answer, std::string_view what) const;
  // False: the store does not take ETags there, and did nothing. Keys that are left are added to `left`.
  Result<bool> remove_in_batches(ObjectCalls& calls, std::span<const ListedObject> objects, bool only_unchanged,
                                 std::vector<FailedKey>& left) const;
  Result<void> remove_singly(ObjectCalls& calls, std::span<const ListedObject> objects, bool only_unchanged,
                             std::vector<FailedKey>& left) const;
  Result<ObjectMeta> copied_of(const Copy& copy, Result<S3Answer> answer) const;
  // An object that is sent in `count` parts; `part(i)` makes the request of part i, all but its query.
  struct Upload {
    std::string key;
    uint64_t size = 0;
    size_t count = 0;
    std::function<S3Request(size_t)> part;
  };
  // The answer to a write, and what tells that write from others.
  struct Sent {
    std::string id;
    Result<S3Answer> answer;
    ObjectMeta meta;
  };
  Sent send_upload(TrackedCall& call, const Upload& upload, const PutOptions& options) const;
  Result<S3Answer> send_upload(ObjectCalls& calls, const Upload& upload, const PutOptions& options, Sent& sent) const;
  Result<std::vector<std::string>> send_parts(ObjectCalls& calls, const Upload& upload,
                                              const std::string& upload_id) const;
  Sent send_large(TrackedCall& call, const Put& put) const;
  // Asks for what was written, where that is of use, and says what became of each write.
  std::vector<Written> settle(const Context& ctx, const std::vector<std::string>& keys, std::vector<Sent> sent) const;
  Written judge(const std::string& key, Sent& sent, const Written& there) const;
  Result<ObjectMeta> copy_large(TrackedCall& call, Copy wanted) const;
  Result<ObjectMeta> copy_in_parts(TrackedCall& call, const Copy& copy) const;

  const std::unique_ptr<Endpoint> endpoint_;
};

}  // namespace ragfs::s3
