// The contract of ragfs::FileSystem: one list of backends, one suite for all of them.
//
// For: tests named TEST_P(SuiteOfBackendContract, ...), which run once per backend. What backends may do differently is
// data here (BackendCase), never an `if` on a backend's name in a test. To add a backend, add a line to all_backends().
// Not for: what only one backend does (its own tests stand beside its source).
// Thread-safety: test code; a harness belongs to one test.
#pragma once

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <functional>
#include <memory>
#include <ostream>
#include <set>
#include <string>
#include <vector>

#include "ragfs/backends/local/local_file_system.h"
#include "ragfs/backends/mem/mem_file_system.h"
#include "ragfs/backends/s3/s3_file_system.h"
#include "ragfs/backends/sql/sql_file_system.h"
#include "ragfs/encryption/encrypted_file_system.h"
#include "ragfs/file_system.h"
#include "tests/s3/s3_server.h"
#include "tests/sql/sql_server.h"

namespace ragfs::contract {

// A directory of the host, removed with the object.
class TempDir {
 public:
  TempDir() {
    std::string pattern = (std::filesystem::temp_directory_path() / "ragfs-contract-XXXXXX").string();
    if (::mkdtemp(pattern.data()) == nullptr) std::abort();
    path_ = pattern;
  }
  ~TempDir() {
    std::error_code ignored;
    std::filesystem::remove_all(path_, ignored);
  }
  TempDir(const TempDir&) = delete;
  TempDir& operator=(const TempDir&) = delete;
  const std::string& path() const { return path_; }

 private:
  std::string path_;
};

struct BackendHarness {
  std::shared_ptr<TempDir> dir;  // nullptr for a backend without one
  std::shared_ptr<proxy_test::HttpProxy> proxy = nullptr;
  std::shared_ptr<FileSystem> fs;
};

struct BackendCase {
  std::string name;
  std::function<BackendHarness()> make;
  bool keeps_modes = false;   // chmod and mkdir's mode show in stat
  bool sparse_files = false;  // 4 GiB of zeros cost nothing
  // Parents need not exist, and what only ensure_parent_dirs() was asked for does not.
  bool implied_parents = false;
  bool writes_land_late = false;  // a mutation that timed out may still take effect
  size_t longest_path_bytes = kMaxPathBytes;
  size_t longest_name_bytes = kMaxNameBytes;  // divisible by 3
  std::string too_large = "full";             // what a file that is too large is refused with
  bool utf8_names = false;                    // other names are refused
  // Every call is a round trip to a server: long loops are shorter.
  bool remote = false;
  int rounds(int local) const { return remote ? std::max(local / 10, 5) : local; }
  friend void PrintTo(const BackendCase& backend, std::ostream* out) { *out << backend.name; }
};

inline BackendHarness make_local_harness() {
  auto dir = std::make_shared<TempDir>();
  return {.dir = dir, .fs = LocalFileSystem::open({.root_dir = dir->path(), .durability = Durability::none}).value()};
}

// s3fs leaves conflicts between files and directories to the store (docs/s3.md), so the contract needs a store that
// detects them.
inline BackendHarness make_s3_harness() {
  const s3_test::S3Server& server = s3_test::S3Server::shared();
  const std::shared_ptr<proxy_test::HttpProxy> proxy = server.hierarchical_proxy();
  s3::S3Config config = server.fresh_config();
  config.endpoint = proxy->endpoint();
  return {.dir = nullptr, .proxy = proxy, .fs = s3::S3FileSystem::open(config).value()};
}

inline BackendCase s3_case(const std::string& name, BackendHarness (*make)()) {
  return {.name = name,
          .make = make,
          .implied_parents = true,
          .writes_land_late = true,
          .longest_path_bytes = 1000,  // a key has 1,024, the prefix of the test included
          .longest_name_bytes = 225,   // the servers of the tests replace a file by way of a longer name
          .remote = true};
}

// What is in front of a backend keeps the contract too.
inline BackendHarness make_encrypted_harness() {
  auto keys = std::make_shared<const KeyRing>(SecretKey("0123456789abcdef0123456789abcdef"));
  auto opened = EncryptedFileSystem::open(MemFileSystem::open({}).value(), std::move(keys), KeyRule::system_account);
  return {.dir = nullptr, .fs = std::move(*opened)};
}

inline BackendHarness make_sqlite_harness() {
  auto dir = std::make_shared<TempDir>();
  SqlConfig config;
  config.durability = Durability::none;
  config.db_path = dir->path() + "/tree.db";
  return {.dir = dir, .fs = SqlFileSystem::open(config).value()};
}

inline BackendCase sql_server_case(const std::string& name, SqlConfig::Database kind) {
  return {.name = name,
          .make =
              [kind] {
                const SqlConfig config = sql_test::SqlServer::shared(kind).fresh_config();
                return BackendHarness{.dir = nullptr, .fs = SqlFileSystem::open(config).value()};
              },
          .keeps_modes = true,
          .writes_land_late = true,
          .longest_path_bytes = 2048,
          .too_large = "invalid_operation",
          .utf8_names = true,
          .remote = true};
}

inline std::vector<BackendCase> all_backends() {
  return {
      {.name = "memfs",
       .make = [] { return BackendHarness{.dir = nullptr, .fs = MemFileSystem::open({}).value()}; },
       .keeps_modes = true,
       .sparse_files = false},
      {.name = "localfs", .make = make_local_harness, .keeps_modes = true, .sparse_files = true},
      s3_case("s3fs", make_s3_harness),
      {.name = "encrypted", .make = make_encrypted_harness, .keeps_modes = true, .sparse_files = false},
      {.name = "sqlite",
       .make = make_sqlite_harness,
       .keeps_modes = true,
       .too_large = "invalid_operation",
       .utf8_names = true},
      sql_server_case("postgresql", SqlConfig::Database::postgresql),
      sql_server_case("mariadb", SqlConfig::Database::mariadb),
  };
}

inline std::string backend_name(const ::testing::TestParamInfo<BackendCase>& info) { return info.param.name; }

// The paths of tests are literals in their one spelling.
inline PathView P(std::string_view text) { return PathView::from_normal(text); }

class BackendContract : public ::testing::TestWithParam<BackendCase> {
 protected:
  void SetUp() override {
    harness_ = GetParam().make();
    ASSERT_NE(harness_.fs, nullptr);
  }
  FileSystem& fs() { return *harness_.fs; }

