// RequestGroup: signs, sends and retries the S3 requests of one file system call.
//
// The caller starts any number of requests and waits for them in any order. Transient failures (429, 5xx, a lost
// connection, a stall) are retried with exponential backoff and jitter, until the attempts are used up or the deadline
// expires. Attempts within the budget of an outage are not counted (outage_tracker.h).
// Clock skew and renewed credentials are detected and applied to the next attempt. Responses are interpreted
// in bucket.h. There is no background thread: responses are received, and retries sent, only during wait().
//
// A request that must not be applied twice is resent only if its OutcomeCheck finds that it has not been applied.
// Nothing is sent or awaited after a lock of the call has expired.
// pending_request.h has the states of a request.
//
// RequestGroup also hides the differences between stores that concern a single request. It repeats a request without
// an optional part that the store does not implement, and resolves a denied GET or HEAD with a listing.
// A caller gets the status 404 for a key or a listing only if the store's error document proves it. The exceptions are
// DeleteObjects, GetBucketVersioning, the DELETE of a probe, and S3Request::caller_proves_absence.
// Thread-safety: a RequestGroup is used by one thread. An Endpoint may be shared by any threads.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <variant>

#include "ragfs/backends/s3/features/store_features.h"
#include "ragfs/backends/s3/requests/outage_tracker.h"
#include "ragfs/backends/s3/requests/pacer.h"
#include "ragfs/backends/s3/requests/s3_stats.h"
#include "ragfs/backends/s3/requests/s3_xml.h"
#include "ragfs/backends/s3/requests/write_times.h"
#include "ragfs/backends/s3/s3_config.h"
#include "ragfs/clients/s3/bucket_address.h"
#include "ragfs/clients/s3/credentials.h"
#include "ragfs/clients/s3/http_session.h"
#include "ragfs/fs/tracked_call.h"

namespace ragfs::s3 {

// Address, credentials, connections and statistics of one bucket.
struct Endpoint {
  Endpoint(const S3Config& config, std::unique_ptr<CredentialSource> source, HttpLimits limits = {});

  const S3Config config;
  const std::string key_base;  // KeyCodec::base() of the mount
  const BucketAddress address;
  const std::unique_ptr<CredentialSource> credentials;
  std::atomic<int64_t> clock_offset_s{0};  // the store's clock minus the local clock
  std::atomic<bool> has_responded{false};  // an HTTP response has arrived, with any status
  StoreFeatures features;
  WriteTimes write_times;
  ConnectionPool connections;
  Pacer pacer;
  OutageTracker outage;
  S3Stats stats;
};

enum class AttemptEnd : uint8_t;
class PendingRequest;
class RequestGroup;
struct S3Response;

// The attempts of one request, none of which has brought proof of success.
struct Attempts {
  // That an attempt was not applied, from the strongest to the weakest.
  enum class Evidence : uint8_t {
    rejected,   // a final error, such as 403 or 412
    throttled,  // the store says that it has not started the request, as with 429 or SlowDown
    none,
  };
  bool were_rejected() const { return weakest == Evidence::rejected; }
  // Also true if some or all were rejected.
  bool were_throttled() const { return weakest <= Evidence::throttled; }

