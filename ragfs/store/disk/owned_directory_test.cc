// Tests of a cache directory from which another program has deleted files, or which contains unrelated files.
#include "ragfs/store/disk/owned_directory.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <gtest/gtest.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <filesystem>
#include <fstream>
#include <map>
#include <random>
#include <set>

#include "tests/support/disk_tier_fixture.h"
#include "tests/support/eventually.h"
#include "tests/support/seed.h"

namespace ragfs {
namespace {

class CleanedDirectory : public DiskTierTest {
 protected:
  using Files = std::map<std::string, std::string>;  // name and content

  std::string path_of(const std::string& name) const { return directory_ + "/" + name; }
  Files snapshot() const {
    Files files;
    for (const auto& entry : std::filesystem::directory_iterator(directory_)) {
      std::ifstream in(entry.path(), std::ios::binary);
      files[entry.path().filename()] = entry.is_directory() ? "" : std::string(std::istreambuf_iterator<char>(in), {});
    }
    return files;
  }
  std::set<std::string> names() const {
    std::set<std::string> found;
    for (const auto& [name, content] : snapshot()) found.insert(name);
    return found;
  }
  // Stops the tier, and replaces the directory's content with `files`.
  void restore(const Files& files) {
    tier_.reset();
    std::filesystem::remove_all(directory_);
    std::filesystem::create_directory(directory_);
    for (const auto& [name, content] : files) std::ofstream(path_of(name), std::ios::binary) << content;
  }
  // Returns the files that kill -9 would leave, with one of each kind except DRAIN. The tier keeps running.
  Files fill() {
    start();
    EXPECT_TRUE(write({record("kept", "1"), record("erased", "2")}));
    EXPECT_TRUE(write({record("other", "3")}));
    EXPECT_TRUE(erase("erased"));
    for (const char* name :
         {"0000000a.tmp", "0000000b.data.bad", "0000000b.meta.bad", "OWNER.tmp", "TOMBSTONES.tmp", "PROBE"}) {
      std::ofstream(path_of(name)) << "left over";
    }
    return snapshot();
  }
  static std::string id_in(const Files& files) { return files.at("OWNER").substr(8, 16); }
  bool second_finds_it_in_use(bool attach = false) {
    DiskTierConfig options = config();
    options.attach = attach;
    const auto second = DiskTier::open(options, {});
    return !second && second.error().code == ErrorCode::already_exists;
  }
  // Locks only the file LOCK, like another host on NFS. The result is empty if another process has that lock.
  OwnedFd lock_as_other_host() const {
    PosixFiles& files = PosixFiles::system();
    OwnedFd fd(files, files.openat(AT_FDCWD, path_of("LOCK").c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600));
    struct flock lock = {};
    lock.l_type = F_WRLCK;
    return files.try_lock(fd.get(), &lock) == 0 ? std::move(fd) : OwnedFd();
  }

