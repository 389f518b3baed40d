// Fixture for localfs tests: a temporary host directory, a localfs on top of it, and fault injection for system calls.
// Thread-safety: a fixture belongs to one test.
#pragma once

#include <gtest/gtest.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <memory>
#include <set>
#include <string>

#include "ragfs/backends/local/local_backend.h"
#include "tests/support/as_file_system.h"
#include "tests/support/faulty_files.h"

namespace ragfs {

using Fault = FaultyFiles::Fault;

class LocalTestTree : public ::testing::Test {
 protected:
  void SetUp() override {
    // Prefer tmpfs, because many of these tests sync. The contract tests cover a real disk.
    const std::filesystem::path memory = "/dev/shm";
    const bool usable = ::access(memory.c_str(), W_OK) == 0;
    std::string pattern = ((usable ? memory : std::filesystem::temp_directory_path()) / "ragfs-local-XXXXXX").string();
    ASSERT_NE(::mkdtemp(pattern.data()), nullptr);
    base = std::filesystem::canonical(pattern);
    root = base / "root";
    std::filesystem::create_directory(root);
    open();
  }
  void TearDown() override {
    fs.reset();
    std::error_code ignored;
    std::filesystem::remove_all(base, ignored);
  }
  void open(LocalConfig config = {}, const Clock& clock = Clock::system_coarse()) {
    config.root_dir = root.string();
    auto opened = as_file_system(LocalBackend::open(config, files, clock));
    ASSERT_TRUE(opened.has_value()) << opened.error().text();
    fs = std::move(*opened);
  }

  static PathView P(std::string_view text) { return PathView::from_normal(text); }
  template <typename T>
  static std::string kind(const Result<T>& result) {
    return result.has_value() ? "ok" : std::string(kind_name(result.error().code));
  }
  // Returns the file's contents, or the error kind in angle brackets.
  std::string get(std::string_view path) {
    auto content = fs->read_file(ctx, P(path));
    return content ? content->data.str() : "<" + kind(content) + ">";
  }
  std::string put(std::string_view path, std::string_view data, WriteFlag flag = WriteFlag::create) {
    return kind(fs->write(ctx, P(path), data, 0, flag));
  }
  // The host_* helpers bypass the file system under test.
  static void host_write(const std::filesystem::path& path, std::string_view data) {
    std::ofstream(path, std::ios::binary | std::ios::trunc) << data;
  }
  static std::string host_read(const std::filesystem::path& path) {
    std::ifstream in(path, std::ios::binary);
    return {std::istreambuf_iterator<char>(in), std::istreambuf_iterator<char>()};
  }
  static struct stat host_stat(const std::filesystem::path& path) {
    struct stat status = {};
    EXPECT_EQ(::lstat(path.c_str(), &status), 0) << path;
    return status;
  }
  static std::set<std::string> host_names(const std::filesystem::path& dir) {
    std::set<std::string> found;
    for (const auto& entry : std::filesystem::directory_iterator(dir)) found.insert(entry.path().filename().string());
    return found;
  }
  std::set<std::string> names(std::string_view path) {
    auto entries = fs->read_dir(ctx, P(path));
    EXPECT_TRUE(entries.has_value()) << entries.error().text();
    std::set<std::string> found;
    if (entries) {
      for (const FileInfo& entry : *entries) found.insert(entry.name);
    }
    return found;
  }

  Context ctx;
  FaultyFiles files;
  std::filesystem::path base;  // parent of `root`; holds files that must be outside the root
  std::filesystem::path root;
  std::unique_ptr<FileSystemOf<LocalBackend>> fs;
};

}  // namespace ragfs
