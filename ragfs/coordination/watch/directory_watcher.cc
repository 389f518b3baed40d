#include "ragfs/coordination/watch/directory_watcher.h"

#include <fmt/format.h>
#include <poll.h>
#include <sys/eventfd.h>

#include <array>
#include <atomic>
#include <optional>
#include <system_error>
#include <thread>
#include <tuple>

#include "ragfs/coordination/watch/watched_tree.h"

namespace ragfs {

class DirectoryWatcher::Impl {
 public:
  Impl(std::string root, WatchHandlers handlers, WatchOptions options)
      : root_(std::move(root)), handlers_(std::move(handlers)), options_(std::move(options)) {
    wakeup_ = OwnedFd(PosixFiles::system(), ::eventfd(0, EFD_CLOEXEC));
    if (wakeup_) root_fd_ = OwnedFd(PosixFiles::system(), ::open(root_.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
    if (!root_fd_) {
      give_up(error_from_errno(errno, "opening it").message);
      return;
    }
    start();
    try {
      thread_ = std::jthread([this] { run(); });
    } catch (const std::system_error& error) {
      give_up(fmt::format("cannot start a thread: {}", error.what()));
    }
  }

  ~Impl() {
    stopping_ = true;
    if (wakeup_) ::eventfd_write(wakeup_.get(), 1);
  }

 private:
  static constexpr size_t kFirstScanDirectories = 1'000;
  static constexpr size_t kScanStepDirectories = 250;  // events wait meanwhile
  static constexpr size_t kMaxDeferredChanges = 16'384;
  // No event reports that an ancestor has moved, or that a directory that is still open has been removed.
  static constexpr int kRootCheckMs = 500;

  void set_state(std::string reason) {
    if (state_ == reason) return;
    state_ = reason;
    handlers_.on_state(std::move(reason));
  }

  // A retry keeps the reason of the failure until it has succeeded.
  void report_incomplete() {
    if (state_.value_or("").empty())
      set_state(fmt::format("the directories of {} are being scanned for watching", root_));
  }

  void give_up(std::string_view cause) {
    set_state(fmt::format("cannot watch {} for changes: {}", root_, cause));
    tree_.reset();
    changes_.clear();
    retry_at_ = Deadline::in_ms(options_.retry_ms);
  }

  bool check_root() {
    struct stat opened = {};
    struct stat named = {};
    if (::fstat(root_fd_.get(), &opened) == 0 && ::stat(root_.c_str(), &named) == 0 && named.st_dev == opened.st_dev &&
        named.st_ino == opened.st_ino) {
      return true;
    }
    give_up("it was moved, removed or replaced. Move it back, or mount it again.");
    return false;
  }

  void start() {
    tree_.reset();
    changes_.clear();
    if (!check_root()) return;
    Result<std::unique_ptr<WatchedTree>> tree = WatchedTree::open(root_fd_.get(), options_.limits);
    if (!tree) return give_up(tree.error().message);
    tree_ = std::move(*tree);
    scan(kFirstScanDirectories);
  }

  void scan(size_t max_directories) {
    if (const Result<void> scanned = tree_->scan(max_directories); !scanned) return give_up(scanned.error().message);
    if (!tree_->is_complete()) return report_incomplete();
    set_state("");
  }

  // Passes either the changes of directories or those of files to on_change. Keeps those that the handler defers.
  void deliver(bool directories) {
    std::erase_if(changes_, [&](const auto& change) {
      return (change.second >= WatchHandlers::Change::directory) == directories &&
             (stopping_ || handlers_.on_change(change.first, change.second));
    });
  }

  void step() {
    if (!check_root()) return;
    if (!tree_->read_events(changes_) || changes_.size() > kMaxDeferredChanges) {
      report_incomplete();
      return start();
    }
    // A directory is reported after it is watched, or else a change between the report and the watch would be missed.
    deliver(false);
    scan(kScanStepDirectories);
    deliver(true);
  }

  int wait_ms() const {
    if (tree_ == nullptr) return static_cast<int>(retry_at_.remaining_ns() / kNsPerMs) + 1;
    if (!tree_->is_complete()) return 0;
    return changes_.empty() ? kRootCheckMs : 1;
  }

  void run() {
    while (true) {
      std::array<pollfd, 2> fds = {{{wakeup_.get(), POLLIN, 0}, {tree_ ? tree_->fd() : -1, POLLIN, 0}}};
      ::poll(fds.data(), fds.size(), wait_ms());
      if (stopping_) return;
      if (tree_ != nullptr) {
        step();
      } else if (retry_at_.expired()) {
        start();
      }
    }
  }

  const std::string root_;
  const WatchHandlers handlers_;
  const WatchOptions options_;
  OwnedFd wakeup_;
  OwnedFd root_fd_;
  std::atomic<bool> stopping_{false};
  // Only the thread uses these, once it has started.
  std::unique_ptr<WatchedTree> tree_;  // nullptr after a failure
  ChangeSet changes_;                  // not yet accepted by the handler
  std::optional<std::string> state_;
  Deadline retry_at_;
  std::jthread thread_;  // not a Thread, because a simulation cannot schedule poll()
};

DirectoryWatcher::DirectoryWatcher(std::string root, WatchHandlers handlers, WatchOptions options)
    : impl_(std::make_unique<Impl>(std::move(root), std::move(handlers), std::move(options))) {}

DirectoryWatcher::~DirectoryWatcher() = default;

void DirectoryWatcher::abandon_in_child() noexcept { std::ignore = impl_.release(); }

}  // namespace ragfs
