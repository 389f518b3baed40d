// A streaming search must stop when its reader is gone, even if it finds no matches.
#include "ragfs/server/files/grep_source.h"

#include <gtest/gtest.h>

#include <atomic>
#include <memory>
#include <new>
#include <system_error>
#include <vector>

#include "tests/support/fake_file_system.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs::server {
namespace {

// A practically endless tree of directories without files. It ends after kMaxListings listings, so a search that is not
// cancelled fails the test instead of hanging.
class EndlessTree final : public FakeFileSystem {
 public:
  static constexpr uint64_t kMaxListings = 50'000'000;

  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& /*ctx*/, PathView path,
                                                const ReadDirOptions& /*options*/ = {}) override {
    constexpr size_t kMaxPath = 100;
    const uint64_t before = listed.fetch_add(1);
    listed.notify_all();
    if (before >= kMaxListings || path.text().size() > kMaxPath) return std::vector<FileInfo>();
    return std::vector<FileInfo>{{.name = "a", .kind = FileKind::directory},
                                 {.name = "b", .kind = FileKind::directory}};
  }

  std::atomic<uint64_t> listed{0};
};

class AbandonedSearch : public testing::Test {
 protected:
  AbandonedSearch() {
    constexpr int64_t kStallMs = 60'000;
    source_ =
        std::make_unique<GrepSource>(tree_, Context(), Path(), GrepOptions{.pattern = "needle", .recursive = true},
                                     kStallMs, GrepSource::try_acquire_slot(running_));
    tree_.listed.wait(0);
  }

  EndlessTree tree_;
  std::atomic<int> running_{0};
  std::unique_ptr<GrepSource> source_;
};

TEST_F(AbandonedSearch, StopsWhenTheSourceIsDestroyed) {
  source_.reset();
  EXPECT_LT(tree_.listed.load(), EndlessTree::kMaxListings);
  EXPECT_EQ(running_.load(), 0);
}

TEST_F(AbandonedSearch, AbandonUnblocksNext) {
  source_->abandon();
  EXPECT_FALSE(source_->next());
  EXPECT_LT(tree_.listed.load(), EndlessTree::kMaxListings);
}

// The exception may come from a backend, or from a match that does not fit in memory.
TEST(Search, ReportsExceptionAsError) {
  FakeFileSystem fs;
  fs.set_hook([](std::string_view, PathView) -> std::optional<Error> { throw std::bad_alloc(); });
  std::atomic<int> running{0};
  GrepSource source(fs, Context(), Path(), {.pattern = "needle", .recursive = true}, 60'000,
                    GrepSource::try_acquire_slot(running));
  const auto part = source.next();
  ASSERT_FALSE(part);
  EXPECT_EQ(part.error().code, ErrorCode::internal);
}

TEST(Search, ReleasesSlotIfThreadCannotStart) {
  FakeFileSystem fs;
  std::atomic<int> running{0};
  PausePoints::set_handler(
      "thread.start", [] { throw std::system_error(std::make_error_code(std::errc::resource_unavailable_try_again)); });
  for (int i = 0; i <= GrepSource::kMaxSearches; ++i) {
    GrepSource::SearchSlot slot = GrepSource::try_acquire_slot(running);
    ASSERT_TRUE(slot) << "after " << i << " failed starts";
    EXPECT_THROW(GrepSource(fs, Context(), Path(), {.pattern = "needle"}, 60'000, std::move(slot)), std::system_error);
  }
  PausePoints::clear();
  EXPECT_EQ(running.load(), 0);
}

}  // namespace
}  // namespace ragfs::server
