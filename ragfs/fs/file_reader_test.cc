#include "ragfs/fs/file_reader.h"

#include <gtest/gtest.h>

#include "ragfs/backends/mem/mem_backend.h"
#include "ragfs/fs/file_system_wrapper.h"
#include "tests/support/as_file_system.h"

namespace ragfs {
namespace {

// Counts the calls that would be requests to remote storage.
class CountedReads final : public FileSystemWrapper {
 public:
  using FileSystemWrapper::FileSystemWrapper;

  Result<FileContent> read_range(const Context& ctx, PathView path, const ReadRange& range) override {
    ++requests;
    Result<FileContent> content = inner_->read_range(ctx, path, range);
    if (content && !has_versions) content->meta.version.clear();
    return content;
  }
  FlaggedResult<std::string> version(const Context& ctx, PathView path) override {
    ++requests;
    return inner_->version(ctx, path);
  }
  Result<FileInfo> stat(const Context& ctx, PathView path) override {
    ++requests;
    return inner_->stat(ctx, path);
  }

  int requests = 0;
  bool has_versions = true;
};

class FileReaderTest : public ::testing::Test {
 protected:
  void SetUp() override { store("aabbcc"); }
  void store(std::string_view content) { ASSERT_TRUE(fs.write(Context(), path, content, 0, WriteFlag::create)); }
  static std::string next(FileReader& reader) {
    const Result<Bytes> chunk = reader.next(Context(), 2);
    return chunk ? std::string(chunk->view()) : chunk.error().message;
  }

  CountedReads fs{as_file_system(MemBackend::open(MemConfig())).value()};
  const PathView path = PathView::from_normal("/f");
  const std::string changed = "/f: changed while it was read; try again";
};

TEST_F(FileReaderTest, SendsOneRequestPerChunk) {
  FileReader reader(fs, path);
  for (const char* chunk : {"aa", "bb", "cc", ""}) EXPECT_EQ(next(reader), chunk);
  EXPECT_EQ(fs.requests, 3);
}

TEST_F(FileReaderTest, StopsAtTheEndOfTheRangeOrFile) {
  FileReader range(fs, path, 1, 3);
  for (const char* chunk : {"ab", "b", ""}) EXPECT_EQ(next(range), chunk);
  FileReader beyond(fs, path, 7, 3);
  EXPECT_EQ(next(beyond), "");
}

TEST_F(FileReaderTest, NeverMixesVersions) {
  FileReader started(fs, path);
  EXPECT_EQ(next(started), "aa");
  FileReader pinned(fs, path);
  pinned.expect(fs.read_file(Context(), path)->meta);
  store("AABBCC");
  EXPECT_EQ(next(started), changed);
  EXPECT_EQ(next(pinned), changed);
}

TEST_F(FileReaderTest, ComparesAttributesIfThereAreNoVersions) {
  fs.has_versions = false;
  FileReader reader(fs, path);
  for (const char* chunk : {"aa", "bb"}) EXPECT_EQ(next(reader), chunk);
  store("AABBCCDD");
  EXPECT_EQ(next(reader), changed);
}

}  // namespace
}  // namespace ragfs