  int count = 0;
  int unanswered = 0;  // the store has not responded to these, so they may still be in transit
  Evidence weakest = Evidence::rejected;
  int64_t first_sent_wall_ns = 0;
};

struct NotApplied {};  // so far
// A response settles the request. An error says why the outcome is unknown.
using CheckedOutcome = Result<std::variant<NotApplied, S3Response>>;
// May send requests through the group. See outcome_checks.h.
using OutcomeCheck = std::function<CheckedOutcome(RequestGroup&, const Attempts&)>;

struct S3Request {
  std::string method = "GET";
  std::string key;  // empty for a request to the bucket itself
  Pairs query;
  Pairs headers;          // names in lower case
  std::string_view body;  // borrowed until wait() has returned
  // Set for copies and CompleteMultipartUpload. They may send nothing for a long time, and may report an error with
  // status 200.
  bool is_slow = false;
  // If-Match and If-None-Match are removed if the store does not implement them.
  bool conditions_are_optional = false;
  OutcomeCheck check_outcome = {};  // empty if the request may be applied any number of times
  bool is_probe = false;            // tests the store, so it starts no other probe and keeps its condition as it is
  // Its condition can never become true again, so an earlier attempt is harmless once a later one has been answered.
  bool is_repeatable = false;
  bool is_lookup = false;  // see Bucket::lookup_request()
  // For a HEAD: its status 404 is returned without proof, because the caller gets that elsewhere or needs none.
  bool caller_proves_absence = false;
  int unexplained_responses = 0;  // of a HEAD; see RequestGroup::explain_head()
};

struct S3Response {
  int status = 0;
  HttpResponse http;
  std::optional<S3Error> error;  // parsed from the body, if that is an error document
  // The outcome of an earlier attempt is unknown: it may have been applied, or may still be.
  bool has_unknown_attempt = false;
  // Set if a HEAD was denied and a listing showed the object, or if an OutcomeCheck found that a request was applied.
  // The status is then 200, and `http` is meaningless.
  std::optional<ListedObject> listed;
  bool ok() const { return status >= 200 && status < 300; }
  // The store, or a proxy in front of it, does not implement the request or one of its headers.
  bool is_not_implemented() const;
  // The status is 400, and the error code does not blame the credentials or the region.
  bool is_bad_request() const;
  bool proves_absence() const { return status == 404 && !is_unproven_absence(); }
  // The status is 404, but no error document names a missing key, upload or bucket. Headers prove nothing, because a
  // proxy can send any of them.
  bool is_unproven_absence() const;
  // The size of the whole object, if the response to a HEAD or a lookup has it.
  std::optional<uint64_t> object_bytes() const;
  // For a copy. A store that ignores x-amz-copy-source responds as to an ordinary PUT, and has stored no bytes.
  bool is_unsupported_copy() const { return is_not_implemented() || (ok() && http.body.empty()); }
  // The key is missing, but the store has older versions of it.
  bool is_delete_marker() const { return status == 404 && http.header("x-amz-delete-marker") == "true"; }
  // SeaweedFS responds to the GET of a directory's name with an empty body and an empty ETag.
  bool is_stored_directory() const { return status == 200 && http.body.empty() && http.header("etag") == "\"\""; }
};

// Whether a later attempt may succeed.
bool is_transient(int status, const std::optional<S3Error>& error);
// Whether the error code of one key in the response to DeleteObjects says that a later attempt may succeed.
bool is_transient_code(std::string_view code);
// Whether the error code says that the object is in an archive, such as Glacier, and must be restored first.
bool is_archived(const S3Response& response);
// Whether the error code says that the session token was rejected.
bool is_token_error(std::string_view code);
// Whether a response with a status of 2xx has what the store sends after it has changed objects. A proxy may send such
// a status on its own, and the store sends it before a copy or an upload is complete.
bool proves_success(const S3Request& request, const S3Response& response);
// Stores backed by a file system reject a name that would be both a file and a directory. Their error codes differ.
std::optional<ErrorCode> file_directory_conflict(const S3Response& response);

// Converts a failed response to an Error. `operation` describes the request, for example "GET notes/a.md".
// sys_errno is EACCES if the credentials are valid but a policy denies the request.
Error error_of(const S3Response& response, std::string_view operation, const S3Config& config);

class RequestGroup {
 public:
  // For requests that only read. Errors: would_block if too many calls are in progress until the deadline.
  static Result<RequestGroup> begin(Endpoint& endpoint, const Context& ctx);
  // For mutations. Sets `call.flags.may_apply_late` if an attempt gets no response. `call` must outlive the result.
  static Result<RequestGroup> begin(Endpoint& endpoint, TrackedCall& call);
  RequestGroup(RequestGroup&&) noexcept;
  ~RequestGroup();

  // Queues a request and returns its ID, which is never 0. It is sent as soon as fewer than max_parallel() are in
  // flight.
  size_t start(S3Request request);
  size_t max_parallel() const { return static_cast<size_t>(endpoint_->config.max_parallel); }
  // Returns the response, which may have an error status. Call it at most once per ID. Errors:
  // - io: the store was unreachable or overloaded; the request was not applied.
  // - timeout, network: the outcome is unknown; the request may still be applied.
  // - would_block: the thread was interrupted before the request was sent.
  // - lock_conflict: a lock of the call has expired; the request was not applied.
  // - permission_denied: the credentials have expired and cannot be renewed.
  // - invalid_path: the store cannot represent the key.
  // - config: a TLS failure or a malformed endpoint.
  Result<S3Response> wait(size_t id);
  Result<S3Response> run(S3Request request) { return wait(start(std::move(request))); }
  // Runs a request that undoes earlier ones, and ignores the result. If all others have been waited for, it gets 3 s,
  // even if the call has been cancelled or its deadline or locks have expired.
  void run_cleanup(S3Request request);
  // For work that is optional, or that reports an outage: from now on, only a rate limit is waited for.
  void fail_fast() { waits_for_outages_ = false; }
  // Whether a lock of the call keeps the writers of other processes away from its paths.
  bool excludes_writers() const;

