// A search that streams ends with whoever reads it, also where it finds nothing.
#include "ragfs/server/grep_source.h"

#include <gtest/gtest.h>

#include <atomic>
#include <memory>
#include <new>
#include <system_error>
#include <vector>

#include "ragfs/base/pause_point.h"
#include "tests/support/fake_file_system.h"

namespace ragfs::server {
namespace {

// Directories in directories, and no file. After kAll of them it ends: a search that goes on fails its test and does
// not hang it.
class EndlessTree final : public FakeFileSystem {
 public:
  static constexpr uint64_t kAll = 50'000'000;

  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& /*ctx*/, PathView path) override {
    constexpr size_t kMaxPath = 100;
    const uint64_t before = listed.fetch_add(1);
    listed.notify_all();
    if (before >= kAll || path.text().size() > kMaxPath) return std::vector<FileInfo>();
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

TEST_F(AbandonedSearch, EndsWithItsSource) {
  source_.reset();
  EXPECT_LT(tree_.listed.load(), EndlessTree::kAll);
  EXPECT_EQ(running_.load(), 0);
}

TEST_F(AbandonedSearch, LetsGoOfWhoeverWaitsForAMatch) {
  source_->abandon();
  EXPECT_FALSE(source_->next());
  EXPECT_LT(tree_.listed.load(), EndlessTree::kAll);
}

// A backend's, or that of a match that does not fit into memory.
TEST(Search, TellsAnExceptionAsAnError) {
  FakeFileSystem fs;
  fs.set_hook([](std::string_view, PathView) -> std::optional<Error> { throw std::bad_alloc(); });
  std::atomic<int> running{0};
  GrepSource source(fs, Context(), Path(), {.pattern = "needle", .recursive = true}, 60'000,
                    GrepSource::try_acquire_slot(running));
  const auto part = source.next();
  ASSERT_FALSE(part);
  EXPECT_EQ(part.error().code, ErrorCode::internal);
}

TEST(Search, OneThatCannotBeginLeavesItsPlace) {
  FakeFileSystem fs;
  std::atomic<int> running{0};
  PausePoints::set_handler("search.before_thread", [] {
    throw std::system_error(std::make_error_code(std::errc::resource_unavailable_try_again));
  });
  for (int i = 0; i <= GrepSource::kMaxSearches; ++i) {
    GrepSource::SearchSlot slot = GrepSource::try_acquire_slot(running);
    ASSERT_TRUE(slot) << "after " << i << " that could not begin";
    EXPECT_THROW(GrepSource(fs, Context(), Path(), {.pattern = "needle"}, 60'000, std::move(slot)), std::system_error);
  }
  PausePoints::clear();
  EXPECT_EQ(running.load(), 0);
}

}  // namespace
}  // namespace ragfs::server