  void put(std::string_view path, std::string_view data) {
    auto written = fs().write(ctx, P(path), data, 0, WriteFlag::create);
    ASSERT_TRUE(written.has_value()) << written.error().text();
    EXPECT_EQ(written->bytes, data.size());
    EXPECT_EQ(written->meta.size, data.size());
  }
  // What an operation answers whose only fault is that the parent of its target does not exist.
  std::string without_parent() const { return GetParam().implied_parents ? "ok" : "not_found"; }
  void make_dir(std::string_view path) {
    auto made = fs().mkdir(ctx, P(path), kDefaultDirMode);
    ASSERT_TRUE(made.has_value()) << made.error().text();
  }
  // The whole content, or the error's kind in angle brackets.
  std::string get(std::string_view path) {
    auto content = fs().read_file(ctx, P(path));
    if (!content) return "<" + std::string(kind_name(content.error().code)) + ">";
    EXPECT_EQ(content->data.size(), content->meta.size);
    return content->data.str();
  }
  std::set<std::string> names(std::string_view path) {
    auto entries = fs().read_dir(ctx, P(path));
    EXPECT_TRUE(entries.has_value()) << entries.error().text();
    std::set<std::string> found;
    if (entries) {
      for (const FileInfo& entry : *entries) EXPECT_TRUE(found.insert(entry.name).second) << "twice: " << entry.name;
    }
    return found;
  }

  Context ctx;
  BackendHarness harness_;
};

// The kind of a failed result, "ok" for a success: EXPECT_EQ(kind(fs.remove(..)), "not_found").
template <typename T>
std::string kind(const Result<T>& result) {
  return result.has_value() ? "ok" : std::string(kind_name(result.error().code));
}

}  // namespace ragfs::contract

// A suite `Suite` of the contract, run for every backend.
#define RAGFS_BACKEND_SUITE(Suite)                            \
  class Suite : public ::ragfs::contract::BackendContract {}; \
  RAGFS_BACKEND_INSTANCES(Suite)

// For a suite that is a class of its own.
#define RAGFS_BACKEND_INSTANCES(Suite)                                                              \
  INSTANTIATE_TEST_SUITE_P(Backends, Suite, ::testing::ValuesIn(::ragfs::contract::all_backends()), \
                           ::ragfs::contract::backend_name)
