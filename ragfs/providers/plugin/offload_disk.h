// OffloadDisk: takes the directory to which Mooncake offloads objects out of service, and back into it.
//
//   serving --DiskMonitor fails--> fenced --------------.
//      '-----drain()--> draining --> drained -----------+--attach()--> serving
//   absent (failed or in use at startup) ---------------'
//
// Here, "unmount" is Mooncake's operation that removes the disk from its store. It does not unmount a file system.
// The "master" is the Mooncake server that tracks the location of every object. Each client, such as our host
// process, contributes a "segment" of its memory to the store. Any client may put objects into that segment, and the
// master queues them to be written to the segment's disk.
//
// The state is kept here and not in the host, so it survives the host's restarts. A host is given the directory only
// in the state `serving`. In any other state, a thread asks the running host to unmount the disk until the master
// confirms it. If the unmount keeps failing for `timeout_ms`, the thread restarts the host, which also releases the
// disk. Mooncake's client cannot undo an unmount, so attach() restarts the host too.
//
// The monitor's lock keeps other nodes out of the directory. It is held across restarts of the host, and is released
// after the unmount. A node that finds the directory locked never takes it over by itself, because the owner would then
// lose its disk at every restart.
//
// Objects that are still queued at the unmount stay in the segment, and the master does not evict them for up to 20
// minutes. The host removes the objects that it put itself when it needs their space. Those of other clients can still
// fill the store, so the thread probes for free space during that time. If the store stays full, the thread restarts
// the host, which discards the segment and all objects in it.
// Thread safety: open() and start() are called once, in that order. The other methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/base/thread.h"
#include "ragfs/provider.h"
#include "ragfs/providers/plugin/disk_monitor.h"
#include "ragfs/providers/plugin/engine_config.h"

namespace ragfs::engine {

class HostChannel;

class OffloadDisk {
 public:
  OffloadDisk(OffloadDiskConfig config, StoreLog log);
  ~OffloadDisk();
  OffloadDisk(const OffloadDisk&) = delete;
  OffloadDisk& operator=(const OffloadDisk&) = delete;

  // Tests the disk. If it is not mounted, has failed, hangs or is used by another process, it is absent.
  // Errors: config if the directory is missing or not writable.
  Result<void> open();
  // Starts the thread. `host` must stay valid until close().
  void start(HostChannel& host);
  // Stops the thread and the DiskMonitor. Waits until the deadline, and for 1 s at most, for the monitor to close its
  // descriptors on the disk. Close the host first. Idempotent.
  void close(Deadline deadline);

  // Called before each host starts (HostChannel::StartOptions). Returns the engine options for the directory, or
  // no option if the state is not `serving`.
  std::vector<std::string> on_host_start();
  // Takes Mooncake's error code of a failed get. A file error may come from this disk or from that of another machine,
  // so it only makes the monitor check the disk early. Other codes are ignored.
  void on_read_error(int32_t engine_code);

  // CacheProvider documents these three.
  ProviderDisk describe() const;
  Result<void> drain(int64_t grace_ms, Deadline deadline);
  Result<void> attach(Deadline deadline);
  void append_metrics(std::vector<ProviderMetric>& out) const;

 private:
  using State = ProviderDisk::State;
  enum class Task : uint8_t { unmount, probe_space, exit };

  // Starts a monitor and waits for its first probe. With `attach`, the monitor also deletes Mooncake's old files
  // and the file DRAIN. Errors: those of DiskMonitor::wait_until_open().
  Result<std::shared_ptr<DiskMonitor>> open_monitor(bool attach, Deadline deadline);
  Result<void> begin_attach();
  // Ends an attach whose monitor has failed to open with `error`. Returns the error for the operator.
  Error abandon_attach(const Error& error);
  // Sets the reason why the disk is absent. `error` comes from open_monitor().
  void explain_absence(const Error& error) RAGFS_REQUIRES(mutex_);
  // Updates the state until there is a call to make to the host.
  Task wait_for_task();
  void update_state() RAGFS_REQUIRES(mutex_);
  // Sets the state, and schedules the unmount for `at` at the latest.
  void take_out_of_service(State state, std::string reason, Deadline at) RAGFS_REQUIRES(mutex_);
  // Whether neither the host nor this process uses the disk.
  bool released() const RAGFS_REQUIRES(mutex_);
  void unmount();
  void probe_space();
  void restart_host(std::string_view why);

  const OffloadDiskConfig config_;
  const StoreLog log_;
  const std::shared_ptr<MountCheck> mount_check_;
  HostChannel* host_ = nullptr;
  std::atomic<uint64_t> read_errors_{0};
  std::atomic<uint64_t> unmount_failures_{0};

  mutable Mutex mutex_;
  CondVar changed_;
  State state_ RAGFS_GUARDED_BY(mutex_) = State::absent;
  std::string reason_ RAGFS_GUARDED_BY(mutex_);
  std::optional<FenceReason> fence_reason_ RAGFS_GUARDED_BY(mutex_);
  std::shared_ptr<DiskMonitor> monitor_ RAGFS_GUARDED_BY(mutex_);  // nullptr if the disk was never opened
  bool mounted_ RAGFS_GUARDED_BY(mutex_) = false;                  // the latest host may still use the disk
  bool unmounting_ RAGFS_GUARDED_BY(mutex_) = false;               // the thread is in unmount()
  bool is_used_elsewhere_ RAGFS_GUARDED_BY(mutex_) = false;        // it is absent because another process has locked it
  bool attaching_ RAGFS_GUARDED_BY(mutex_) = false;
  bool closing_ RAGFS_GUARDED_BY(mutex_) = false;
  // Monitors that failed to open. One that has timed out keeps its descriptors until the disk responds.
  std::vector<std::shared_ptr<DiskMonitor>> failed_monitors_ RAGFS_GUARDED_BY(mutex_);
  Deadline unmount_at_ RAGFS_GUARDED_BY(mutex_);  // when to unmount the disk; never while serving
  Deadline restart_at_ RAGFS_GUARDED_BY(mutex_);  // when to restart the host; never until an unmount has failed
  // The earliest time of the thread's next call to the host; limits the rate of retries and space probes.
  Deadline next_call_ RAGFS_GUARDED_BY(mutex_) = Deadline::in_ms(0);
  // After an unmount, the master may hold objects queued for the disk until then. The thread probes for free space
  // during that time.
  Deadline queued_until_ RAGFS_GUARDED_BY(mutex_) = Deadline::in_ms(0);
  int full_probes_ RAGFS_GUARDED_BY(mutex_) = 0;  // consecutive space probes that found the store full
  Thread thread_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs::engine
