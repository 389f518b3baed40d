// Runs EncryptedFileSystem over every backend: files read back unchanged, and the backend stores no plaintext.
#include "tests/contract/backend_contract.h"

namespace ragfs::contract {
namespace {

class EncryptedBackends : public BackendContract {};

std::vector<BackendCase> plain_backends() {
  std::vector<BackendCase> chosen = all_backends();
  std::erase_if(chosen, [](const BackendCase& backend) { return backend.name == "encrypted"; });
  return chosen;
}
INSTANTIATE_TEST_SUITE_P(Backends, EncryptedBackends, ::testing::ValuesIn(plain_backends()), backend_name);

TEST_P(EncryptedBackends, FilesRoundTripAndAreStoredEncrypted) {
  const std::shared_ptr<FileSystem> storage = harness_.fs;
  auto keys = std::make_shared<const KeyRing>(SecretKey("0123456789abcdef0123456789abcdef"));
  harness_.fs = EncryptedFileSystem::open(storage, std::move(keys), KeyRule::system_account).value();
  const std::string secret = "the secret sentence";
  make_dir("/d");
  put("/d/f.md", secret);
  put("/d/empty.md", "");
  ASSERT_EQ(kind(fs().write(ctx, P("/d/f.md"), ", continued", 0, WriteFlag::append)), "ok");
  EXPECT_EQ(get("/d/f.md"), secret + ", continued");
  EXPECT_EQ(fs().read(ctx, P("/d/f.md"), 4, 6)->str(), "secret");
  EXPECT_EQ(fs().stat(ctx, P("/d/f.md"))->size, secret.size() + 11);
  ASSERT_EQ(kind(fs().truncate(ctx, P("/d/f.md"), secret.size())), "ok");
  EXPECT_EQ(get("/d/f.md"), secret);
  EXPECT_EQ(get("/d/empty.md"), "");
  EXPECT_FALSE(*fs().compare_and_write(ctx, P("/d/f.md"), "another", "lost"));
  EXPECT_TRUE(*fs().compare_and_write(ctx, P("/d/f.md"), secret, secret + "!"));
  ASSERT_EQ(kind(fs().copy(ctx, P("/d/f.md"), P("/d/copy.md"))), "ok");
  ASSERT_EQ(kind(fs().rename(ctx, P("/d"), P("/e"))), "ok");
  std::vector<std::string> matches;
  const auto searched = fs().grep(ctx, P("/"), {.pattern = "the secret", .recursive = true}, [&](GrepMatch&& match) {
    matches.push_back(match.file);
    return true;
  });
  EXPECT_EQ(kind(searched), "ok");
  EXPECT_EQ(matches, (std::vector<std::string>{"e/copy.md", "e/f.md"}));
  for (const char* path : {"/e/f.md", "/e/copy.md"}) {
    EXPECT_EQ(get(path), secret + "!");
    const std::string stored = storage->read(ctx, P(path), 0, 0)->str();
    EXPECT_EQ(stored.find("secret"), std::string::npos) << path;
    EXPECT_GT(stored.size(), secret.size());
  }
}

}  // namespace
}  // namespace ragfs::contract
