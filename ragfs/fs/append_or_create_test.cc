#include "ragfs/fs/append_or_create.h"

#include <gtest/gtest.h>

#include "tests/support/fake_file_system.h"

namespace ragfs {
namespace {

TEST(AppendOrCreate, AppendsIfAnotherWriterCreatesTheFileFirst) {
  FakeFileSystem fs;
  const Path path = *Path::parse("/log");
  int calls = 0;
  fs.set_hook([&](std::string_view, PathView) -> std::optional<Error> {
    if (++calls == 2) fs.put("/log", "theirs ");
    return std::nullopt;
  });
  ASSERT_TRUE(append_or_create(fs, {}, path, "ours"));
  EXPECT_EQ(calls, 3);
  EXPECT_EQ(fs.read({}, path, 0, 0).value().view(), "theirs ours");
}

}  // namespace
}  // namespace ragfs