 private:
  RequestGroup(Endpoint& endpoint, const Context& ctx, ConnectionPool::Reservation slots);
  void send_due();
  // Whether the Pacer lets this group send a request now. Otherwise turn_ns_ is the time to ask again.
  bool take_turn(int64_t now_ns);
  // Informs the Pacer and the OutageTracker.
  void track_response(PendingRequest& pending, const S3Response& response);
  // For an attempt that has met an outage. Within its budget, the attempt does not count against S3Config::attempts.
  void track_failure(PendingRequest& pending, bool is_rate_limit);
  void send(size_t id, PendingRequest& pending);
  // Builds the next attempt, with the present time and the credentials in `pending`.
  HttpRequest signed_request(const PendingRequest& pending) const;
  // Ends an attempt with PendingRequest::on_retry() or on_result().
  void finish(PendingRequest& pending, HttpResponse http);
  // Parses the error of a response. A status of 2xx becomes 500 if there is an error or no proof of success.
  S3Response interpret(const PendingRequest& pending, HttpResponse http);
  // For an attempt without a complete response.
  void on_transport_fault(PendingRequest& pending, const HttpResponse& http);
  // For a response that is_transient().
  void on_transient_error(PendingRequest& pending, const S3Response& response);
  // After an authentication error, corrects the clock offset or reloads the credentials. Returns true if the request
  // should be retried immediately. This happens at most once per request.
  bool correct_auth(PendingRequest& pending, const S3Response& response);
  // If the store does not implement an optional part of the request, records that and removes the part. Returns true
  // if the request should be sent again.
  bool fall_back(PendingRequest& pending, const S3Response& response);
  // Replaces the response to a denied GET or HEAD if a listing of `key` gives the answer.
  void resolve_denial(const std::string& key, bool is_head, S3Response& response);
  // For a HEAD with the status 400 or 404, which has no body to give its reason. Sends a GET of one byte.
  Result<S3Response> explain_head(S3Request head, S3Response response);
  // Turns the response to a lookup into that of a HEAD. Sends that HEAD if the response lacks the object's metadata.
  Result<S3Response> complete_lookup(const S3Request& lookup, S3Response response);
  void retry_or_fail(PendingRequest& pending, AttemptEnd end, Error error, int64_t min_delay_ms);
  // The result of a request at the deadline or after an interrupt.
  Error abandonment_error(const PendingRequest& pending) const;
  int64_t next_due_ns() const;
  // Renews the locks of the call. Errors: lock_conflict.
  Result<void> check_locks();
  // Runs the transfers until one completes, or something else is due.
  void receive(const PendingRequest& awaited);
  // Runs the request's OutcomeCheck, which either gives it a result or allows its next attempt.
  void check_outcome(PendingRequest& pending);
  // Sets the call's flags, and the error's code and text, if an attempt may have been applied or may still be.
  void report_unknown_outcome(const PendingRequest& pending, Result<S3Response>& result);

  Endpoint* endpoint_;
  ResultFlags* flags_ = nullptr;  // null if the requests only read
  Deadline deadline_;
  const Cancellation* cancellation_;  // Context::cancellation
  HeldLocks locks_;
  bool waits_for_outages_;
  int prior_stalls_ = 0;  // of the request whose outcome is being checked
  HttpSession session_;
  size_t last_id_ = 0;
  size_t in_flight_ = 0;
  int64_t turn_ns_ = 0;            // see take_turn()
  bool lacks_connection_ = false;  // the process has none to spare, so a request in flight must finish first
  std::map<size_t, std::unique_ptr<PendingRequest>> pending_;
};

// Runs `count` requests concurrently and passes the responses to `on_response` in order. If `on_response` fails, no
// further requests are started, but it still receives the responses to those already started. Returns its first error.
Result<void> run_requests(RequestGroup& group, size_t count, const std::function<S3Request(size_t)>& make_request,
                          const std::function<Result<void>(size_t, Result<S3Response>)>& on_response);

}  // namespace ragfs::s3
