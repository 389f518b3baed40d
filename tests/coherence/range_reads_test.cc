// A range read costs at most one backend call, fills small files, and checks the expected version.
#include "tests/coherence/hooked_fixture.h"

namespace ragfs {
namespace {

class RangeReads : public HookedFixture {
 protected:
  uint64_t backend_calls() const {
    return hooked->calls("read") + hooked->calls("read_file") + hooked->calls("stat") + hooked->calls("version");
  }
  std::string read_part(uint64_t offset, uint64_t size) { return text_of(cached->read(ctx, file, offset, size)); }

  const PathView file = PathView::from_normal("/f");
};

TEST_F(RangeReads, MissFillsSmallFile) {
  put_in_backend("/f", "0123456789");
  hooked->forget_calls();
  EXPECT_EQ(read_part(3, 4), "3456");
  EXPECT_EQ(read_part(8, 0), "89");
  EXPECT_EQ(read("/f"), "0123456789");
  EXPECT_EQ(backend_calls(), 1U);
}

TEST_F(RangeReads, PartOfLargeFileIsNeverStored) {
  const std::string content = "0123" + std::string(1 << 20, 'x');
  put_in_backend("/f", content);
  hooked->forget_calls();
  EXPECT_EQ(read_part(1, 2), "12");
  EXPECT_EQ(read_part(2, 3), "23x");
  EXPECT_TRUE(read("/f") == content);
  EXPECT_EQ(backend_calls(), 3U);
}

TEST_F(RangeReads, WriteDuringTheMissLeavesNothingStale) {
  put_in_backend("/f", "old");
  hooked->set_after([&](std::string_view operation, PathView) -> std::optional<Error> {
    if (operation != "read") return std::nullopt;
    hooked->set_after({});
    EXPECT_TRUE(write("/f", "new"));
    return std::nullopt;
  });
  EXPECT_EQ(read_part(1, 2), "ld");
  EXPECT_EQ(read_part(1, 2), "ew");
}

TEST_F(RangeReads, OnlyTheBackendRejectsAVersion) {
  ASSERT_TRUE(write("/f", "old"));
  const std::string old_version = cached->read_file(ctx, file)->meta.version;
  put_in_backend("/f", "newer");  // the cache does not know of this change
  const std::string version = backend->version(ctx, file).value();
  const Result<FileContent> part = cached->read_range(ctx, file, {.offset = 1, .size = 2, .expected_version = version});
  ASSERT_TRUE(part);
  EXPECT_EQ(part->data.view(), "ew");
  EXPECT_EQ(part->meta.size, 5U);
  const Result<FileContent> stale = cached->read_range(ctx, file, {.expected_version = old_version});
  ASSERT_FALSE(stale);
  EXPECT_EQ(stale.error().code, ErrorCode::stale_handle);
}

}  // namespace
}  // namespace ragfs
