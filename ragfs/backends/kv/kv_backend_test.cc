#include "ragfs/backends/kv/kv_backend.h"

#include <gtest/gtest.h>

#include <set>
#include "tests/support/as_file_system.h"
#include "tests/support/paths.h"

namespace ragfs {
namespace {

class KvBackendTest : public ::testing::Test {
 protected:
  void put(std::string_view path, std::string_view data) {
    const auto written = fs_->write(ctx_, P(path), data, 0, WriteFlag::create);
    ASSERT_TRUE(written.has_value()) << written.error().text();
  }
  std::string get(std::string_view path) {
    const auto data = fs_->read(ctx_, P(path), 0, 0);
    return data ? data->str() : "<" + std::string(kind_name(data.error().code)) + ">";
  }
  std::set<std::string> names(std::string_view path) {
    std::set<std::string> found;
    const auto entries = fs_->read_dir(ctx_, P(path));
    EXPECT_TRUE(entries.has_value());
    for (const FileInfo& entry : *entries) {
      EXPECT_TRUE(found.insert(entry.name + (entry.is_dir() ? "/" : "")).second) << "twice: " << entry.name;
    }
    return found;
  }

  Context ctx_;
  std::unique_ptr<FileSystem> fs_ = as_file_system(std::make_unique<KvBackend>(/*capacity_bytes=*/1000));
};

TEST_F(KvBackendTest, KeysNeedNoParents) {
  put("/a/b/c", "deep");
  put("/a", "both");
  put("/a.b", "between /a and /a/");
  put("/d/e", "x");
  EXPECT_EQ(get("/a/b/c"), "deep");
  EXPECT_EQ(get("/a"), "both");
  EXPECT_EQ(get("/a/b"), "<is_a_directory>");
  EXPECT_EQ(get("/no"), "<not_found>");
  EXPECT_EQ(names("/"), (std::set<std::string>{"a", "a.b", "d/"}));
  EXPECT_EQ(names("/a"), std::set<std::string>{"b/"});
  EXPECT_EQ(fs_->read_dir(ctx_, P("/no")).error().code, ErrorCode::not_found);
  EXPECT_TRUE(fs_->mkdir(ctx_, P("/m"), 0755).has_value());
  EXPECT_TRUE(names("/m").empty());
  EXPECT_EQ(fs_->mkdir(ctx_, P("/m"), 0755).error().code, ErrorCode::already_exists);
}

TEST_F(KvBackendTest, RenameAndRemoveAllIncludeChildren) {
  put("/a", "1");
  put("/a/b", "2");
  put("/ab", "sibling");
  ASSERT_TRUE(fs_->rename(ctx_, P("/a"), P("/c")).has_value());
  EXPECT_EQ(get("/c/b"), "2");
  EXPECT_EQ(names("/"), (std::set<std::string>{"ab", "c"}));
  EXPECT_EQ(fs_->rename(ctx_, P("/ab"), P("/c")).error().code, ErrorCode::already_exists);
  EXPECT_EQ(fs_->rename(ctx_, P("/c"), P("/c/d")).error().code, ErrorCode::invalid_operation);
  ASSERT_TRUE(fs_->remove(ctx_, P("/c")).has_value());
  EXPECT_EQ(fs_->remove(ctx_, P("/c")).error().code, ErrorCode::directory_not_empty);
  ASSERT_TRUE(fs_->remove_all(ctx_, P("/c")).has_value());
  EXPECT_EQ(names("/"), std::set<std::string>{"ab"});
  ASSERT_TRUE(fs_->remove_all(ctx_, P("/")).has_value());
  EXPECT_TRUE(names("/").empty());
}

TEST_F(KvBackendTest, ReplaceMovesOnlyValues) {
  put("/f", "1");
  put("/d/g", "2");
  EXPECT_EQ(fs_->replace(ctx_, P("/d"), P("/e")).error().code, ErrorCode::invalid_operation);
  EXPECT_EQ(fs_->replace(ctx_, P("/f"), P("/d")).error().code, ErrorCode::is_a_directory);
  ASSERT_TRUE(fs_->replace(ctx_, P("/f"), P("/e")).has_value());
  EXPECT_EQ(get("/e"), "1");
}

TEST_F(KvBackendTest, EnforcesCapacity) {
  put("/f", std::string(900, 'x'));
  EXPECT_EQ(fs_->write(ctx_, P("/g"), std::string(200, 'x'), 0, WriteFlag::create).error().code, ErrorCode::full);
  EXPECT_EQ(fs_->truncate(ctx_, P("/f"), uint64_t{1} << 40).error().code, ErrorCode::full);
  put("/f", "small");
  put("/g", std::string(200, 'x'));
  ASSERT_TRUE(fs_->write(ctx_, P("/f"), "er", 0, WriteFlag::append).has_value());
  EXPECT_EQ(get("/f"), "smaller");
  EXPECT_TRUE(*fs_->compare_and_write(ctx_, P("/f"), "smaller", "other"));
  EXPECT_FALSE(*fs_->compare_and_remove(ctx_, P("/f"), "smaller"));
}

}  // namespace
}  // namespace ragfs
