// FailoverClient: an SDK client for one of several openYuanrong workers, which switches workers when its own fails.
//
// The SDK reconnects to a worker that restarts, but never leaves one that stays down. After a failed probe the caller
// therefore calls start_failover(). Destroying an SDK client takes seconds if its worker is dead and blocks while the
// worker is suspended, so replaced clients are destroyed on detached threads. Clients of failed failover attempts are
// destroyed on the failover thread instead, which bounds the number of threads.
//
// The object must be owned by a std::shared_ptr, because the failover thread keeps a reference to it.
// probe() and shut_down() require that connect() has succeeded and shut_down() has not been called.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <datasystem/kv_client.h>

#include <atomic>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "plugins/yuanrong/split_detector.h"
#include "plugins/yuanrong/worker_protocol.h"

namespace ragfs::yuanrong {

class FailoverClient : public std::enable_shared_from_this<FailoverClient> {
 public:
  // The host and port in `options` are ignored. If `addresses` is empty, the SDK's service discovery selects a worker.
  FailoverClient(datasystem::ConnectOptions options, std::vector<WorkerAddress> addresses);

  // Connects to the first reachable worker. If there is none, returns the status of the last attempt.
  datasystem::Status connect();
  // The current worker's client. nullptr until connect() succeeds, and after shut_down().
  std::shared_ptr<datasystem::KVClient> client() const;
  // Checks the worker with a get of an absent key, and with a write. Each takes at most the SDK's request timeout.
  datasystem::Status probe();
  // Says why connect() or the latest probes have failed if the cause is the worker's version. Otherwise returns "".
  std::string mismatch() const;
  // The latest result of a SplitDetector, which runs on a thread from connect() until shut_down().
  bool is_cluster_split() const { return detector_.is_split(); }
  // Tries each other worker once, on a background thread. Does nothing if a failover is already running, or if the
  // current worker responds.
  void start_failover();
  // Shuts the client down, in the background if its worker is unreachable.
  void shut_down();

 private:
  // Connects to addresses_[index] and makes it the current worker. *unused receives the client that the caller must
  // destroy: the previous one on success, the new one on failure.
  datasystem::Status connect_to(size_t index, std::shared_ptr<datasystem::KVClient>* unused);
  void check_version();
  void run_detector(const std::stop_token& stop);

  const datasystem::ConnectOptions options_;
  const std::vector<WorkerAddress> addresses_;
  std::atomic<bool> failing_over_{false};
  std::atomic<bool> probe_failed_{false};
  SplitDetector detector_;
  std::jthread detector_thread_;
  mutable std::mutex mutex_;  // guards the members below
  std::shared_ptr<datasystem::KVClient> client_;
  size_t current_index_ = 0;
  std::string mismatch_;
};

}  // namespace ragfs::yuanrong
