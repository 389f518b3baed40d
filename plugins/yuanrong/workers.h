// Workers: a client of one openYuanrong worker out of several, another one's when that worker is gone.
//
// The SDK comes back by itself to a worker that restarts; it does not leave one that stays away. So whoever finds the
// worker silent calls look_further(), and a thread tries the others, each once. A client takes seconds to end when its
// worker is gone, and for ever while it is stopped: that happens on threads that nobody waits for, but where
// look_further() finds nobody, so that they never pile up. Thread-safety: all methods may be called from any thread.
#pragma once

#include <datasystem/kv_client.h>

#include <atomic>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

namespace ragfs::yuanrong {

struct WorkerAddress {
  std::string host;
  int32_t port = 0;
};

class Workers : public std::enable_shared_from_this<Workers> {
 public:
  // `options`: all but host and port. Without addresses its service discovery chooses.
  Workers(datasystem::ConnectOptions options, std::vector<WorkerAddress> addresses);

  // Reaches the first that answers. The SDK's status of the last one tried otherwise.
  datasystem::Status connect();
  std::shared_ptr<datasystem::KVClient> client() const;
  // Whether the worker answers: a get of one small key, which takes no longer than the SDK's time for a request.
  datasystem::Status ask() const;
  void look_further();
  // Changes with the worker and with each of its lives.
  std::string incarnation() const;
  // Ends the client, unless its worker is silent.
  void end();

 private:
  // Makes a client of the worker at that place the present one. What is left over of it is in *over.
  datasystem::Status connect_to(size_t at, std::shared_ptr<datasystem::KVClient>* over);

  const datasystem::ConnectOptions options_;
  const std::vector<WorkerAddress> addresses_;
  std::atomic<bool> looking_{false};
  mutable std::mutex mutex_;  // of what follows
  std::shared_ptr<datasystem::KVClient> client_;
  size_t at_ = 0;
  mutable std::string last_life_;
};

}  // namespace ragfs::yuanrong
