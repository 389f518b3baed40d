#include "ragfs/coordination/watch/directory_watcher.h"

#include <fmt/format.h>

#include <fstream>
#include <set>
#include <thread>

#include "ragfs/base/one_shot_event.h"
#include "ragfs/base/sync.h"
#include "tests/support/host_fixture.h"

namespace ragfs {
namespace {

// A watcher, and a record of what it has reported. A change reads like "file /a".
class RecordingWatcher {
 public:
  RecordingWatcher(const std::string& root, const WatchOptions& options, std::function<bool(PathView)> accept = {},
                   std::function<std::optional<Path>(PathView)> busy_directory = {})
      : accept_(std::move(accept)),
        watcher_(root,
                 {[this](PathView path, WatchHandlers::Change change) { return record(path, change); },
                  [this](std::string reason, StartupPhase) {
                    const MutexLock lock(mutex_);
                    states_.push_back(std::move(reason));
                    changed_.notify_all();
                  },
                  std::move(busy_directory)},
                 options) {}

  // Waits for `change`. Returns the changes since the last call, or "timeout".
  std::set<std::string> until(const std::string& change) {
    const Deadline deadline = Deadline::in_ms(60'000);
    const MutexLock lock(mutex_);
    while (!changes_.contains(change)) {
      if (!changed_.wait_until(mutex_, deadline)) return {"timeout"};
    }
    return std::exchange(changes_, {});
  }
  bool sees(const std::string& change) { return until(change).contains(change); }
  // Waits for the next state that contains `text`, or that is empty if `text` is.
  bool reaches(std::string_view text) {
    const Deadline deadline = Deadline::in_ms(60'000);
    const MutexLock lock(mutex_);
    do {
      while (next_state_ < states_.size()) {
        const std::string& state = states_[next_state_++];
        if (text.empty() ? state.empty() : state.contains(text)) return true;
      }
    } while (changed_.wait_until(mutex_, deadline));
    return false;
  }
  // Returns the changes since the last call, after DirectoryWatcher::catch_up().
  std::set<std::string> caught_up() {
    EXPECT_EQ(watcher_.catch_up(60'000), DirectoryWatcher::Progress::current);
    const MutexLock lock(mutex_);
    return std::exchange(changes_, {});
  }
  DirectoryWatcher& watcher() { return watcher_; }
  std::string first_state() {
    const MutexLock lock(mutex_);
    return states_.at(0);
  }

 private:
  bool record(PathView path, WatchHandlers::Change change) {
    if (change == WatchHandlers::Change::closed) return true;  // follows each write; see tests/safety/mmap_test.py
    if (accept_ && !accept_(path)) return false;
    constexpr std::array kNames = {"file", "renamed", "closed", "directory", "attributes"};
    const MutexLock lock(mutex_);
    changes_.insert(fmt::format("{} {}", kNames[static_cast<size_t>(change)], path.text()));
    changed_.notify_all();
    return true;
  }

  const std::function<bool(PathView)> accept_;
  Mutex mutex_;
  CondVar changed_;
  std::set<std::string> changes_ RAGFS_GUARDED_BY(mutex_);
  std::vector<std::string> states_ RAGFS_GUARDED_BY(mutex_);
  size_t next_state_ RAGFS_GUARDED_BY(mutex_) = 0;
  DirectoryWatcher watcher_;
};

class DirectoryWatcherTest : public HostFixture {
 protected:
  using Changes = std::set<std::string>;

  void SetUp() override {
    HostFixture::SetUp();
    root = base + "/root";
    make("");
    options = {.limits = {base, base}, .retry_ms = 10};
  }
  void make(const std::string& path) const { std::filesystem::create_directories(root + path); }
  void make_many(const std::string& parent, int count) const {
    for (int index = 0; index < count; ++index) make(fmt::format("{}/{}", parent, index));
  }
  void touch(const std::string& path) const { ::close(::creat((root + path).c_str(), 0600)); }
  void move(const std::string& from, const std::string& to) const { std::filesystem::rename(root + from, root + to); }

  std::string root;
  WatchOptions options;
};

TEST_F(DirectoryWatcherTest, ReportsChangesOfFilesButNotItsOwnHelperFiles) {
  make("/a");
  for (const char* name : {"/a/edited", "/a/removed", "/a/mode", "/a/old"}) touch(name);
  RecordingWatcher watcher(root, options);
  ASSERT_EQ(watcher.first_state(), "");
  const std::string temp = "/a/.path.ovlock.ragfs-tmp-0123abcd-00000001-0123456789abcdef";
  touch(temp);
  move(temp, "/a/written");
  touch("/a/.path.ovlock");
  touch("/a/.ragfs-tmp-mine");
  std::ofstream(root + "/a/edited", std::ios::app) << "x";
  std::filesystem::remove(root + "/a/removed");
  std::filesystem::permissions(root + "/a/mode", std::filesystem::perms::none);
  move("/a/old", "/new");
  std::filesystem::create_symlink("a", root + "/link");
  EXPECT_EQ(watcher.until("directory /link"),
            (Changes{"renamed /a/written", "file /a/.ragfs-tmp-mine", "file /a/edited", "file /a/removed",
                     "file /a/mode", "file /a/old", "renamed /new", "directory /link"}));
}

TEST_F(DirectoryWatcherTest, FollowsDirectoriesThatAppearMoveAndDisappear) {
  make("/../outside/b/c");
  make("/other/c");
  RecordingWatcher watcher(root, options);
  move("/../outside", "/a");
  ASSERT_TRUE(watcher.sees("directory /a"));
  touch("/a/b/c/1");
  EXPECT_EQ(watcher.until("file /a/b/c/1"), Changes{"file /a/b/c/1"});
  std::filesystem::permissions(root + "/other", std::filesystem::perms::owner_all);
  EXPECT_EQ(watcher.until("attributes /other"), Changes{"attributes /other"});

  move("/a/b", "/moved");
  ASSERT_TRUE(watcher.sees("directory /moved"));
  touch("/moved/c/2");
  EXPECT_FALSE(watcher.until("file /moved/c/2").contains("file /a/b/c/2"));

  ASSERT_EQ(::renameat2(AT_FDCWD, (root + "/moved").c_str(), AT_FDCWD, (root + "/other").c_str(), RENAME_EXCHANGE), 0);
  make("/exchanged");
  ASSERT_TRUE(watcher.sees("directory /exchanged"));
  touch("/moved/c/3");
  ASSERT_TRUE(watcher.sees("file /moved/c/3"));
  touch("/other/c/4");
  EXPECT_EQ(watcher.until("file /other/c/4"), Changes{"file /other/c/4"});

  move("/other", "/../outside");
  ASSERT_TRUE(watcher.sees("directory /other"));
  touch("/../outside/c/5");
  touch("/6");
  EXPECT_EQ(watcher.until("file /6"), Changes{"file /6"});
  std::filesystem::remove(root + "/a");
  EXPECT_TRUE(watcher.sees("directory /a"));
}

TEST_F(DirectoryWatcherTest, CatchingUpIncludesTheEventsOfAnOpenBatch) {
  RecordingWatcher watcher(root, options);
  for (int index = 0; index < 50; ++index) {
    touch(fmt::format("/{}", index));
    ASSERT_EQ(watcher.caught_up(), Changes{fmt::format("file /{}", index)});
  }
}

TEST_F(DirectoryWatcherTest, AWriterHandlesItsOwnEvents) {
  const std::thread::id writer = std::this_thread::get_id();
  std::atomic<int> handled_by_writer = 0;
  RecordingWatcher watcher(root, options, [&](PathView) {
    if (std::this_thread::get_id() == writer) ++handled_by_writer;
    return true;
  });
  for (int index = 0; handled_by_writer < 20; ++index) {  // the watcher's thread may be faster
    ASSERT_LT(index, 20'000);
    touch(fmt::format("/{}", index));
    watcher.watcher().handle_own_events();
    ASSERT_EQ(watcher.caught_up(), Changes{fmt::format("file /{}", index)});
  }
}

TEST_F(DirectoryWatcherTest, FindsAChangeAmongTheEventsOfLockFiles) {
  RecordingWatcher watcher(root, options);
  for (int index = 0; index < 100; ++index) {  // up to three times the events that a reader drops at once
    for (int lock = 0; lock < index; ++lock) touch(fmt::format("/.exact.ovlock.f.{}", lock));
    touch(fmt::format("/{}", index));
    touch("/.path.ovlock");
    ASSERT_EQ(watcher.caught_up(), Changes{fmt::format("file /{}", index)});
  }
}

TEST_F(DirectoryWatcherTest, RepeatsAChangeThatWasDeferredOnAWritersThread) {
  std::atomic<bool> intent_is_open = true;
  RecordingWatcher watcher(root, options, [&](PathView) { return !intent_is_open; });
  touch("/busy");
  watcher.watcher().handle_own_events();
  intent_is_open = false;
  EXPECT_TRUE(watcher.sees("file /busy"));
}

TEST_F(DirectoryWatcherTest, RepeatsADeferredChangeWithoutDelayingOthers) {
  std::atomic<bool> intent_is_open = true;
  RecordingWatcher watcher(root, options, [&](PathView path) { return path.text() != "/busy" || !intent_is_open; });
  touch("/busy");
  touch("/other");
  EXPECT_EQ(watcher.until("file /other"), Changes{"file /other"});
  intent_is_open = false;
  EXPECT_TRUE(watcher.sees("file /busy"));
}

TEST_F(DirectoryWatcherTest, MergesManyDeferredChangesBelowABusyDirectory) {
  make("/busy");
  const Path busy = Path::join(Path(), "busy").value();
  const auto is_below = [&](PathView path) { return path.text().starts_with("/busy/"); };
  std::atomic<bool> intent_is_open = true;
  RecordingWatcher watcher(
      root, options, [&](PathView path) { return !is_below(path) || !intent_is_open; },
      [&](PathView path) { return is_below(path) ? std::optional(busy) : std::nullopt; });
  for (int index = 0; index < 65; ++index) touch(fmt::format("/busy/{}", index));
  EXPECT_EQ(watcher.until("attributes /busy"), Changes{"attributes /busy"});
  intent_is_open = false;
  touch("/last");
  EXPECT_EQ(watcher.until("file /last"), Changes{"file /last"});
}

TEST_F(DirectoryWatcherTest, WaitsUntilTheRightRootCanBeOpened) {
  std::filesystem::remove(root);
  options.is_root = [](int fd) { return ::faccessat(fd, "right", F_OK, 0) == 0; };
  RecordingWatcher watcher(root, options);
  EXPECT_TRUE(watcher.first_state().contains("opening it"));
  make("");
  ASSERT_TRUE(watcher.reaches("moved, removed or replaced"));
  touch("/right");
  ASSERT_TRUE(watcher.reaches(""));
  touch("/f");
  EXPECT_TRUE(watcher.sees("file /f"));
}

TEST_F(DirectoryWatcherTest, ScansLargeTreesInTheBackground) {
  make_many("/large", 1'100);
  RecordingWatcher watcher(root, options);
  EXPECT_TRUE(watcher.first_state().contains("being scanned"));
  ASSERT_TRUE(watcher.reaches(""));
  move("/large", "/moved");
  ASSERT_TRUE(watcher.reaches("being scanned"));
  ASSERT_TRUE(watcher.reaches(""));
  touch("/moved/1099/f");
  EXPECT_TRUE(watcher.sees("file /moved/1099/f"));
}

TEST_F(DirectoryWatcherTest, ScansAgainAfterAQueueOverflow) {
  OneShotEvent blocked;
  OneShotEvent released;
  RecordingWatcher watcher(root, options, [&](PathView) {
    blocked.set();
    return released.wait_until(Deadline::in_ms(120'000));
  });
  std::ofstream files[] = {std::ofstream(root + "/0"), std::ofstream(root + "/1")};
  ASSERT_TRUE(blocked.wait_until(Deadline::in_ms(60'000)));
  int capacity = 0;
  std::ifstream("/proc/sys/fs/inotify/max_queued_events") >> capacity;
  for (int event = 0; event <= capacity; ++event) files[event % 2] << 'x' << std::flush;  // equal events would merge
  make("/unreported");
  released.set();
  ASSERT_TRUE(watcher.reaches("being scanned"));
  ASSERT_TRUE(watcher.reaches(""));
  touch("/unreported/f");
  EXPECT_TRUE(watcher.sees("file /unreported/f"));
}

TEST_F(DirectoryWatcherTest, AllWatchersTogetherTakeHalfOfTheLimits) {
  std::ofstream(base + "/max_user_watches") << 1'024;
  make_many("", 300);
  auto first = std::make_unique<RecordingWatcher>(root, options);
  EXPECT_EQ(first->first_state(), "");
  RecordingWatcher second(root, options);
  EXPECT_TRUE(second.first_state().contains("fs.inotify.max_user_watches"));
  first.reset();
  ASSERT_TRUE(second.reaches(""));

  std::ofstream(base + "/max_user_instances") << 2;
  EXPECT_TRUE(RecordingWatcher(root, options).first_state().contains("fs.inotify.max_user_instances"));
  make_many("/0", 300);
  EXPECT_TRUE(second.reaches("fs.inotify.max_user_watches"));
}

TEST_F(DirectoryWatcherTest, ReportsARootThatIsReplacedOrRemoved) {
  RecordingWatcher watcher(root, options);
  std::filesystem::rename(root, base + "/away");
  make("");
  ASSERT_TRUE(watcher.reaches("moved, removed or replaced"));
  std::filesystem::rename(base + "/away", root);
  ASSERT_TRUE(watcher.reaches(""));
  touch("/f");
  EXPECT_TRUE(watcher.sees("file /f"));
  std::filesystem::remove_all(root);
  EXPECT_TRUE(watcher.reaches("moved, removed or replaced"));
}

TEST_F(DirectoryWatcherTest, ReportsWhatItCannotWatch) {
  EXPECT_TRUE(RecordingWatcher("/proc/sys", options).first_state().contains("does not report changes"));
  EXPECT_TRUE(RecordingWatcher(base + "/missing", options).first_state().contains("cannot watch"));
  make("/private");
  const auto state_with_mode = [&](mode_t mode, bool watched) {
    ::chmod(base.c_str(), 0755);
    ::chmod(root.c_str(), 0755);
    ::chmod((root + "/private").c_str(), mode);
    return run_child([&] {
      std::ignore = ::seteuid(65534);  // root can read everything
      return RecordingWatcher(root, options).first_state().empty() == watched;
    });
  };
  EXPECT_EQ(state_with_mode(0111, false), 0);  // its files can be read, but it cannot be watched
  EXPECT_EQ(state_with_mode(0000, true), 0);
  ::chmod((root + "/private").c_str(), 0700);
}

}  // namespace
}  // namespace ragfs