  const std::set<std::string> empty_cache_ = {"LOCK", "OWNER", "TOMBSTONES"};
};

TEST_F(CleanedDirectory, StartsAfterAnySubsetOfItsFilesWasDeleted_SEEDED) {
  const Files all = fill();
  std::mt19937_64 random(seed_of_run());
  for (int round = 0; round < 40; ++round) {
    const bool keeps_owner = round % 4 == 3;
    Files left = all;
    std::erase_if(left, [&](const auto& file) { return file.first == "OWNER" ? !keeps_owner : random() % 3 == 0; });
    restore(left);
    SCOPED_TRACE(fmt::format("{}", names()));
    ASSERT_TRUE(start(config()));
    EXPECT_EQ(id_in(snapshot()) == id_in(all), keeps_owner);
    EXPECT_EQ(read("erased"), std::nullopt);
    if (keeps_owner) {
      const bool is_intact =
          left.contains("TOMBSTONES") && left.contains("00000000.data") && left.contains("00000000.meta");
      EXPECT_EQ(read("kept").has_value(), is_intact);
    } else {
      EXPECT_EQ(tier_->objects(), 0U);
      EXPECT_EQ(tier_->used_bytes(), 0U);
      EXPECT_EQ(names(), empty_cache_);
    }
    ASSERT_TRUE(write({record("new", "4")}));
    restart();
    EXPECT_EQ(read("new"), "4");
  }
  EXPECT_TRUE(logged("action=disk_owner_missing"));
}

TEST_F(CleanedDirectory, RunningProcessKeepsItWhateverIsDeleted_SEEDED) {
  std::mt19937_64 random(seed_of_run());
  for (int round = 0; round < 5; ++round) {
    restore({});
    fill();
    const std::set<std::string> all = names();
    std::vector<std::string> order(all.begin(), all.end());
    std::ranges::shuffle(order, random);
    SCOPED_TRACE(fmt::format("{}", order));
    for (const std::string& name : order) {
      std::filesystem::remove(path_of(name));
      const Files before = snapshot();
      EXPECT_TRUE(second_finds_it_in_use()) << name;
      EXPECT_TRUE(second_finds_it_in_use(/*attach=*/true)) << name;
      EXPECT_EQ(snapshot(), before) << name;
    }
    ASSERT_TRUE(write({record("new", "4")}));
    EXPECT_EQ(read("new"), "4");
  }
}

// Each generated name differs from one of ours in one character.
TEST_F(CleanedDirectory, OneForeignNameKeepsItUnchanged_SEEDED) {
  Files ours = fill();
  ours.erase("OWNER");
  ours.erase("LOCK");
  std::vector<std::string> foreign = {"notes.tmp",        "notes.bad",     ".tmp",     "0000000A.data",
                                      "0000000a.tmp.bad", "0000000a.bad",  "0000000a", "OWNER.bad",
                                      "LOCK.tmp",         "-000000a.data", "drain",    "00000000.data.bad.bad"};
  std::mt19937_64 random(seed_of_run());
  for (const auto& [name, content] : ours) {
    const size_t at = random() % name.size();
    const char letter = "Agx. \n"[random() % 6];
    foreign.push_back(std::string(name).erase(at, 1));
    foreign.push_back(std::string(name).insert(at, 1, letter));
    foreign.push_back(std::string(name).replace(at, 1, 1, letter));
    foreign.push_back(name + letter);
  }
  restore(ours);
  for (const std::string& name : foreign) {
    if (ours.contains(name)) continue;
    std::ofstream(path_of(name)) << "not ours";
    const Files before = snapshot();
    for (const bool attach : {false, true}) {
      DiskTierConfig options = config();
      options.attach = attach;
      const auto started = start(options);
      ASSERT_FALSE(started) << name;
      EXPECT_TRUE(started.error().message.contains(fmt::format("do not belong to RAGFS, such as {:?}", name)));
      EXPECT_EQ(snapshot(), before) << name;
    }
    std::filesystem::remove(path_of(name));
  }
  EXPECT_TRUE(start(config()));
}

TEST_F(CleanedDirectory, ForeignNamesAreAllowedBesideAnOwnerRecord) {
  Files files = fill();
  files["notes.txt"] = "not ours";
  restore(files);
  start();
  EXPECT_EQ(read("kept"), "1");
  EXPECT_EQ(snapshot().at("notes.txt"), "not ours");
}

TEST_F(CleanedDirectory, OwnerRecordMayBeDeletedDuringTheStart) {
  Files files = fill();
  const auto start_while_it_is_deleted = [&] {
    restore(files);
    files_.add(FaultyFiles::Fault("openat").on("LOCK").run([&] { std::filesystem::remove(path_of("OWNER")); }));
    return start(config());
  };
  ASSERT_TRUE(start_while_it_is_deleted());
  EXPECT_EQ(names(), empty_cache_);
  files["notes.bad"] = "not ours";
  EXPECT_FALSE(start_while_it_is_deleted());
  EXPECT_TRUE(names().contains("notes.bad"));
}

TEST_F(CleanedDirectory, IsEmptiedEvenIfItIsClosedAtOnce) {
  Files files;
  for (int id = 0; id < 100; ++id) {
    for (const char* suffix : {"data", "meta"}) files[fmt::format("{:08x}.{}", id, suffix)] = "old";
  }
  restore(files);
  ASSERT_TRUE(DiskTier::open(config(), {}));
  EXPECT_EQ(names(), empty_cache_);
}

TEST_F(CleanedDirectory, DiskMustPassAProbe) {
  Files files = fill();
  files.erase("OWNER");
  for (const Files& left : {files, Files()}) {
    restore(left);
    files_.add(FaultyFiles::Fault("pwrite").on("PROBE").drop());
    const auto started = start(config());
    ASSERT_FALSE(started);
    EXPECT_TRUE(started.error().message.contains("failed a write and read-back test"));
    start();
    EXPECT_EQ(tier_->objects(), 0U);
  }
}

TEST_F(CleanedDirectory, DrainFileAndLostAndFoundAreHonoured) {
  Files files = fill();
  files.erase("OWNER");
  files["DRAIN"] = "";
  restore(files);
  std::filesystem::create_directory(path_of("lost+found"));
  std::ofstream(path_of("lost+found/00000000.data")) << "found by fsck";
  const Files before = snapshot();
  const auto drained = start(config());
  ASSERT_FALSE(drained);
  EXPECT_EQ(drained.error().code, ErrorCode::unavailable);
  EXPECT_EQ(snapshot(), before);

  DiskTierConfig options = config();
  options.attach = true;
  ASSERT_TRUE(start(options));
  EXPECT_EQ(names(), (std::set<std::string>{"LOCK", "OWNER", "TOMBSTONES", "lost+found"}));
  EXPECT_TRUE(std::filesystem::exists(path_of("lost+found/00000000.data")));
}

TEST_F(CleanedDirectory, LockFileExcludesAnotherHostInBothDirections) {
  Files files = fill();
  EXPECT_FALSE(lock_as_other_host());
  files.erase("OWNER");
  restore(files);
  const OwnedFd other_host = lock_as_other_host();
  ASSERT_TRUE(other_host);
  EXPECT_TRUE(second_finds_it_in_use());
  EXPECT_EQ(snapshot(), files);
}

TEST_F(CleanedDirectory, FenceReleasesBothLocksAlthoughAChildRemains) {
  fill();
  const pid_t child = ::fork();
  ASSERT_GE(child, 0);
  while (child == 0) ::pause();
  tier_->fence().fence("test", DiskOp::write, EIO);
  tier_->close(Deadline::in_ms(0));
  EXPECT_TRUE(eventually([&] { return tier_->release(); }));
  EXPECT_EQ(files_.open_fds(), 0U);
  EXPECT_TRUE(eventually([&] { return !second_finds_it_in_use(); }));
  ::kill(child, SIGKILL);
  ::waitpid(child, nullptr, 0);
}

// The first process still has the removed directory open, and must not write to the one that replaces it.
TEST_F(CleanedDirectory, RecreatedDirectoryBelongsToTheNextProcess) {
  fill();
  std::filesystem::remove_all(directory_);
  std::filesystem::create_directory(directory_);
  const auto second = DiskTier::open(config(), {});
  ASSERT_TRUE(second);
  const Files before = snapshot();
  EXPECT_FALSE(write({record("new", "4")}));
  EXPECT_TRUE(tier_->fence().fenced());
  tier_.reset();
  EXPECT_EQ(snapshot(), before);
  EXPECT_TRUE(second_finds_it_in_use());
}

}  // namespace
}  // namespace ragfs
