#include "ragfs/encryption/encrypted_file_system.h"

#include <gtest/gtest.h>

#include <array>
#include <atomic>
#include <functional>
#include <string>
#include <thread>
#include <vector>

#include "ragfs/backends/mem/mem_backend.h"
#include "tests/support/as_file_system.h"
#include "tests/support/paths.h"

namespace ragfs {
namespace {

template <typename T>
std::string kind(const Result<T>& result) {
  return result.has_value() ? "ok" : std::string(kind_name(result.error().code));
}

std::shared_ptr<const KeyRing> keys_of(char letter) {
  return std::make_shared<const KeyRing>(SecretKey(std::string(SecretKey::kBytes, letter)));
}

// Tenants at /acme and /other, as below OpenViking's /local.
class EncryptedTenants : public ::testing::Test {
 protected:
  void put(std::string_view path, std::string_view data) {
    ASSERT_EQ(kind(fs->write(ctx, P(path), data, 0, WriteFlag::create)), "ok");
  }
  std::string get(std::string_view path) {
    const auto bytes = fs->read(ctx, P(path), 0, 0);
    return bytes ? bytes->str() : "<" + kind(bytes) + ">";
  }
  std::string stored(std::string_view path) { return backend->read(ctx, P(path), 0, 0)->str(); }

  const std::shared_ptr<FileSystem> backend = as_file_system(MemBackend::open({})).value();
  const std::shared_ptr<EncryptedFileSystem> fs =
      EncryptedFileSystem::open(backend, keys_of('k'), KeyRule::by_account).value();
  const Context ctx;

