// Tests s3fs against store and network failures. A failure must be retried or reported, never returned as data.
#include <atomic>
#include <cstdlib>
#include <fstream>

#include "ragfs/base/interrupt.h"
#include "tests/s3/s3_fixture.h"

namespace ragfs::s3_test {
namespace {

class S3Faults : public S3Test {
 protected:
  explicit S3Faults(S3Server::Kind store = S3Server::Kind::minio) : S3Test(store) { config.attempts = 3; }
  // Applies `action` to the first `count` requests for which `matches` is true.
  void fail_first(int count, const ProxyAction& action, std::function<bool(const ProxyRequest&)> matches) {
    auto remaining = std::make_shared<std::atomic<int>>(count);
    proxy.set_handler([=](const ProxyRequest& request) {
      return matches(request) && remaining->fetch_sub(1) > 0 ? action : ProxyAction();
    });
  }
};

bool any_request(const ProxyRequest&) { return true; }
bool is_put(const ProxyRequest& request) { return request.method == "PUT"; }
bool is_get(const ProxyRequest& request) {
  return request.method == "GET" && request.target.find('?') == std::string::npos;
}

std::string error_body(const std::string& code) {
  return "<?xml version=\"1.0\"?><Error><Code>" + code + "</Code><Message>injected by the proxy</Message></Error>";
}

TEST_F(S3Faults, RetriesTransientFailures) {
  open();
  put("/f", "content");
  for (const int status : {500, 502, 503, 504, 429}) {
    fail_first(2, ProxyAction::status(status, error_body("SlowDown")), any_request);
    EXPECT_EQ(get("/f"), "content") << status;
  }
  fail_first(1, {.kind = ProxyAction::Kind::cut, .after_bytes = 3}, is_get);
  EXPECT_EQ(get("/f"), "content") << "a truncated body must be retried";
  EXPECT_GT(fs->backend().stats().retries.load(), 10U);
  EXPECT_GT(fs->backend().stats().lost.load(), 0U);
}

TEST_F(S3Faults, PersistentFailuresKeepTheirErrorCode) {
  config.attempts = 1;  // otherwise, throttled requests are repeated for a minute
  open();
  put("/f", "content");
  proxy.set_handler([](const ProxyRequest&) { return ProxyAction::status(503, error_body("SlowDown")); });
  EXPECT_EQ(get("/f"), "<io>");
  EXPECT_EQ(kind(fs->stat(ctx, P("/f"))), "io") << "never not_found";
  EXPECT_EQ(kind(fs->read_dir(ctx, P("/"))), "io") << "never empty";
  EXPECT_EQ(kind(fs->exists(ctx, P("/f"))), "io");
  proxy.set_handler([](const ProxyRequest&) { return ProxyAction{.kind = ProxyAction::Kind::drop_response}; });
  EXPECT_EQ(kind(fs->write(ctx, P("/f"), "x", 0, WriteFlag::create)), "network") << "it may have been written";
  proxy.set_handler({});
  config.endpoint = "http://127.0.0.1:1";
  open();
  const auto read = fs->read(ctx, P("/f"), 0, 0);
  EXPECT_EQ(kind(read), "io");
  EXPECT_NE(read.error().message.find("127.0.0.1:1"), std::string::npos) << read.error().message;
}

// Regression test: a server that stalled in the middle of a body blocked the client forever.
using CaseA29 = S3Faults;
TEST_F(CaseA29, StalledBodyTimesOut) {
  open();
  put("/f", std::string(100'000, 'x'));
  config.stall_timeout_ms = 1'000;
  open();
  const int64_t start_ns = Clock::system().monotonic_ns();
  fail_first(1, {.kind = ProxyAction::Kind::stall, .after_bytes = 50'000}, is_get);
  EXPECT_EQ(get("/f"), std::string(100'000, 'x'));
  proxy.set_handler(
      [](const ProxyRequest&) { return ProxyAction{.kind = ProxyAction::Kind::stall, .after_bytes = 10}; });
  EXPECT_EQ(get("/f"), "<timeout>");
  EXPECT_LT(Clock::system().monotonic_ns() - start_ns, 19'000'000'000) << "the default stall timeout is 20 s";
}

// A slow transfer is not a stall: it continues until the caller's deadline.
TEST_F(S3Faults, SlowBodyCompletesOrHitsTheDeadline) {
  config.stall_timeout_ms = 2'000;
  open();
  const std::string content(100'000, 'x');
  put("/f", content);
  proxy.set_handler([](const ProxyRequest& request) {
    return is_get(request) ? ProxyAction{.kind = ProxyAction::Kind::trickle, .after_bytes = 1'000, .delay_ms = 25}
                           : ProxyAction();
  });
  EXPECT_EQ(get("/f"), content) << "the transfer outlasts the stall timeout";
  EXPECT_EQ(fs->backend().stats().retries.load(), 0U);
  ctx.deadline = Deadline::in_ms(300);
  EXPECT_EQ(get("/f"), "<timeout>");
}

TEST_F(S3Faults, HonorsTheCallersDeadline) {
  config.stall_timeout_ms = 60'000;
  open();
  put("/f", "content");
  proxy.set_handler([](const ProxyRequest&) { return ProxyAction{.kind = ProxyAction::Kind::stall}; });
  const int64_t start_ns = Clock::system().monotonic_ns();
  ctx.deadline = Deadline::in_ms(200);
  EXPECT_EQ(get("/f"), "<timeout>");
  ctx.deadline = Deadline::in_ms(200);
  EXPECT_EQ(kind(fs->rename(ctx, P("/f"), P("/g"))), "timeout");
  EXPECT_LT(Clock::system().monotonic_ns() - start_ns, 5'000'000'000);
}

// The store fails after the first attempt, so nothing shows whether that was applied.
TEST_F(S3Faults, LostResponseMakesTheOutcomeUnknown) {
  config.stall_timeout_ms = 1'000;  // shortens the wait for the end of the outage
  open();
  put("/f", "old");
  for (const char* method : {"PUT", "DELETE"}) {
    proxy.set_handler([=, first = std::make_shared<std::atomic<bool>>(true)](const ProxyRequest& request) {
      if (request.method != method && *first) return ProxyAction();
      return first->exchange(false) ? ProxyAction{.kind = ProxyAction::Kind::drop_response} : ProxyAction::status(502);
    });
    const auto expect_unknown = [](const auto& result) {
      EXPECT_EQ(kind(result), "network");
      EXPECT_TRUE(flags_of(result).may_apply_late);
    };
    if (std::string(method) == "PUT") {
      expect_unknown(fs->write(ctx, P("/f"), "new", 0, WriteFlag::create));
    } else {
      expect_unknown(fs->remove(ctx, P("/f")));
    }
  }
}

// The store applies the write, but the response is lost. The retry must not report already_exists.
TEST_F(S3Faults, RetriedConditionalWriteIsAppliedOnce) {
  open();
  fail_first(1, {.kind = ProxyAction::Kind::drop_response}, is_put);
  const Result<WriteResult> retried = fs->write(ctx, P("/lock"), "mine", 0, WriteFlag::create_new);
  EXPECT_EQ(kind(retried), "ok");
  EXPECT_TRUE(flags_of(retried).may_apply_late);
  EXPECT_EQ(kind(fs->write(ctx, P("/lock"), "mine", 0, WriteFlag::create_new)), "already_exists");
  fail_first(1, {.kind = ProxyAction::Kind::drop_response}, is_put);
  EXPECT_EQ(kind(fs->write(ctx, P("/lock"), "mine", 0, WriteFlag::create_new)), "already_exists");
  fail_first(1, {.kind = ProxyAction::Kind::drop_response}, is_put);
  EXPECT_EQ(fs->compare_and_write(ctx, P("/lock"), "mine", "still mine").value(), true);
  fail_first(1, {.kind = ProxyAction::Kind::drop_response}, is_put);
  EXPECT_EQ(kind(fs->write(ctx, P("/lock"), "!", 0, WriteFlag::append)), "ok");
  EXPECT_EQ(get("/lock"), "still mine!") << "appended once";
}

// As above, but another client modifies the object before the outcome is checked.
TEST_F(S3Faults, RetriedConditionalWriteIsRecognizedAfterLaterWrites) {
  open();
  const auto second_client = open_second_client();
  const auto append = [&](FileSystem& to, std::string_view text) {
    return kind(to.write(Context(), P("/f"), text, 0, WriteFlag::append));
  };
  const auto lose_first_put = [&] {
    proxy.set_handler([&, seen = std::make_shared<std::atomic<int>>(0)](const ProxyRequest& request) {
      if (!is_put(request) && *seen == 0) return ProxyAction();
      const int before = seen->fetch_add(1);
      if (before == 0) return ProxyAction{.kind = ProxyAction::Kind::drop_response};
      if (before == 1) {
        for (const char* text : {"theirs,", "theirs too,"}) EXPECT_EQ(append(*second_client, text), "ok");
      }
      return ProxyAction();
    });
  };
  put("/f", "");
  lose_first_put();
  EXPECT_EQ(append(*fs, "ours,"), "ok");
  EXPECT_EQ(get("/f"), "ours,theirs,theirs too,") << "appended once";
  lose_first_put();
  EXPECT_EQ(fs->compare_and_write(ctx, P("/f"), get("/f"), "swapped,").value(), true) << "the first attempt succeeded";
  EXPECT_EQ(get("/f"), "swapped,theirs,theirs too,");
}

// DeleteObjects returns status 200 even if some keys were not deleted.
using CaseA04 = S3Faults;
TEST_F(CaseA04, ReportsKeysThatWereNotDeleted) {
  open();
  for (const char* path : {"/t/a", "/t/b", "/t/c", "/tt/f"}) put(path, path);
  const std::string undeleted = config.prefix + "/t/b";
  proxy.set_handler([&](const ProxyRequest& request) {
    if (request.method != "POST" || request.target.find("delete") == std::string::npos) return ProxyAction();
    for (const char* deleted : {"/t/a", "/t/c"}) {
      server.remove_object(config.prefix + deleted);
    }
    return ProxyAction::status(200, "<DeleteResult><Error><Key>" + undeleted +
                                        "</Key><Code>AccessDenied</Code><Message>no</Message></Error></DeleteResult>");
  });
  const auto removed = fs->remove_all(ctx, P("/t"));
  ASSERT_FALSE(removed);
  EXPECT_NE(removed.error().message.find(undeleted), std::string::npos) << removed.error().message;
  EXPECT_EQ(kind(removed), "permission_denied");
  proxy.set_handler({});
  EXPECT_EQ(get("/t/a"), "<not_found>");
  EXPECT_EQ(get("/t/b"), "/t/b");
  EXPECT_EQ(get("/tt/f"), "/tt/f");
  EXPECT_EQ(names("/t"), std::set<std::string>{"b"});
}

TEST_F(S3Faults, CorrectsClockSkew) {
  open();
  put("/f", "content");
  // Simulates a store whose clock shows 2030-01-01. It accepts only requests signed with that date.
  std::atomic<bool> corrected = false;
  proxy.set_handler([&](const ProxyRequest& request) {
    const size_t at = request.head.find("x-amz-date: ") + 12;
    if (request.head.substr(at, 8) == "20300101") {
      corrected = true;
      return ProxyAction::status(404, error_body("NoSuchKey"));
    }
    ProxyAction action = ProxyAction::status(403, error_body("RequestTimeTooSkewed"));
    action.text.insert(action.text.find("\r\n") + 2, "Date: Tue, 01 Jan 2030 10:00:00 GMT\r\n");
    return action;
  });
  (void)fs->read(ctx, P("/f"), 0, 0).has_value();
  EXPECT_TRUE(corrected);
  EXPECT_EQ(fs->backend().stats().clock_corrections.load(), 1U);
  ASSERT_EQ(fs->backend().services().warnings().size(), 1U);
  EXPECT_NE(fs->backend().services().warnings()[0].find("clock"), std::string::npos);
}

TEST_F(S3Faults, ReloadsRenewedProfileCredentials) {
  const redis_test::TempDir dir;
  const std::string file = dir / "credentials";
  const auto write_profile = [&](const std::string& secret) {
    std::ofstream(file) << "[work]\naws_access_key_id = " << S3Server::kAccessKey
                        << "\naws_secret_access_key = " << secret << "\n";
  };
  write_profile("old");
  ASSERT_EQ(::setenv("AWS_SHARED_CREDENTIALS_FILE", file.c_str(), 1), 0);
  config.access_key_id.clear();
  config.secret_access_key = "";
  config.profile = "work";
  open();
  const auto result = fs->read_dir(ctx, P("/"));
  EXPECT_EQ(kind(result), "permission_denied");
  EXPECT_NE(result.error().message.find("secret access key"), std::string::npos) << result.error().message;
  write_profile(S3Server::kSecretKey);
  proxy.set_handler([old = std::make_shared<std::atomic<bool>>(true)](const ProxyRequest&) {
    return old->exchange(false) ? ProxyAction::status(400, error_body("ExpiredToken")) : ProxyAction();
  });
  EXPECT_EQ(kind(fs->read_dir(ctx, P("/"))), "ok");
  EXPECT_EQ(fs->backend().stats().credential_refreshes.load(), 1U);
  ::unsetenv("AWS_SHARED_CREDENTIALS_FILE");
}

TEST_F(S3Faults, SendsAndSignsTheSessionToken) {
  config.session_token = "a session";
  open();
  std::string head;
  proxy.set_handler([&](const ProxyRequest& request) {
    head = request.head;
    return ProxyAction();
  });
  const auto listed = fs->read_dir(ctx, P("/"));
  // The server's root credentials have no session token.
  EXPECT_EQ(kind(listed), "permission_denied");
  EXPECT_NE(listed.error().message.find("InvalidToken"), std::string::npos) << listed.error().message;
  EXPECT_NE(listed.error().message.find("renew the session token"), std::string::npos) << listed.error().message;
  EXPECT_NE(head.find("x-amz-security-token: a session"), std::string::npos);
  EXPECT_NE(head.find("x-amz-date;x-amz-security-token"), std::string::npos) << head;
}

TEST_F(S3Faults, MissingBucketIsAConfigError) {
  config.bucket = "no-such-bucket";
  open();
  for (const std::string& error_kind : {kind(fs->read(ctx, P("/f"), 0, 0)), kind(fs->stat(ctx, P("/f"))),
                                        kind(fs->read_dir(ctx, P("/"))), kind(fs->exists(ctx, P("/f")))}) {
    EXPECT_EQ(error_kind, "config");
  }
}

TEST_F(S3Faults, MultipartCopyRestartsWhenTheSourceIsReplaced) {
  config.max_parallel = 1;
  config.copy_part_bytes = 5 << 20;
  config.max_single_copy_bytes = 5 << 20;
  open();
  const auto second_client = open_second_client();
  const std::string old(11 << 20, 'o');
  for (const std::string& replacement : {std::string(12 << 20, 'n'), std::string("small")}) {
    put("/large", old);
    proxy.set_handler([&, replaced = std::make_shared<std::atomic<bool>>(false)](const ProxyRequest& request) {
      if (request.target.find("partNumber=2&") != std::string::npos && !replaced->exchange(true)) {
        EXPECT_EQ(kind(second_client->write(Context(), P("/large"), replacement, 0, WriteFlag::create)), "ok");
      }
      return ProxyAction();
    });
    const auto copied = fs->copy(ctx, P("/large"), P("/copy"));
    ASSERT_EQ(kind(copied), "ok");
    EXPECT_EQ(copied->bytes, replacement.size());
    EXPECT_TRUE(get("/copy") == replacement);
    proxy.set_handler({});
  }
}

TEST_F(S3Faults, LargeFileIsMovedIfTheStoreCannotCopyParts) {
  config.part_bytes = 5 << 20;
  config.max_single_copy_bytes = 5 << 20;
  ProxyAction stores_empty_part = ProxyAction::status(200);
  stores_empty_part.text.insert(stores_empty_part.text.find("\r\n") + 2, "ETag: \"" + s3::md5_hex("") + "\"\r\n");
  const std::string data = std::string(5 << 20, 'x') + "the second part";
  for (const ProxyAction& action : {stores_empty_part, ProxyAction::status(501)}) {
    open();
    put("/from", data);
    proxy.set_handler([action](const ProxyRequest& request) {
      return request.head.contains("x-amz-copy-source") ? action : ProxyAction();
    });
    ASSERT_EQ(kind(fs->rename(ctx, P("/from"), P("/to"))), "ok");
    EXPECT_TRUE(get("/to") == data);
    ASSERT_EQ(kind(fs->remove(ctx, P("/to"))), "ok");
  }
}

// The store no longer knows an upload that it has completed, nor one that it has lost.
TEST_F(S3Faults, MultipartWriteSucceedsOnlyIfTheUploadWasCompleted) {
  config.part_bytes = 5 << 20;
  open();
  const auto write_with_first_completion = [&](const ProxyAction& action, const std::string& data) {
    proxy.set_handler([action, first = std::make_shared<std::atomic<bool>>(true)](const ProxyRequest& request) {
      if (request.method != "POST" || !request.target.contains("uploadId=")) return ProxyAction();
      return first->exchange(false) ? action : ProxyAction::status(404, error_body("NoSuchUpload"));
    });
    return kind(fs->write(ctx, P("/f"), data, 0, WriteFlag::create));
  };
  const std::string stored(6 << 20, 's');
  EXPECT_EQ(write_with_first_completion({.kind = ProxyAction::Kind::drop_response}, stored), "ok");
  EXPECT_EQ(write_with_first_completion(ProxyAction::status(500), std::string(6 << 20, 'l')), "network");
  EXPECT_TRUE(get("/f") == stored);
}

TEST_F(S3Faults, IgnoresTheResponseToAnInterruptedRequest) {
  config.max_parallel = 1;
  config.part_bytes = 5 << 20;
  open();
  const auto part_arrived = std::make_shared<OneShotEvent>();
  const auto interrupted = std::make_shared<OneShotEvent>();
  proxy.set_handler([=](const ProxyRequest& request) {
    if (!request.target.contains("partNumber=1&")) return ProxyAction();
    part_arrived->set();
    (void)interrupted->wait_until(Deadline::in_ms(10'000));
    return ProxyAction::status(500);
  });
  const InterruptScope scope([&] {
    if (part_arrived->is_set()) interrupted->set();
    return interrupted->is_set();
  });
  EXPECT_EQ(kind(fs->write(ctx, P("/f"), std::string(6 << 20, 'x'), 0, WriteFlag::create)), "timeout");
}

TEST_F(S3Faults, MultipartCopyKeepsTheContentType) {
  config.auto_detect_content_type = true;
  config.max_single_copy_bytes = 5 << 20;
  open();
  put("/large.json", std::string(6 << 20, ' '));
  const auto has_type = std::make_shared<std::atomic<bool>>(false);
  proxy.set_handler([=](const ProxyRequest& request) {
    if (request.target.contains("?uploads")) *has_type = request.head.contains("content-type: application/json");
    return ProxyAction();
  });
  ASSERT_EQ(kind(fs->copy(ctx, P("/large.json"), P("/copy.json"))), "ok");
  EXPECT_TRUE(has_type->load());
}

// A rename that fails while copying leaves the source intact and removes the partial target.
TEST_F(S3Faults, FailedRenameLosesNothing) {
  open();
  for (int i = 0; i < 20; ++i) put("/from/f" + std::to_string(i), std::to_string(i));
  ASSERT_EQ(kind(fs->mkdir(ctx, P("/from/empty"), 0755)), "ok");
  const std::set<std::string> all = names("/from");
  std::atomic<int> copies = 0;
  proxy.set_handler([&](const ProxyRequest& request) {
    const bool copy = request.head.find("x-amz-copy-source") != std::string::npos;
    return copy && ++copies > 10 ? ProxyAction::status(403, error_body("AccessDenied")) : ProxyAction();
  });
  const auto result = fs->rename(ctx, P("/from"), P("/to"));
  EXPECT_EQ(kind(result), "permission_denied") << result.error().message;
  proxy.set_handler({});
  EXPECT_EQ(names("/from"), all);
  EXPECT_EQ(kind(fs->stat(ctx, P("/to"))), "not_found");
  // If the copy succeeds and the delete fails, both trees remain.
  proxy.set_handler([&](const ProxyRequest& request) {
    return request.method == "POST" ? ProxyAction::status(403, error_body("AccessDenied")) : ProxyAction();
  });
  const auto renamed = fs->rename(ctx, P("/from"), P("/to"));
  EXPECT_NE(renamed.error().message.find("/to is complete"), std::string::npos) << renamed.error().message;
  proxy.set_handler({});
  EXPECT_EQ(names("/from"), all);
  EXPECT_EQ(names("/to"), all);
}

// A second client resumes a move that is still running. The first one then fails, and must not remove its copies.
TEST_F(S3Faults, FailedRenameKeepsCopiesThatAnotherClientReliesOn) {
  config.max_parallel = 1;
  open();
  const auto second_client = open_second_client();
  for (const char* path : {"/from/a", "/from/b"}) put(path, path);
  proxy.set_handler([&](const ProxyRequest& request) {
    if (request.method != "PUT" || !request.target.ends_with("/to/b")) return ProxyAction();
    EXPECT_EQ(kind(second_client->rename(Context(), P("/from"), P("/to"))), "ok");
    return ProxyAction::status(403, error_body("AccessDenied"));
  });
  EXPECT_EQ(kind(fs->rename(ctx, P("/from"), P("/to"))), "permission_denied");
  EXPECT_EQ(get("/to/a") + get("/to/b"), "/from/a/from/b");
  EXPECT_EQ(names("/"), std::set<std::string>{"to"});
}

// Some programs mark a directory with an empty object of the same name. MinIO cannot list both, so the proxy simulates
// that object.
TEST_F(S3Faults, DirectoryRenameDeletesTheEmptyObjectOfTheSameName) {
  open();
  put("/d/f", "content");
  std::atomic<bool> exists = true;
  proxy.set_handler([&](const ProxyRequest& request) {
    if (!request.target.ends_with("/d")) return ProxyAction();
    if (request.method == "GET" && !exists) return ProxyAction::status(404, error_body("NoSuchKey"));
    if (request.method == "GET" && request.head.contains("range:")) return ProxyAction::status(416);
    if (request.method == "DELETE") exists = false;
    return ProxyAction::status(request.method == "DELETE" ? 204 : exists ? 200 : 404);
  });
  ASSERT_EQ(fs->stat(ctx, P("/d"))->kind, FileKind::directory);
  EXPECT_EQ(kind(fs->rename(ctx, P("/d"), P("/e"))), "ok");
  EXPECT_EQ(kind(fs->stat(ctx, P("/d"))), "not_found");
  EXPECT_EQ(get("/e/f"), "content");
}

// Regression test: a rename deleted source files that another client wrote after they were copied.
TEST_F(S3Faults, RenameKeepsConcurrentWrites) {
  open();
  const auto second_client = open_second_client();
  for (const char* path : {"/d/x", "/d/y", "/d/sub/z"}) put(path, "old");
  for (const char* path : {"/d/empty", "/d/sub2"}) ASSERT_EQ(kind(fs->mkdir(ctx, P(path), 0755)), "ok");
  proxy.set_handler([&, written = std::make_shared<std::atomic<bool>>(false)](const ProxyRequest& request) {
    const bool is_verification_listing =
        request.target.find("%2Fe%2F") != std::string::npos && request.target.find("max-keys") == std::string::npos;
    if (is_verification_listing && !written->exchange(true)) {
      for (const char* path : {"/d/x", "/d/sub2/new"}) {
        EXPECT_EQ(kind(second_client->write(Context(), P(path), "new", 0, WriteFlag::create)), "ok");
      }
    }
    return ProxyAction();
  });
  const auto renamed = fs->rename(ctx, P("/d"), P("/e"));
  ASSERT_EQ(kind(renamed), "io");
  EXPECT_NE(renamed.error().message.find("/d/x was modified concurrently"), std::string::npos)
      << renamed.error().message;
  EXPECT_EQ(get("/d/x") + get("/d/sub2/new"), "newnew");
  EXPECT_EQ(names("/d"), (std::set<std::string>{"x", "sub2"}));
  EXPECT_EQ(names("/e"), (std::set<std::string>{"x", "y", "sub", "empty", "sub2"}));
  EXPECT_EQ(get("/e/x"), "old");
}

class S3ConditionalDelete : public S3Faults {
 protected:
  S3ConditionalDelete() : S3Faults(S3Server::Kind::seaweedfs) {
    config.stall_timeout_ms = 60'000;  // a new SeaweedFS master delays the first write by up to 15 s
  }
};

TEST_F(S3ConditionalDelete, RenameDeletesConditionally) {
  config.disable_batch_delete = true;
  open();
  const auto second_client = open_second_client();
  for (const char* path : {"/d/x", "/d/y"}) put(path, "old");
  proxy.set_handler([&](const ProxyRequest& request) {
    if (request.method == "DELETE" && request.target.ends_with("/d/x")) {
      EXPECT_EQ(kind(second_client->write(Context(), P("/d/x"), "new", 0, WriteFlag::create)), "ok");
    }
    return ProxyAction();
  });
  EXPECT_EQ(kind(fs->rename(ctx, P("/d"), P("/e"))), "io");
  EXPECT_EQ(get("/d/x") + get("/d/y"), "new<not_found>");
  // Some stores reject a batch that contains conditions.
  config.disable_batch_delete = false;
  open();
  std::atomic<int> conditional = 0;
  proxy.set_handler([&](const ProxyRequest& request) {
    if (request.body.find("</Key><ETag>") == std::string::npos) return ProxyAction();
    ++conditional;
    return ProxyAction::status(400, error_body("MalformedXML"));
  });
  EXPECT_EQ(kind(fs->rename(ctx, P("/e"), P("/f"))), "ok");
  EXPECT_EQ(conditional, 1);
  EXPECT_EQ(kind(fs->stat(ctx, P("/e"))), "not_found");
}

// Regression test: the rollback removed the target directory and files that another client had written there.
TEST_F(S3Faults, FailedRenameRemovesOnlyItsOwnCopies) {
  config.max_parallel = 1;
  open();
  const auto second_client = open_second_client();
  for (const char* path : {"/from", "/from/sub", "/to"}) ASSERT_EQ(kind(fs->mkdir(ctx, P(path), 0755)), "ok");
  for (const char* path : {"/from/a", "/from/b"}) put(path, "ours");
  for (const bool concurrent_write : {false, true}) {
    proxy.set_handler([&](const ProxyRequest& request) {
      if (request.method != "PUT" || !request.target.ends_with("/to/sub/")) return ProxyAction();
      if (concurrent_write) {
        EXPECT_EQ(kind(second_client->write(Context(), P("/to/a"), "theirs", 0, WriteFlag::create)), "ok");
      }
      return ProxyAction::status(403, error_body("AccessDenied"));
    });
    EXPECT_EQ(kind(fs->rename(ctx, P("/from"), P("/to"))), "permission_denied");
    EXPECT_EQ(names("/to"), concurrent_write ? std::set<std::string>{"a"} : std::set<std::string>{});
  }
  EXPECT_EQ(get("/to/a"), "theirs");
  EXPECT_EQ(names("/from").size(), 3U);
}

}  // namespace
}  // namespace ragfs::s3_test
