#include "plugins/yuanrong/failover_client.h"

#include <pthread.h>

#include <condition_variable>
#include <thread>
#include <utility>

#include "plugins/yuanrong/sdk.h"

namespace ragfs::yuanrong {
namespace {

using datasystem::KVClient;
using datasystem::Status;

constexpr const char* kProbeKey = "ragfs:health";  // never stored

Status try_requests(KVClient& client) {
  datasystem::Optional<datasystem::ReadOnlyBuffer> value;
  if (Status got = client.Get(std::string(kProbeKey), value); !got.IsOk() && got.GetCode() != datasystem::K_NOT_FOUND) {
    return got;
  }
#if RAGFS_YUANRONG_HAS_COORDINATOR
  // When a worker returns, the SDK reads from it some seconds before it sends it writes again. Other errors of this
  // write, such as a full worker, are no reason to stop using the worker.
  datasystem::SetParam param;
  param.writeMode = datasystem::WriteMode::NONE_L2_CACHE_EVICT;
  if (Status set = client.Set("ragfs:health:write", "1", param); set.GetCode() == datasystem::K_NO_AVAILABLE_WORKER) {
    return set;
  }
#endif
  return {};
}

void destroy_in_background(std::shared_ptr<KVClient> client) {
  std::thread([client = std::move(client)]() mutable {
    ::pthread_setname_np(::pthread_self(), "ragfs-close");
    client.reset();
  }).detach();
}

}  // namespace

FailoverClient::FailoverClient(datasystem::ConnectOptions options, std::vector<WorkerAddress> addresses)
    : options_(std::move(options)), addresses_(std::move(addresses)) {}

Status FailoverClient::connect_to(size_t index, std::shared_ptr<KVClient>* unused) {
  datasystem::ConnectOptions options = options_;
  options.host = addresses_.empty() ? "" : addresses_[index].host;
  options.port = addresses_.empty() ? 0 : addresses_[index].port;
  *unused = std::make_shared<KVClient>(options);
  Status done = (*unused)->Init();
  if (!done.IsOk()) return done;
  const std::lock_guard lock(mutex_);
  client_.swap(*unused);
  current_index_ = index;
  return done;
}

Status FailoverClient::connect() {
  Status done;
  size_t index = 0;
  do {
    std::shared_ptr<KVClient> unused;
    done = connect_to(index, &unused);
    if (unused != nullptr) destroy_in_background(std::move(unused));
  } while (!done.IsOk() && ++index < addresses_.size());
  if (done.IsOk()) {
    detector_thread_ = std::jthread([this](const std::stop_token& stop) { run_detector(stop); });
  } else {
    check_version();
  }
  return done;
}

void FailoverClient::check_version() {
  if (addresses_.empty()) return;
  std::unique_lock lock(mutex_);
  const size_t index = current_index_;
  lock.unlock();
  std::string found = version_mismatch(addresses_[index]);
  lock.lock();
  mismatch_ = std::move(found);
}

std::string FailoverClient::mismatch() const {
  const std::lock_guard lock(mutex_);
  return mismatch_;
}

void FailoverClient::run_detector(const std::stop_token& stop) {
  ::pthread_setname_np(::pthread_self(), "ragfs-split");
  std::mutex timer_mutex;
  std::condition_variable_any timer;
  std::unique_lock lock(timer_mutex);
  while (!timer.wait_for(lock, stop, SplitDetector::kPeriod, [&] { return stop.stop_requested(); })) {
    if (probe_failed_) check_version();  // the worker may have been upgraded
    detector_.step(*client());
  }
}

std::shared_ptr<KVClient> FailoverClient::client() const {
  const std::lock_guard lock(mutex_);
  return client_;
}

Status FailoverClient::probe() {
  Status done = try_requests(*client());
  probe_failed_ = !done.IsOk();
  if (!done.IsOk()) return done;
  const std::lock_guard lock(mutex_);
  mismatch_.clear();
  return {};
}

void FailoverClient::start_failover() {
  if (addresses_.size() < 2 || failing_over_.exchange(true)) return;
  std::thread([self = shared_from_this()] {
    ::pthread_setname_np(::pthread_self(), "ragfs-failover");
    size_t failed_index = 0;
    {
      const std::lock_guard lock(self->mutex_);
      failed_index = self->current_index_;
    }
    // A probe also fails if its key belongs to another worker that has failed. No other worker could answer it either.
    std::shared_ptr<KVClient> current = self->client();
    const bool is_needed = current != nullptr && !current->HealthCheck().IsOk();
    current.reset();  // this thread must not wait for its destructor
    for (size_t step = 1; is_needed && step < self->addresses_.size(); ++step) {
      std::shared_ptr<KVClient> unused;
      if (!self->connect_to((failed_index + step) % self->addresses_.size(), &unused).IsOk()) continue;
      destroy_in_background(std::move(unused));
      break;
    }
    self->failing_over_ = false;
  }).detach();
}

void FailoverClient::shut_down() {
  std::shared_ptr<KVClient> client;
  detector_thread_.request_stop();
  const bool reachable = probe().IsOk();
  detector_thread_.join();  // after the probe, so that both wait for a dead worker at the same time
  {
    const std::lock_guard lock(mutex_);
    client = std::move(client_);
  }
  if (reachable) {
    (void)client->ShutDown();
  } else {
    destroy_in_background(std::move(client));
  }
}

}  // namespace ragfs::yuanrong
