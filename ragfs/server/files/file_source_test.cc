// FileSource sends one version of a file, and decrypts it only once, regardless of the number of parts.
#include "ragfs/server/files/file_source.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <string>

#include "tests/support/dispatcher_fixture.h"

namespace ragfs::server {
namespace {

constexpr const char* kKeyVariable = "RAGFS_FILE_SOURCE_TEST_KEY";

EncryptionConfig key_in_environment() {
  ::setenv(kKeyVariable, std::string(64, 'a').c_str(), 1);
  return {.root_key_env = kKeyVariable, .root_key_file = ""};
}

class EncryptedSource : public DispatcherFixture {
 protected:
  EncryptedSource() : DispatcherFixture("/m", key_in_environment()) {
    for (size_t i = 0; i < content_.size(); ++i) content_[i] = static_cast<char>('a' + i / FileSource::kPartBytes);
    EXPECT_TRUE(instance_->fs().write(Context(), path_, content_, 0, WriteFlag::create));
  }

  // The number of reads on the mount. Each one decrypts the whole file.
  uint64_t reads() const {
    return instance_->operations().front().operations[static_cast<size_t>(Operation::read)].count;
  }
  std::string read_to_end(FileSource& source) {
    std::string all;
    while (true) {
      const auto part = source.next();
      if (!part) return part.error().text();
      if (part->empty()) return all;
      all += part->view();
    }
  }

  const Path path_ = *Path::parse("/m/f");
  std::string content_ = std::string(2 << 20, ' ');
};

TEST_F(EncryptedSource, ReadsTheFileOnce) {
  const uint64_t before = reads();
  FileSource whole(*services_, Context(), path_, 0, std::nullopt);
  EXPECT_TRUE(read_to_end(whole) == content_);
  EXPECT_EQ(reads() - before, 1U);
  FileSource range(*services_, Context(), path_, 300'000, 600'000);
  EXPECT_TRUE(read_to_end(range) == content_.substr(300'000, 600'000));
  EXPECT_EQ(reads() - before, 2U);
}

TEST_F(EncryptedSource, SendsOneVersionOrFailsWhenTheFileChanges) {
  FileSource started(*services_, Context(), path_, 0, std::nullopt);
  ASSERT_TRUE(started.next());
  FileSource pinned(*services_, Context(), path_, 0, std::nullopt);
  pinned.pin(read_tagged(instance_->fs(), Context(), path_).value());
  ASSERT_TRUE(instance_->fs().write(Context(), path_, "other", 0, WriteFlag::create));
  EXPECT_TRUE(read_to_end(started) == content_.substr(FileSource::kPartBytes));
  EXPECT_FALSE(pinned.next());
}

class PlainSource : public DispatcherFixture {
 protected:
  PlainSource() : DispatcherFixture("/m") {}
};

TEST_F(PlainSource, FailsWhenTheFileChanges) {
  const Path path = *Path::parse("/m/f");
  for (const size_t size : {512U << 10, 2U << 20}) {  // only the smaller file is cached
    ASSERT_TRUE(instance_->fs().write(Context(), path, std::string(size, 'a'), 0, WriteFlag::create));
    FileSource source(*services_, Context(), path, 0, std::nullopt);
    ASSERT_TRUE(source.next());
    ASSERT_TRUE(instance_->fs().write(Context(), path, std::string(size, 'b'), 0, WriteFlag::create));
    EXPECT_FALSE(source.next());
  }
}

}  // namespace
}  // namespace ragfs::server
