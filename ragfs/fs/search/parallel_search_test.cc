#include "ragfs/fs/search/parallel_search.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cerrno>
#include <string>
#include <thread>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/sleep.h"
#include "ragfs/fs/search/grep.h"
#include "tests/support/fake_file_system.h"

namespace ragfs {
namespace {

class ParallelGrep : public ::testing::Test {
 protected:
  struct Source : WalkSource {
    using WalkSource::WalkSource;
    size_t search_threads() const override { return threads; }
    std::optional<Bytes> read_concurrently(const Context& context, PathView file, uint64_t size) override {
      ++reads;
      if (!accepts(file)) return std::nullopt;
      const Result<Bytes> data = fs().read(context, file, 0, size);
      return data ? std::optional(*data) : std::nullopt;
    }

    size_t threads = 1;
    std::atomic<size_t> reads{0};
    std::function<bool(PathView)> accepts = [](PathView file) { return !file.text().ends_with("777"); };
  };

  ParallelGrep() {
    for (int i = 1000; i < 3000; ++i) fs_.put(fmt::format("/{}/{}", i / 100, i), i % 3 == 0 ? "a\nx1\nx2\nb" : "c\n");
  }

  // Returns everything that the caller observes, in order.
  std::vector<std::string> search(size_t threads, GrepOptions options = {}) {
    std::vector<std::string> events;
    source_.threads = threads;
    options.pattern = "x";
    options.recursive = true;
    options.on_unreadable = [&](PathView path) { events.emplace_back(path.text()); };
    const Result<void> done = walk_grep(source_, PathView(), options, [&](GrepMatch&& match) {
      EXPECT_EQ(std::this_thread::get_id(), caller_);
      events.push_back(fmt::format("{}:{}:{}", match.file, match.line, match_bytes(match)));
      return true;
    });
    events.emplace_back(done ? "ok" : kind_name(done.error().code));
    return events;
  }

  const std::thread::id caller_ = std::this_thread::get_id();
  FakeFileSystem fs_;
  Context ctx_;
  Source source_{fs_, ctx_};
};

TEST_F(ParallelGrep, GivesTheResultsAndErrorsOfOneThread) {
  fs_.put("/15/large", std::string(5 << 20, '\n') + "x");
  fs_.put("/16/long_match", "x\n" + std::string(1 << 20, 'x') + "\nx");
  fs_.set_hook([](std::string_view, PathView path) -> std::optional<Error> {
    if (path.name() == "1402" || path.name() == "20") return Error{ErrorCode::permission_denied, "", EACCES};
    if (path.name() == "1503") return Error{ErrorCode::not_found, ""};
    return path.name() == "2990" ? std::optional(Error{ErrorCode::io, ""}) : std::nullopt;
  });
  for (const bool batches : {false, true}) {
    fs_.mutable_traits().costs.batched_reads = batches;
    for (const GrepOptions& options : {GrepOptions{.node_limit = 1202}, {.before_context = 1, .after_context = 2}}) {
      const std::vector<std::string> expected = search(1, options);
      EXPECT_EQ(expected.back(), options.node_limit ? "ok" : "io");
      EXPECT_EQ(search(4, options), expected);
    }
  }
  EXPECT_GT(source_.reads, 4000U);
}

TEST_F(ParallelGrep, ReadsABoundedNumberOfFilesAhead) {
  EXPECT_EQ(search(2, {.node_limit = 10}).size(), 11U);
  EXPECT_EQ(source_.reads, 0U);
  EXPECT_EQ(search(2, {.node_limit = 200}).size(), 201U);
  EXPECT_LT(source_.reads, 600U);
}

TEST_F(ParallelGrep, CancellationInterruptsAWaitingWorker) {
  Cancellation cancellation;
  ctx_.cancellation = &cancellation;
  OneShotEvent worker_started;
  source_.accepts = [&](PathView) {
    const Deadline limit = Deadline::in_ms(60'000);
    if (std::this_thread::get_id() == caller_) return worker_started.wait_until(limit);
    cancellation.request();
    worker_started.set();
    sleep_interruptibly(limit);
    EXPECT_FALSE(limit.expired());
    return false;
  };
  EXPECT_EQ(search(2).back(), "timeout");
}

}  // namespace
}  // namespace ragfs
