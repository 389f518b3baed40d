#include "ragfs/coordination/watch/directory_watcher.h"

#include <fmt/format.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <optional>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/sync.h"
#include "ragfs/base/thread.h"
#include "ragfs/coordination/watch/watched_tree.h"

namespace ragfs {

// The watcher's thread works in "rounds". Each round is one iteration of run(), which reads the queued events and
// passes the changes to on_change.
//
// An event passes through three states: it is in the kernel's queue, then the thread is handling it (`is_handling_` is
// set), and then on_change has seen it. is_idle() tests the states in the same order, so it cannot miss an event. If
// catch_up() finds an unfinished event, it waits for a round that began after its call.
//
// One write causes about ten events, mostly for its lock file and its temporary file. To handle them together, new
// events do not wake the thread for kBatchMs after a round that had events. This delays no reader, because catch_up()
// starts a round at once.
//
// Waking the thread takes longer than a whole read of the disk, so other threads do some of its work. A writer runs a
// round for its own events (handle_own_events()). A reader drops the events of lock files, which follow the write, and
// needs no disk access for that. Only the thread that holds a Turn may use the tree.
class DirectoryWatcher::Impl {
 public:
  Impl(std::string root, WatchHandlers handlers, WatchOptions options)
      : root_(std::move(root)), handlers_(std::move(handlers)), options_(std::move(options)) {
    wakeup_ = OwnedFd(PosixFiles::system(), ::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
    events_ = OwnedFd(PosixFiles::system(), ::fcntl(wakeup_.get(), F_DUPFD_CLOEXEC, 0));
    start();
    if (auto started = thread_.start("ragfs-watch", [this, pause = next_pause()] { run(pause); }); !started) {
      give_up(started.error().message + ", and mount it again.");
    }
  }

  ~Impl() {
    stopping_ = true;
    if (wakeup_) ::eventfd_write(wakeup_.get(), 1);
  }

  Progress catch_up(int64_t timeout_ms) {
    if (is_watching_ && !is_idle() && !try_skip_helper_events()) {
      const Deadline deadline = Deadline::in_ms(timeout_ms);
      const uint64_t request = ++requests_;
      ::eventfd_write(wakeup_.get(), 1);
      const MutexLock lock(mutex_);
      while (answered_ < request && round_ended_.wait_until(mutex_, deadline)) {
      }
      if (answered_ < request) {
        is_overdue_ = true;
        return Progress::behind;
      }
    }
    return is_watching_ ? Progress::current : Progress::unwatched;
  }

  Progress try_catch_up() {
    if (!is_overdue_) return catch_up(kTryCatchUpMs);
    if (is_watching_ && !is_idle() && !try_skip_helper_events()) return Progress::behind;
    return is_watching_ ? Progress::current : Progress::unwatched;
  }

  void handle_own_events() {
    const Turn turn = try_take_turn();
    if (turn == nullptr || !has_complete_tree() || changes_.size() > kMaxUnmergedChanges) return;
    const int queued_bytes = queued_event_bytes(tree_->fd());
    if (queued_bytes == 0 || queued_bytes > kMaxOwnEventBytes) return;
    const UninterruptibleScope uninterruptible;  // an event must be handled completely once it has been read
    try {
      step(queued_bytes, /*is_requested=*/false);
      is_handling_ = false;
    } catch (const std::bad_alloc&) {
      has_lost_events_ = true;  // the caller's mutation has succeeded, so it must not fail
    }
  }

  bool is_watching() const { return is_watching_; }

  void close_in_child() { events_.close(); }

 private:
  static constexpr uint64_t kNothingDeferred = UINT64_MAX;
  static constexpr size_t kFirstScanDirectories = 1'000;
  // The most directories that one iteration of the watcher's loop lists and starts to watch. The limit is small,
  // because no events are handled meanwhile.
  static constexpr size_t kScanStepDirectories = 250;
  static constexpr size_t kMaxDeferredChanges = 16'384;
  static constexpr size_t kMaxUnmergedChanges = 64;
  static constexpr std::string_view kRootIsGone = "it was moved, removed or replaced.";
  // The thread checks at this interval that the root is still at its path, because inotify does not report a new mount,
  // the move of an unreadable ancestor, or the removal of a directory that is still open.
  static constexpr int kRootCheckMs = 500;
  // How long the thread lets events accumulate. A program cannot fill the kernel's queue, which holds 16,384 events by
  // default, in this time.
  static constexpr int kBatchMs = 30;
  // How long try_catch_up() waits for the watcher's thread to handle the queued events. That normally takes
  // microseconds, so waiting is faster than handing the non-blocking call to another thread.
  static constexpr int64_t kTryCatchUpMs = 1;

  static constexpr int kMaxOwnEventBytes = 8 * 1024;  // the events of about six writes

  struct EndTurn {
    void operator()(Impl* watcher) const { watcher->end_turn(); }
  };
  using Turn = std::unique_ptr<Impl, EndTurn>;

  Turn try_take_turn() {
    const MutexLock lock(mutex_);
    return Turn(std::exchange(is_turn_taken_, true) ? nullptr : this);
  }

  Turn wait_for_turn() {
    const MutexLock lock(mutex_);
    while (std::exchange(is_turn_taken_, true)) turn_ended_.wait_until(mutex_, Deadline::never());
    return Turn(this);
  }

  void end_turn() {
    // The watcher's thread may be waiting for events that this turn has taken. Wake it, so that it retries the deferred
    // changes, continues a scan, and lets the next events accumulate.
    const bool wakes_thread = has_had_events_ && (!is_batching_ || !has_complete_tree());
    {
      const MutexLock lock(mutex_);
      is_turn_taken_ = false;
    }
    turn_ended_.notify_one();
    if (wakes_thread) ::eventfd_write(wakeup_.get(), 1);
  }

  bool has_complete_tree() const { return tree_ != nullptr && tree_->is_complete() && !has_lost_events_; }

  // Needs a Turn. Returns true if no event is left to read.
  bool skip_helper_events() {
    if (!has_complete_tree()) return false;
    has_had_events_ = true;
    is_handling_ = true;
    const bool is_done = tree_->skip_helper_events();
    is_handling_ = tree_->has_kept_events();
    return is_done;
  }

  // Returns true if that has finished all events.
  bool try_skip_helper_events() {
    const Turn turn = try_take_turn();
    return turn != nullptr && skip_helper_events() && !has_due_changes();
  }

  uint64_t log_position() const { return handlers_.log_position ? handlers_.log_position() : 0; }

  // Whether on_change may now accept a change that it has deferred.
  bool has_due_changes() const {
    const uint64_t deferred_at = deferred_at_;
    return deferred_at != kNothingDeferred && (deferred_at == 0 || deferred_at != log_position());
  }

  bool is_idle() const { return queued_event_bytes(events_.get()) == 0 && !is_handling_ && !has_due_changes(); }

  void drop_tree() {
    ::dup3(wakeup_.get(), events_.get(), O_CLOEXEC);
    tree_.reset();
    changes_.clear();
  }

  void set_state(std::string reason, StartupPhase startup = StartupPhase::none) {
    if (state_ == reason) return;
    state_ = reason;
    // Set is_watching_ before on_state reports that everything is watched, and clear it only after on_state has
    // received a failure. catch_up() waits only while the flag is set, and it must wait whenever the cache may be
    // relying on events.
    if (state_->empty()) is_watching_ = true;
    handlers_.on_state(std::move(reason), startup);
    is_watching_ = state_->empty();
  }

  // Reports that not all directories are watched yet. During a retry after a failure, reports nothing, so that the
  // failure's message stays until all directories are watched.
  void report_incomplete() {
    if (state_.value_or("").empty()) {
      set_state(fmt::format("the directories of {} are being scanned for watching", root_),
                StartupPhase::adding_watches);
    }
  }

  void give_up(std::string_view cause) {
    set_state(fmt::format("cannot watch {} for changes: {}", root_, cause));
    drop_tree();
    retry_at_ = Deadline::in_ms(options_.retry_ms);
  }

  bool open_root() {
    if (root_fd_) return true;
    OwnedFd opened(PosixFiles::system(), ::open(root_.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
    if (!opened || ::fstat(opened.get(), &root_status_) != 0) {
      give_up(error_from_errno(errno, "opening it").message);
    } else if (options_.is_root && !options_.is_root(opened.get())) {
      give_up(kRootIsGone);
    } else {
      root_fd_ = std::move(opened);
    }
    return static_cast<bool>(root_fd_);
  }

  bool check_root() {
    root_check_at_ = Deadline::in_ms(kRootCheckMs);
    struct stat named = {};
    if (::stat(root_.c_str(), &named) == 0 && named.st_dev == root_status_.st_dev &&
        named.st_ino == root_status_.st_ino) {
      return true;
    }
    give_up(kRootIsGone);
    return false;
  }

  void start() {
    drop_tree();
    if (!open_root()) return;
    Result<std::unique_ptr<WatchedTree>> tree = WatchedTree::open(root_fd_.get(), options_.limits);
    if (!tree) return give_up(tree.error().message);
    tree_ = std::move(*tree);
    if (::dup3(tree_->fd(), events_.get(), O_CLOEXEC) < 0) {
      return give_up("no descriptor was left. Raise ulimit -n, and mount it again.");
    }
    tree_->watch_ancestors(root_);
    if (check_root()) scan(kFirstScanDirectories);
  }

  void scan(size_t max_directories) {
    if (const Result<void> scanned = tree_->scan(max_directories); !scanned) return give_up(scanned.error().message);
    if (!tree_->is_complete()) return report_incomplete();
    set_state("");
  }

  // Passes the changes of directories to on_change if `directories` is true, and otherwise the changes of files. The
  // changes that on_change defers, by returning false, stay in changes_.
  void deliver(bool directories) {
    std::erase_if(changes_, [&](const auto& change) {
      return (change.second >= WatchHandlers::Change::directory) == directories &&
             (stopping_ || handlers_.on_change(change.first, change.second));
    });
  }

  // Limits the number of changes that on_change has deferred. If there are many, all those below a directory that a
  // mutation is changing (busy_directory) are replaced by one change of that directory. Its kind is
  // `directory_attributes`, which does not report a move. That suffices, because on_change has already seen each
  // original change once, including any move.
  void merge_deferred() {
    if (changes_.size() <= kMaxUnmergedChanges || !handlers_.busy_directory) return;
    ChangeSet merged;
    std::erase_if(changes_, [&](const auto& change) {
      std::optional<Path> directory = handlers_.busy_directory(change.first);
      if (directory) merged.emplace(*directory, WatchHandlers::Change::directory_attributes);
      return directory.has_value();
    });
    changes_.merge(merged);
  }

  void restart() {
    report_incomplete();
    start();
  }

  void step(int queued_bytes, bool is_requested) {
    is_handling_ = queued_bytes > 0 || tree_->has_kept_events();
    if (is_handling_) has_had_events_ = true;
    if ((is_handling_ && !tree_->read_events(queued_bytes, changes_)) || changes_.size() > kMaxDeferredChanges) {
      return restart();
    }
    const bool may_have_moved = tree_->take_ancestor_event();
    // Watch the ancestors again, because a symlink on the root's path may have been replaced by a new symlink.
    if (may_have_moved) tree_->watch_ancestors(root_);
    // Skip the check that the root is still at its path in most iterations that have no change to report. Such
    // iterations are frequent: they find no events, or only those of lock files and temporary files.
    const bool needs_root = is_requested || may_have_moved || !changes_.empty() || root_check_at_.expired();
    if (needs_root && !check_root()) return;
    const uint64_t position = changes_.empty() ? 0 : log_position();
    // Report a changed directory only after scan() has added its watch. Otherwise, a change inside it between the
    // report and the watch would be missed.
    deliver(false);
    scan(kScanStepDirectories);
    deliver(true);
    merge_deferred();
    deferred_at_ = changes_.empty() ? kNothingDeferred : position;
  }

  int wait_ms() const {
    // Without the eventfd, the destructor cannot wake the thread, so the thread must wake regularly to check stopping_.
    if (tree_ == nullptr && !wakeup_) return kRootCheckMs;
    if (tree_ == nullptr) return static_cast<int>(retry_at_.remaining_ns() / kNsPerMs) + 1;
    if (!tree_->is_complete()) return 0;
    return is_batching_ ? kBatchMs : static_cast<int>(root_check_at_.remaining_ns() / kNsPerMs) + 1;
  }

  // What the thread waits for between two rounds.
  struct Pause {
    int events_fd = -1;
    int timeout_ms = 0;
  };

  Pause next_pause() const { return {tree_ != nullptr && !is_batching_ ? events_.get() : -1, wait_ms()}; }

  Pause run_round(bool is_requested) {
    const Turn turn = wait_for_turn();
    if (std::exchange(has_lost_events_, false)) {
      restart();
    } else if (tree_ != nullptr) {
      step(queued_event_bytes(tree_->fd()), is_requested);
    } else if (retry_at_.expired()) {
      start();
    }
    is_batching_ = std::exchange(has_had_events_, false) || !changes_.empty();
    is_handling_ = false;
    return next_pause();
  }

  void run(Pause pause) {
    uint64_t earlier_requests = 0;
    while (true) {
      std::array<pollfd, 2> fds = {{{wakeup_.get(), POLLIN, 0}, {pause.events_fd, POLLIN, 0}}};
      ::poll(fds.data(), fds.size(), pause.timeout_ms);
      if (eventfd_t count = 0; fds[0].revents != 0) ::eventfd_read(wakeup_.get(), &count);
      if (stopping_) return;
      const uint64_t requests = requests_;
      const bool is_requested = requests != earlier_requests;
      earlier_requests = requests;
      const Deadline slow_at = Deadline::in_ms(kTryCatchUpMs);
      pause = run_round(is_requested);
      {
        const MutexLock lock(mutex_);
        answered_ = requests;
        // is_overdue_ is set after a timeout, and keeps try_catch_up() from waiting for this thread. Clear it once the
        // disk is fast again. Judge that only by an iteration that catch_up() has requested, because other iterations
        // may not access the disk at all.
        if (is_requested && !slow_at.expired()) is_overdue_ = false;
      }
      round_ended_.notify_all();
    }
  }

  const std::string root_;
  const WatchHandlers handlers_;
  const WatchOptions options_;
  OwnedFd wakeup_;
  // A duplicate of the current inotify descriptor. Its number stays the same when the inotify instance is replaced, so
  // other threads can use it without a lock.
  OwnedFd events_;
  std::atomic<bool> stopping_{false};
  std::atomic<bool> is_watching_{false};
  std::atomic<bool> is_handling_{false};
  // True from a timeout of catch_up() until the watcher's thread answers a catch_up() quickly again.
  std::atomic<bool> is_overdue_{false};
  // The position of the invalidation log just before on_change last deferred a change, or kNothingDeferred if no change
  // is deferred.
  std::atomic<uint64_t> deferred_at_{kNothingDeferred};
  // How often catch_up() has asked the watcher's thread to handle the queued events.
  std::atomic<uint64_t> requests_{0};
  Mutex mutex_;
  CondVar round_ended_;
  uint64_t answered_ RAGFS_GUARDED_BY(mutex_) = 0;
  CondVar turn_ended_;
  bool is_turn_taken_ RAGFS_GUARDED_BY(mutex_) = false;
  // Once the watcher's thread has started, the following members need a Turn.
  bool has_had_events_ = false;   // since the thread's last round
  bool has_lost_events_ = false;  // the thread must then scan the tree again
  OwnedFd root_fd_;
  struct stat root_status_ = {};
  // True if there were events before the end of the last iteration of run(), or if deferred changes remain. New events
  // then do not wake the thread.
  bool is_batching_ = false;
  std::unique_ptr<WatchedTree> tree_;  // The inotify watches. It is nullptr after a failure.
  ChangeSet changes_;                  // The changes that on_change has not accepted yet.
  std::optional<std::string> state_;
  Deadline retry_at_;
  Deadline root_check_at_;
  // This thread blocks in poll(), so the simulated scheduler of the tests cannot run a watcher.
  Thread thread_;
};

DirectoryWatcher::DirectoryWatcher(std::string root, WatchHandlers handlers, WatchOptions options)
    : impl_(std::make_unique<Impl>(std::move(root), std::move(handlers), std::move(options))) {}

DirectoryWatcher::~DirectoryWatcher() = default;

DirectoryWatcher::Progress DirectoryWatcher::catch_up(int64_t timeout_ms) { return impl_->catch_up(timeout_ms); }

DirectoryWatcher::Progress DirectoryWatcher::try_catch_up() { return impl_->try_catch_up(); }

void DirectoryWatcher::handle_own_events() { impl_->handle_own_events(); }

bool DirectoryWatcher::is_watching() const { return impl_->is_watching(); }

void DirectoryWatcher::abandon_in_child() noexcept {
  if (impl_ != nullptr) impl_.release()->close_in_child();
}

}  // namespace ragfs
