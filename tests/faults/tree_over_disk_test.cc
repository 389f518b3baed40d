// CachedFileSystem over a failing cache disk. Every read must return the correct data and every write must succeed.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cerrno>
#include <filesystem>

#include "ragfs/backends/mem/mem_backend.h"
#include "ragfs/cache/cached_file_system.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/faults/disk_faults_fixture.h"
#include "tests/support/as_file_system.h"

namespace ragfs::faults {
namespace {

using Fault = FaultyFiles::Fault;
namespace fs = std::filesystem;

class TreeOverDisk : public DiskFaults {
 protected:
  static constexpr int kFiles = 1'000;
  static constexpr int64_t kRoundMs = 20'000;  // time limit for exercise(), allowing for a busy machine

  // Creates an in-memory backend and a cache that holds a tenth of its files in memory and the rest on `disks`.
  void serve(SecondTierConfig disks) {
    EmbeddedConfig config;
    config.dram_bytes = 4 << 20;
    config.max_objects = kFiles / 10;
    config.shards = 1;
    config.disk = std::move(disks);
    config.log = [lines = lines_](std::string_view line) { lines->append(line); };
    cached_.reset();
    core_.reset();
    provider_.reset();
    provider_ = EmbeddedProvider::create(config, files_).value();
    if (backend_ == nullptr) {
      backend_ = std::shared_ptr<FileSystem>(as_file_system(MemBackend::open({})).value());
      for (int i = 0; i < kFiles; ++i) write(*backend_, i);
    }
    CacheCoreConfig coherence;
    coherence.guard.operation_timeout_ms = 5'000;
    core_ = std::make_shared<CacheCore>(coherence, provider_);
    cached_ = std::make_shared<CachedFileSystem>(backend_, core_, MountCacheConfig{});
  }
  SecondTier& second() { return *provider_->second(); }

  std::string text_of(int file) const {
    std::string text = fmt::format("file {} version {} ", file, versions_[static_cast<size_t>(file)]);
    text.resize(2'000 + static_cast<size_t>(file), static_cast<char>('a' + file % 26));
    return text;
  }
  static Path path_of(int file) { return *Path::parse(fmt::format("/f{}", file)); }
  void write(FileSystem& to, int file) {
    ++versions_[static_cast<size_t>(file)];
    const auto written = to.write(Context(), path_of(file), text_of(file), 0, WriteFlag::create);
    ASSERT_TRUE(written) << written.error().text();
  }
  void read_all() {
    for (int file = 0; file < kFiles; ++file) {
      const auto found = cached_->read(Context(), path_of(file), 0, 0);
      ASSERT_TRUE(found) << found.error().text();
      ASSERT_EQ(found->view(), text_of(file));
    }
  }
  // Reads all files, writes every tenth, and reads all again, within kRoundMs.
  void exercise(const std::string& when) {
    SCOPED_TRACE(when);
    const Deadline bound = Deadline::in_ms(kRoundMs);
    read_all();
    (void)second().flush(Deadline::in_ms(200));
    for (int file = 0; file < kFiles; file += 10) write(*cached_, file);
    read_all();
    EXPECT_FALSE(bound.expired()) << "the disk delayed the requests";
  }
  uint64_t disk_hits() { return second().shards()[0]->disk()->count(DiskCounter::hits); }

  std::vector<int> versions_ = std::vector<int>(kFiles);
  std::shared_ptr<FileSystem> backend_;
  std::shared_ptr<EmbeddedProvider> provider_;
  std::shared_ptr<CacheCore> core_;
  std::shared_ptr<CachedFileSystem> cached_;
};

using CaseD01E17 = TreeOverDisk;
using CaseD23D38 = TreeOverDisk;
using CaseE14 = TreeOverDisk;

// 1 %, 10 % and then all of the system calls on the disk fail with EIO.
TEST_F(CaseD01E17, IoErrorsAtAnyRateAreMisses_INTEGRATION) {
  NEEDS_DISK({.file_system = "tmpfs"});
  for (const int nth : {100, 10, 1}) {
    SecondTierConfig options = config();
    options.disks[0].directory += std::to_string(nth);
    fs::create_directory(options.disks[0].directory);
    serve(options);
    read_all();
    ASSERT_TRUE(second().flush(Deadline::in_ms(20'000)));
    exercise("healthy");
    EXPECT_GT(disk_hits(), 500U);
    for (const char* call : {"pread", "pwrite", "fdatasync", "fsync", "openat", "unlinkat", "renameat2"}) {
      files_.add(Fault(call, EIO).times(-1).each(nth));
    }
    exercise(fmt::format("every {}th call fails", nth));
    exercise(fmt::format("every {}th call still fails", nth));
    EXPECT_GT(files_.fired(), 0) << nth;
    if (nth == 1) {
      ASSERT_TRUE(wait_until([&] { return second().shards()[0]->disk()->fence().fenced(); }));
      exercise("fenced");
    }
    files_.clear();
  }
}

// The capacity far exceeds the file system's size, and another program fills the file system completely.
TEST_F(CaseD23D38, FullDiskDoesNotAffectReadsAndWrites_INTEGRATION) {
  NEEDS_DISK({.file_system = "tmpfs", .size_bytes = 12 << 20});
  SecondTierConfig options = config();
  options.disks[0].capacity_bytes = uint64_t{50} << 30;
  serve(options);
  exercise("healthy");
  shell(fmt::format("dd if=/dev/zero of={}/others bs=1M", disk_->mount_point()));
  exercise("full");
  exercise("still full");
  fs::remove(disk_->mount_point() + "/others");
  const uint64_t before = disk_hits();
  ASSERT_TRUE(wait_until([&] {
    exercise("space available again");
    return HasFatalFailure() || disk_hits() > before + 500;
  }));
  EXPECT_FALSE(second().shards()[0]->disk()->fence().fenced());
}

TEST_F(CaseE14, InaccessibleCacheDirectoryDoesNotAffectReadsAndWrites_INTEGRATION) {
  NEEDS_DISK({.file_system = "tmpfs"});
  const std::string directory = disk_->directory();
  files_.add(Fault("openat", EACCES).on(directory).times(-1));
  serve(config());
  EXPECT_EQ(second().shards()[0]->disk(), nullptr);
  exercise("unreadable at start");
  files_.clear();

  serve(config());
  exercise("healthy");
  ASSERT_EQ(shell("mount -t tmpfs tmpfs " + directory), 0);
  exercise("hidden by another mount");
  ASSERT_EQ(shell("umount " + directory), 0);
  files_.add(Fault("openat", EACCES).times(-1));
  files_.add(Fault("unlinkat", EACCES).times(-1));
  exercise("without permission");
  files_.clear();
  EXPECT_FALSE(second().shards()[0]->disk()->fence().fenced());
  // The running tier can create a file between the listing and the rmdir.
  ASSERT_TRUE(wait_until([&] {
    std::error_code error;
    fs::remove_all(directory, error);
    return !error;
  }));
  exercise("removed");
  provider_->close(Deadline::in_ms(10'000)).value();
}

}  // namespace
}  // namespace ragfs::faults
