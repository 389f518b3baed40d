// Compares resolve_without_openat2() with the kernel's openat2, and attacks it with concurrent renames.
#include "ragfs/backends/local/path_resolver.h"

#include <linux/openat2.h>

#include <atomic>
#include <random>
#include <thread>

#include "tests/support/local_tree.h"
#include "tests/support/seed.h"

namespace ragfs {
namespace {

class PathResolver : public LocalTestTree {
 protected:
  // Returns the inode of a descriptor, which it closes, or the negated errno.
  int64_t inode_or_error(int result) {
    const OwnedFd fd(real, result);
    struct stat status = {};
    return fd && real.fstat(fd.get(), &status) == 0 ? static_cast<int64_t>(status.st_ino) : result;
  }
  OwnedFd open_root() { return {real, real.openat(AT_FDCWD, root.c_str(), O_PATH | O_CLOEXEC, 0)}; }

  PosixFiles& real = PosixFiles::system();
};

TEST_F(PathResolver, AgreesWithTheKernel_SEEDED) {
  std::mt19937 random(seed_of_run());
  const auto random_path = [&](size_t choices) {
    constexpr const char* kNames[] = {"d", "d", "f", "x", "y", "z", "missing", "..", "..", "."};
    std::string path = kNames[random() % choices];
    while (random() % 2 == 0) path += std::string("/") + kNames[random() % choices];
    return path;
  };
  std::filesystem::create_directories(root / "d/d");
  const OwnedFd top = open_root();
  std::set<int64_t> outcomes;
  for (int round = 0; round < 100; ++round) {
    for (const char* dir : {".", "d", "d/d"}) {
      host_write(root / dir / "f", "");
      for (const char* name : {"x", "y", "z"}) {
        const std::string target = (random() % 16 == 0 ? "/" : "") + random_path(10) + (random() % 8 == 0 ? "/" : "");
        std::filesystem::remove(root / dir / name);
        std::filesystem::create_symlink(target, root / dir / name);
      }
    }
    for (int i = 0; i < 30; ++i) {
      const std::string path = random_path(7);
      for (const int flags : {O_RDONLY, O_WRONLY, O_PATH, O_PATH | O_DIRECTORY, O_RDONLY | O_DIRECTORY}) {
        for (const Symlinks symlinks : {Symlinks::reject, Symlinks::beneath}) {
          const uint64_t how = symlinks == Symlinks::reject ? RESOLVE_NO_SYMLINKS : RESOLVE_BENEATH;
          const int64_t expected = inode_or_error(real.openat2(top.get(), path.c_str(), flags, 0, how));
          if (expected == -EAGAIN) continue;  // a rename anywhere on this machine
          ASSERT_EQ(inode_or_error(resolve_without_openat2(real, top.get(), path, flags, symlinks)), expected)
              << path << " in round " << round << " with flags " << flags;
          outcomes.insert(std::min<int64_t>(expected, 0));
        }
      }
    }
  }
  EXPECT_EQ(outcomes, (std::set<int64_t>{0, -ENOENT, -ENOTDIR, -EISDIR, -ELOOP, -EXDEV}));
}

// One thread swaps a directory with a link that leaves the root, and moves a directory whose link goes up two levels.
TEST_F(PathResolver, ConcurrentRenamesDoNotLeadOutside) {
  std::filesystem::create_directories(root / "a/b");
  std::filesystem::create_directories(root / "dir");
  std::filesystem::create_symlink("../../f", root / "a/b/up");
  std::filesystem::create_symlink("..", root / "link");
  for (const auto& dir : {base, root, root / "dir"}) host_write(dir / "f", "");
  const auto outside = static_cast<int64_t>(host_stat(base / "f").st_ino);
  const OwnedFd top = open_root();
  std::atomic<bool> done{false};
  std::atomic<int> attacks{0};
  std::thread attacker([&] {
    while (!done) {
      EXPECT_EQ(real.renameat2(top.get(), "dir", top.get(), "link", RENAME_EXCHANGE), 0);
      EXPECT_EQ(real.renameat2(top.get(), "a/b", top.get(), "b", 0), 0);
      EXPECT_EQ(real.renameat2(top.get(), "b", top.get(), "a/b", 0), 0);
      ++attacks;
    }
  });
  int escapes = 0;
  int resolved = 0;
  const Deadline deadline = Deadline::in_ms(60'000);
  for (int i = 0; (i < 10'000 || attacks < 100 || resolved < 100) && !deadline.expired(); ++i) {
    for (const char* path : {"dir/f", "a/b/up"}) {
      const int64_t inode = inode_or_error(resolve_without_openat2(real, top.get(), path, O_RDONLY, Symlinks::beneath));
      resolved += inode > 0;
      escapes += inode == outside;
    }
  }
  done = true;
  attacker.join();
  EXPECT_EQ(escapes, 0);
  EXPECT_GE(attacks, 100);
  EXPECT_GE(resolved, 100);
}

TEST_F(PathResolver, IsUsedWhenTheProbeOfOpenat2Fails) {
  files.add(Fault("openat2", ENOSYS).times(-1));
  open();
  std::filesystem::create_directory(root / "d");
  EXPECT_EQ(put("/d/f", "content"), "ok");
  EXPECT_EQ(get("/d/f"), "content");
  EXPECT_GT(files.fired(), 0);
}

}  // namespace
}  // namespace ragfs