  void SetUp() override {
    for (const char* dir : {"/acme", "/other"}) ASSERT_EQ(kind(fs->mkdir(ctx, P(dir), 0755)), "ok");
  }
};

TEST_F(EncryptedTenants, StorageContainsNoPlaintext) {
  put("/acme/f", "a secret word");
  EXPECT_TRUE(is_sealed(stored("/acme/f")));
  EXPECT_EQ(stored("/acme/f").find("secret"), std::string::npos);
  ASSERT_EQ(kind(fs->write(ctx, P("/acme/f"), " and a word", 0, WriteFlag::append)), "ok");
  ASSERT_EQ(kind(fs->write(ctx, P("/acme/f"), "A SECRET", 0, WriteFlag::none)), "ok");
  EXPECT_EQ(get("/acme/f"), "A SECRET word and a word");
  EXPECT_EQ(stored("/acme/f").find("word"), std::string::npos);
  ASSERT_EQ(kind(fs->touch(ctx, P("/acme/new"))), "ok");
  EXPECT_TRUE(is_sealed(stored("/acme/new")));
}

// Files with an internal name are stored unencrypted.
TEST_F(EncryptedTenants, ContentSurvivesMovesToAndFromInternalNames) {
  const std::function<std::string(PathView, PathView)> transfers[] = {
      [&](PathView from, PathView to) { return kind(fs->rename(ctx, from, to)); },
      [&](PathView from, PathView to) { return kind(fs->replace(ctx, from, to)); },
      [&](PathView from, PathView to) { return kind(fs->copy(ctx, from, to)); },
      [&](PathView from, PathView to) { return kind(fs->copy_many(ctx, std::array{CopyItem{from, to}}).front()); }};
  for (const auto& transfer : transfers) {
    put("/acme/f", "text");
    ASSERT_EQ(transfer(P("/acme/f"), P("/acme/.redirect.json")), "ok");
    EXPECT_EQ(get("/acme/.redirect.json"), "text");
    ASSERT_EQ(transfer(P("/acme/.redirect.json"), P("/acme/g")), "ok");
    EXPECT_EQ(get("/acme/g"), "text");
    EXPECT_TRUE(is_sealed(stored("/acme/g")));
  }
}

TEST_F(EncryptedTenants, ReportsPlaintextSizesAndHidesTheGuardFile) {
  put("/acme/f", "twelve bytes");
  EXPECT_EQ(fs->stat(ctx, P("/acme/f"))->size, 12U);
  EXPECT_EQ(fs->read_dir(ctx, P("/acme"))->front().size, 12U);
  EXPECT_EQ(fs->read_dir(ctx, PathView())->size(), 2U);
  const auto tree = fs->tree(ctx, PathView(), {.node_limit = 3});
  ASSERT_EQ(tree->size(), 3U);
  EXPECT_EQ((*tree)[1].info.size, 12U);
  EXPECT_EQ(fs->glob(ctx, PathView(), "*", {})->entries.size(), 2U);
}

TEST_F(EncryptedTenants, StorageStaysEncryptedAfterRemovingEverything) {
  put("/acme/f", "x");
  put("/single", "x");
  ASSERT_EQ(kind(fs->remove_all(ctx, PathView())), "ok");
  EXPECT_TRUE(fs->read_dir(ctx, PathView())->empty());
  EXPECT_EQ(kind(with_encryption(backend, backend, nullptr, P("/local"))), "config");
}

TEST_F(EncryptedTenants, RejectsRemovingOrReplacingTheGuardFile) {
  put("/single", "x");
  const PathView guard = P("/backend_meta.json");
  const std::string before = stored(guard.text());
  for (const auto& rejected : {fs->remove(ctx, guard), fs->remove_all(ctx, guard),
                               fs->rename(ctx, guard, P("/other/m")), fs->rename(ctx, P("/single"), guard),
                               fs->replace(ctx, guard, P("/m")), fs->replace(ctx, P("/single"), guard)}) {
    EXPECT_EQ(kind(rejected), "invalid_operation");
  }
  EXPECT_EQ(kind(fs->copy(ctx, P("/single"), guard)), "invalid_operation");
  EXPECT_EQ(kind(fs->write(ctx, guard, "x", 0, WriteFlag::create)), "invalid_operation");
  const auto batch = fs->write_many(ctx, std::array{WriteItem{guard, "x"}, WriteItem{P("/single"), "y"}});
  EXPECT_EQ(kind(batch[0]) + " " + kind(batch[1]), "invalid_operation ok");
  EXPECT_EQ(kind(fs->compare_and_remove(ctx, guard, "")), "invalid_operation");
  EXPECT_EQ(stored(guard.text()), before);
}

TEST_F(EncryptedTenants, SearchesContents) {
  put("/acme/f", "one\nneedle\n");
  std::vector<GrepMatch> found;
  const auto keep = [&](GrepMatch&& match) {
    found.push_back(std::move(match));
    return true;
  };
  ASSERT_EQ(kind(fs->grep(ctx, PathView(), {.pattern = "need", .recursive = true}, keep)), "ok");
  ASSERT_EQ(found.size(), 1U);
  EXPECT_EQ(found[0].file, "acme/f");
  EXPECT_EQ(found[0].line, 2U);
}

// Regression: a rename moved ciphertext to a tenant that had no key for it.
using CaseA14 = EncryptedTenants;

TEST_F(CaseA14, AFileThatMovesToAnotherTenantIsReadableThere) {
  put("/acme/f", "of acme");
  ASSERT_EQ(kind(fs->rename(ctx, P("/acme/f"), P("/other/f"))), "ok");
  EXPECT_EQ(get("/acme/f"), "<not_found>");
  EXPECT_EQ(get("/other/f"), "of acme");
  EXPECT_EQ(
      kind(KeyRing(SecretKey(std::string(32, 'k'))).open(std::vector<std::string_view>{"other"}, stored("/other/f"))),
      "ok");
  put("/acme/g", "copied");
  ASSERT_EQ(kind(fs->copy(ctx, P("/acme/g"), P("/other/g"))), "ok");
  ASSERT_EQ(kind(fs->replace(ctx, P("/other/g"), P("/acme/h"))), "ok");
  EXPECT_EQ(get("/acme/h"), "copied");
}

TEST_F(CaseA14, RejectsMovingANonEmptyDirectoryToAnotherTenant) {
  ASSERT_EQ(kind(fs->mkdir(ctx, P("/acme/d"), 0755)), "ok");
  put("/acme/d/f", "x");
  EXPECT_EQ(kind(fs->rename(ctx, P("/acme/d"), P("/other/d"))), "invalid_operation");
  EXPECT_EQ(kind(fs->rename(ctx, P("/acme"), P("/renamed"))), "invalid_operation");
  EXPECT_EQ(kind(fs->rename(ctx, P("/acme/d"), P("/acme/e"))), "ok");
  EXPECT_EQ(get("/acme/e/f"), "x");
  EXPECT_EQ(kind(fs->rename(ctx, P("/other"), P("/renamed"))), "ok") << "an empty directory can move";
}

TEST_F(EncryptedTenants, FallsBackToTheKeyOfTheCallersAccount) {
  put("/acme/f", "x");
  const std::string ciphertext = *KeyRing(SecretKey(std::string(32, 'k'))).seal("named", "of named");
  ASSERT_EQ(kind(backend->write(ctx, P("/acme/f"), ciphertext, 0, WriteFlag::create)), "ok");
  EXPECT_EQ(get("/acme/f"), "<permission_denied>");
  Context named;
  named.account = "named";
  EXPECT_EQ(fs->read(named, P("/acme/f"), 3, 0)->view(), "named");
}

TEST_F(EncryptedTenants, DoesNotEncryptLockFiles) {
  put("/acme/.path.ovlock", "owner:1:E");
  EXPECT_EQ(stored("/acme/.path.ovlock"), "owner:1:E");
  EXPECT_TRUE(*fs->compare_and_write(ctx, P("/acme/.path.ovlock"), "owner:1:E", "owner:2:E"));
  EXPECT_TRUE(*fs->compare_and_remove(ctx, P("/acme/.path.ovlock"), "owner:2:E"));
}

TEST_F(EncryptedTenants, ABatchEncryptsEverythingExceptLockFiles) {
  const std::vector<WriteItem> items = {
      {P("/acme/a"), "first"}, {P("/acme/.path.ovlock"), "owner:1:E"}, {P("/other/b"), "second"}};
  const auto results = fs->write_many(ctx, items);
  ASSERT_EQ(results.size(), items.size());
  for (size_t i = 0; i < items.size(); ++i) {
    ASSERT_EQ(kind(results[i]), "ok");
    EXPECT_EQ(results[i]->meta.size, items[i].data.size());
    EXPECT_EQ(get(items[i].path.text()), items[i].data);
    EXPECT_EQ(is_sealed(stored(items[i].path.text())), i != 1);
  }
}

TEST_F(EncryptedTenants, ConcurrentAppendsAreNotLost) {
  put("/acme/log", "");
  constexpr int kThreads = 4;
  constexpr int kAppendsPerThread = 100;
  std::atomic<int> failed{0};
  std::vector<std::thread> threads;
  for (int i = 0; i < kThreads; ++i) {
    threads.emplace_back([&] {
      for (int n = 0; n < kAppendsPerThread; ++n) {
        if (!fs->write(ctx, P("/acme/log"), "x", 0, WriteFlag::append)) ++failed;
      }
    });
  }
  for (std::thread& thread : threads) thread.join();
  EXPECT_EQ(get("/acme/log").size() + static_cast<size_t>(failed), static_cast<size_t>(kThreads * kAppendsPerThread));
  EXPECT_EQ(failed, 0);
}

class StorageWithOutage final : public FileSystemWrapper {
 public:
  using FileSystemWrapper::FileSystemWrapper;
  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override {
    if (is_down) return fail(ErrorCode::network, "down");
    return inner_->read(ctx, path, offset, size);
  }
  bool is_down = true;
};

TEST(EncryptedStorage, IsRecognizedAfterAnOutageAtMountTime) {
  const Context ctx;
  for (const bool encrypted : {true, false}) {
    const std::shared_ptr<FileSystem> files = as_file_system(MemBackend::open({})).value();
    ASSERT_EQ(kind(with_encryption(files, files, encrypted ? keys_of('a') : nullptr, P("/m"))), "ok");
    const auto storage = std::make_shared<StorageWithOutage>(files);
    const auto mounted = with_encryption(storage, storage, nullptr, P("/m"));
    ASSERT_EQ(kind(mounted), "ok");
    EXPECT_EQ(kind((*mounted)->write(ctx, P("/f"), "text", 0, WriteFlag::create)), "network");
    storage->is_down = false;
    const std::string expected = encrypted ? "config" : "ok";
    EXPECT_EQ(kind((*mounted)->write(ctx, P("/f"), "text", 0, WriteFlag::create)), expected);
    EXPECT_EQ(kind((*mounted)->read(ctx, P("/f"), 0, 0)), expected);
    EXPECT_EQ(kind(files->stat(ctx, P("/f"))), encrypted ? "not_found" : "ok");
  }
}

TEST(EncryptedStorage, RejectsMixingWithPlaintextOrOtherKeys) {
  const Context ctx;
  const std::shared_ptr<FileSystem> sealed = as_file_system(MemBackend::open({})).value();
  ASSERT_EQ(kind(with_encryption(sealed, sealed, nullptr, P("/m"))), "ok");
  ASSERT_EQ(kind(EncryptedFileSystem::open(sealed, keys_of('a'), KeyRule::system_account)), "ok");
  EXPECT_EQ(kind(EncryptedFileSystem::open(sealed, keys_of('a'), KeyRule::by_account)), "ok");
  EXPECT_EQ(kind(EncryptedFileSystem::open(sealed, keys_of('b'), KeyRule::system_account)), "config");
  EXPECT_EQ(kind(with_encryption(sealed, sealed, nullptr, P("/m"))), "config");
  EXPECT_EQ(kind(with_encryption(sealed, sealed, keys_of('a'), P("/m"))), "ok");

  const std::shared_ptr<FileSystem> plain = as_file_system(MemBackend::open({})).value();
  ASSERT_EQ(kind(plain->write(ctx, P("/f"), "as it is", 0, WriteFlag::create)), "ok");
  const auto rejected = EncryptedFileSystem::open(plain, keys_of('a'), KeyRule::system_account);
  ASSERT_EQ(kind(rejected), "config");
  EXPECT_NE(rejected.error().message.find("/f"), std::string::npos);
  EXPECT_EQ(kind(plain->stat(ctx, P("/backend_meta.json"))), "not_found");
  ASSERT_EQ(kind(plain->write(ctx, P("/f"), "", 0, WriteFlag::create)), "ok");
  ASSERT_EQ(kind(plain->create(ctx, P("/backend_meta.json"))), "ok");
  EXPECT_EQ(kind(EncryptedFileSystem::open(plain, keys_of('a'), KeyRule::system_account)), "config")
      << "unencrypted guard file";
}

class StorageWithReadOnlyGuard final : public FileSystemWrapper {
 public:
  explicit StorageWithReadOnlyGuard(std::shared_ptr<FileSystem> inner) : FileSystemWrapper(std::move(inner)) {}
  FlaggedResult<bool> compare_and_write(const Context&, PathView path, std::string_view, std::string_view,
                                        const VersionCondition& /*condition*/ = {}) override {
    return fail(ErrorCode::permission_denied, std::string(path.text()));
  }
};

TEST(EncryptedStorage, NewRootKeyEncryptsNothingUntilItIsRecorded) {
  const Context ctx;
  const std::string old_key = std::string(64, '1') + "\n";
  const std::string new_key = std::string(64, '2') + "\n";
  const auto mount = [](std::shared_ptr<FileSystem> storage, const std::string& keys) {
    return EncryptedFileSystem::open(std::move(storage), KeyRing::parse(keys).value(), KeyRule::system_account);
  };
  const std::shared_ptr<FileSystem> files = as_file_system(MemBackend::open({})).value();
  ASSERT_EQ(kind(mount(files, old_key).value()->write(ctx, P("/f"), "old", 0, WriteFlag::create)), "ok");

  const auto restricted = mount(std::make_shared<StorageWithReadOnlyGuard>(files), new_key + old_key).value();
  const auto rejected = restricted->write(ctx, P("/f"), "new", 0, WriteFlag::create);
  ASSERT_EQ(kind(rejected), "permission_denied");
  EXPECT_EQ(rejected.error().message, "/f: cannot record the new root key: /backend_meta.json");
  EXPECT_EQ(restricted->read(ctx, P("/f"), 0, 0)->view(), "old");

  const auto rotated = mount(files, new_key + old_key).value();
  EXPECT_EQ(kind(mount(files, old_key)), "ok") << "mounting records nothing";
  ASSERT_EQ(kind(rotated->write(ctx, P("/f"), "new", 0, WriteFlag::create)), "ok");
  EXPECT_EQ(kind(mount(files, old_key)), "config");
}

}  // namespace
}  // namespace ragfs
