// ObjectCalls: signed requests to one bucket, side by side, each asked again as long as that may help.
//
// For: one call of the file system, which makes an ObjectCalls, starts requests and waits for them in any order. A
// request that failed in passing (429, 5xx, a lost connection, silence) is repeated with growing, jittered pauses,
// until it has had its attempts or the deadline. A clock that is off and credentials that were renewed are noticed and
// put right on the way. Not for: what the answers mean (bucket.h).
// Thread-safety: an ObjectCalls belongs to one thread; an Endpoint is shared by all.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "ragfs/backends/s3/s3_config.h"
#include "ragfs/backends/s3/s3_stats.h"
#include "ragfs/backends/s3/s3_xml.h"
#include "ragfs/clients/s3/credentials.h"
#include "ragfs/clients/s3/http_session.h"
#include "ragfs/fs/tracked_call.h"

namespace ragfs::s3 {

// One bucket as it is reached: addresses, credentials, connections.
struct Endpoint {
  Endpoint(const S3Config& config, std::unique_ptr<CredentialSource> source);

  const S3Config config;
  std::string scheme_and_host;  // "https://bucket.s3.eu-west-1.amazonaws.com"
  std::string host;             // as it is signed
  std::string path_base;        // "/bucket" with path style, "" without
  const std::unique_ptr<CredentialSource> credentials;
  std::atomic<int64_t> clock_offset_s{0};  // what the store's clock is ahead of ours
  HttpSessionPool sessions;
  S3Stats stats;
};

struct S3Request {
  std::string method = "GET";
  std::string key;  // "" = the bucket itself
  Pairs query;
  Pairs headers;          // names in lower case
  std::string_view body;  // borrowed until wait() has returned
  bool is_slow = false;   // copies and joined uploads: long silence is normal, and an error may come with status 200
};

struct S3Answer {
  int status = 0;
  HttpResponse http;
  std::optional<S3Error> error;  // of a status of 400 and more, where the body says
  // An earlier attempt ended without an answer: it may still take effect, or has done so already.
  bool left_attempt = false;
  bool ok() const { return status >= 200 && status < 300; }
};

// An answer that is a failure, as an Error: `what` says what was tried, "GET notes/a.md".
Error error_of(const S3Answer& answer, std::string_view what, const S3Config& config);

class ObjectCalls {
 public:
  // For requests that only read. Errors: would_block if too many calls are in progress until the deadline.
  static Result<ObjectCalls> begin(Endpoint& endpoint, const Context& ctx);
  // For mutations. Sets `call.flags.outcome_unknown` if an attempt gets no response. `call` must outlive the result.
  static Result<ObjectCalls> begin(Endpoint& endpoint, TrackedCall& call);
  ObjectCalls(ObjectCalls&&) noexcept;
  ~ObjectCalls();

  // Takes a request on; it begins at once or when another has ended. Its number.
  size_t start(S3Request request);
  size_t most_parallel() const { return static_cast<size_t>(endpoint_->config.max_parallel); }
  // The answer, whatever its status. Errors: io (the store was never reached, or is overloaded: nothing was done);
  // timeout, network (the outcome is unknown: what was asked may still take effect); would_block (the deadline passed
  // before it was sent); config (TLS, a malformed endpoint).
  Result<S3Answer> wait(size_t number);

 private:
  struct Call;
  ObjectCalls(Endpoint& endpoint, const Context& ctx, HttpSessionPool::Lease session);
  void send_due();
  void send(size_t number, Call& call);
  void finish(Call& call, HttpResponse answer);
  // Puts right what a refused request was signed with; true when it may go again at once.
  bool corrected(Call& call, const S3Answer& answer);
  void again(Call& call, Error otherwise, int64_t at_least_ms);
  int64_t next_due_ns() const;

  Endpoint* endpoint_;
  ResultFlags* flags_ = nullptr;  // null if the requests only read
  Deadline deadline_;
  HttpSessionPool::Lease session_;
  size_t last_ = 0;
  size_t under_way_ = 0;
  std::map<size_t, std::unique_ptr<Call>> calls_;
};

// `count` requests, as many side by side as the configuration allows; `take` has their answers in order and ends it
// with an error, after which it still has those of what was under way. Errors: the first of take.
Result<void> ask_all(ObjectCalls& calls, size_t count, const std::function<S3Request(size_t)>& make,
                     const std::function<Result<void>(size_t, Result<S3Answer>)>& take);

}  // namespace ragfs::s3
