// The contract tests of ragfs::Backend: the list of backends and the fixture that runs a test on each of them.
//
// Declare a suite with RAGFS_BACKEND_SUITE and write its tests with TEST_P. Permitted differences between backends are
// fields of BackendCase; tests must not branch on a backend's name. To add a backend, add an entry to all_backends().
// Tests that apply to only one backend are next to its source.
// Thread-safety: each test has its own harness. Its file system may be called from any thread.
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

#include "examples/custom_backend.h"
#include "ragfs/backends/local/local_backend.h"
#include "ragfs/backends/mem/mem_backend.h"
#include "ragfs/backends/s3/s3_backend.h"
#include "ragfs/backends/sql/sql_backend.h"
#include "ragfs/encryption/encrypted_file_system.h"
#include "ragfs/file_system.h"
#include "tests/s3/s3_server.h"
#include "tests/sql/sql_server.h"
#include "tests/support/as_file_system.h"

namespace ragfs::contract {

// A temporary directory that the destructor removes.
class TempDir {
 public:
  explicit TempDir(const std::filesystem::path& parent = std::filesystem::temp_directory_path()) {
    std::string pattern = (parent / "ragfs-contract-XXXXXX").string();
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
  std::shared_ptr<TempDir> dir;  // nullptr if the backend needs no directory
  std::shared_ptr<FileSystem> fs;
};

struct BackendCase {
  std::string name;  // with the tag of its test level
  std::function<BackendHarness()> make;
  bool keeps_modes = false;   // stat reports the modes set by chmod and mkdir
  bool sparse_files = false;  // holes take no space, so tests can create files of 4 GiB
  // Parent directories need not exist, and ensure_parent_dirs() does not create them.
  bool implicit_parents = false;
  bool late_writes = false;  // a mutation that timed out may still take effect
  size_t max_path_bytes = kMaxPathBytes;
  size_t max_name_bytes = kMaxNameBytes;  // divisible by 3
  std::string too_large_error = "full";   // the error kind for a file that exceeds the size limit
  bool utf8_names = false;                // names that are not UTF-8 are rejected
  // Every call is a network round trip, so rounds() shortens long loops.
  bool remote = false;
  int rounds(int local) const { return remote ? std::max(local / 10, 5) : local; }
  friend void PrintTo(const BackendCase& backend, std::ostream* out) { *out << backend.name; }
};

// tests/storage_matrix sets RAGFS_TEST_LOCAL_DIR to a directory on another file system, which RAGFS_TEST_VOLUME names.
inline BackendHarness make_local_harness() {
  const char* const parent = std::getenv("RAGFS_TEST_LOCAL_DIR");
  auto dir = parent != nullptr ? std::make_shared<TempDir>(parent) : std::make_shared<TempDir>();
  return {.dir = dir,
          .fs = as_file_system(LocalBackend::open({.root_dir = dir->path(), .durability = Durability::none})).value()};
}

inline std::string_view volume_kind() {
  const char* const volume = std::getenv("RAGFS_TEST_VOLUME");
  return volume != nullptr ? volume : "";
}

inline BackendCase local_case() {
  const std::string_view kind = volume_kind();
  const bool is_posix = !kind.starts_with("smb") && kind != "exfat";
  return {.name = "localfs",
          .make = make_local_harness,
          .keeps_modes = is_posix,
          .sparse_files = kind != "exfat",
          .remote = !kind.empty()};
}

inline BackendHarness make_s3_harness(s3_test::S3Server::Kind store, bool is_versioned) {
  const s3_test::S3Server& server = s3_test::S3Server::shared(store);
  s3::S3Config config = is_versioned ? server.versioned_config() : server.fresh_config();
  if (store == s3_test::S3Server::Kind::seaweedfs) {
    config.stall_timeout_ms = 60'000;         // a new SeaweedFS master delays the first write by up to 15 s
    config.normalize_encoding_chars += '\\';  // as docs/guides/s3.md advises
  }
  return {.dir = nullptr, .fs = as_file_system(s3::S3Backend::open(config)).value()};
}

inline BackendCase s3_case(const std::string& name, s3_test::S3Server::Kind store, bool is_versioned = false) {
  return {.name = name,
          .make = [=] { return make_s3_harness(store, is_versioned); },
          .implicit_parents = true,
          .late_writes = true,
          .max_path_bytes = 1000,  // keys are limited to 1,024 bytes, including the test's prefix
          .max_name_bytes = 225,   // the test servers use a longer temporary name to replace a file
          .remote = true};
}

// A wrapper must also satisfy the contract.
inline BackendHarness make_encrypted_harness() {
  auto keys = std::make_shared<const KeyRing>(SecretKey("0123456789abcdef0123456789abcdef"));
  auto opened =
      EncryptedFileSystem::open(as_file_system(MemBackend::open({})).value(), std::move(keys), KeyRule::system_account);
  return {.dir = nullptr, .fs = std::move(*opened)};
}

inline BackendHarness make_sqlite_harness() {
  auto dir = std::make_shared<TempDir>();
  SqlConfig config;
  config.durability = Durability::none;
  config.db_path = dir->path() + "/tree.db";
  return {.dir = dir, .fs = as_file_system(SqlBackend::open(config)).value()};
}

inline BackendCase sql_server_case(const std::string& name, SqlConfig::Database kind) {
  return {.name = name,
          .make =
              [kind] {
                const SqlConfig config = sql_test::SqlServer::shared(kind).fresh_config();
                return BackendHarness{.dir = nullptr, .fs = as_file_system(SqlBackend::open(config)).value()};
              },
          .keeps_modes = true,
          .late_writes = true,
          .max_path_bytes = 2048,
          .too_large_error = "invalid_operation",
          .utf8_names = true,
          .remote = true};
}

inline std::vector<BackendCase> all_backends() {
  return {
      {.name = "memfs",
       .make = [] { return BackendHarness{.dir = nullptr, .fs = as_file_system(MemBackend::open({})).value()}; },
       .keeps_modes = true,
       .sparse_files = false},
      {.name = "example",
       .make = [] { return BackendHarness{.fs = as_file_system(std::make_unique<example::MapBackend>())}; }},
      local_case(),
      s3_case("s3fs_INTEGRATION", s3_test::S3Server::Kind::minio),
      s3_case("s3fs_versioned_FULL", s3_test::S3Server::Kind::minio, /*is_versioned=*/true),
      s3_case("seaweedfs_FULL", s3_test::S3Server::Kind::seaweedfs),
      s3_case("seaweedfs_versioned_FULL", s3_test::S3Server::Kind::seaweedfs, /*is_versioned=*/true),
      {.name = "encrypted", .make = make_encrypted_harness, .keeps_modes = true, .sparse_files = false},
      {.name = "sqlite",
       .make = make_sqlite_harness,
       .keeps_modes = true,
       .too_large_error = "invalid_operation",
       .utf8_names = true},
      sql_server_case("postgresql_INTEGRATION", SqlConfig::Database::postgresql),
      sql_server_case("mariadb_INTEGRATION", SqlConfig::Database::mariadb),
  };
}

inline std::string backend_name(const ::testing::TestParamInfo<BackendCase>& info) { return info.param.name; }

// `text` must be a normalized path.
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
  // The expected result of an operation that is valid except that the target's parent does not exist.
  std::string missing_parent_result() const { return GetParam().implicit_parents ? "ok" : "not_found"; }
  void make_dir(std::string_view path) {
    auto created = fs().mkdir(ctx, P(path), kDefaultDirMode);
    ASSERT_TRUE(created.has_value()) << created.error().text();
  }
  // Returns the content, or the error kind in angle brackets.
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
      for (const FileInfo& entry : *entries)
        EXPECT_TRUE(found.insert(entry.name).second) << "listed twice: " << entry.name;
    }
    return found;
  }

  Context ctx;
  BackendHarness harness_;
};

// Returns the error kind, or "ok" on success: EXPECT_EQ(kind(fs.remove(..)), "not_found").
template <typename T>
std::string kind(const Result<T>& result) {
  return result.has_value() ? "ok" : std::string(kind_name(result.error().code));
}

}  // namespace ragfs::contract

// Declares a test suite that runs on every backend.
#define RAGFS_BACKEND_SUITE(Suite)                            \
  class Suite : public ::ragfs::contract::BackendContract {}; \
  RAGFS_BACKEND_INSTANCES(Suite)

// Runs an existing fixture class on every backend.
#define RAGFS_BACKEND_INSTANCES(Suite)                                                              \
  INSTANTIATE_TEST_SUITE_P(Backends, Suite, ::testing::ValuesIn(::ragfs::contract::all_backends()), \
                           ::ragfs::contract::backend_name)
