#include "plugins/yuanrong/workers.h"

#include <thread>
#include <utility>

namespace ragfs::yuanrong {
namespace {

using datasystem::KVClient;
using datasystem::Status;

constexpr const char* kAskedKey = "ragfs:health";  // never stored

void end_apart(std::shared_ptr<KVClient> client) {
  std::thread([client = std::move(client)]() mutable { client.reset(); }).detach();
}

}  // namespace

Workers::Workers(datasystem::ConnectOptions options, std::vector<WorkerAddress> addresses)
    : options_(std::move(options)), addresses_(std::move(addresses)) {}

Status Workers::connect_to(size_t at, std::shared_ptr<KVClient>* over) {
  datasystem::ConnectOptions options = options_;
  options.host = addresses_.empty() ? "" : addresses_[at].host;
  options.port = addresses_.empty() ? 0 : addresses_[at].port;
  *over = std::make_shared<KVClient>(options);
  Status done = (*over)->Init();
  if (!done.IsOk()) return done;
  const std::lock_guard lock(mutex_);
  client_.swap(*over);
  at_ = at;
  return done;
}

Status Workers::connect() {
  Status done;
  size_t at = 0;
  do {
    std::shared_ptr<KVClient> over;
    done = connect_to(at, &over);
    if (over != nullptr) end_apart(std::move(over));
  } while (!done.IsOk() && ++at < addresses_.size());
  return done;
}

std::shared_ptr<KVClient> Workers::client() const {
  const std::lock_guard lock(mutex_);
  return client_;
}

Status Workers::ask() const {
  datasystem::Optional<datasystem::ReadOnlyBuffer> value;
  Status got = client()->Get(std::string(kAskedKey), value);
  return got.GetCode() == datasystem::K_NOT_FOUND ? Status() : got;
}

void Workers::look_further() {
  if (addresses_.size() < 2 || looking_.exchange(true)) return;
  std::thread([self = shared_from_this()] {
    size_t left = 0;
    {
      const std::lock_guard lock(self->mutex_);
      left = self->at_;
    }
    for (size_t step = 1; step < self->addresses_.size(); ++step) {
      std::shared_ptr<KVClient> over;
      if (!self->connect_to((left + step) % self->addresses_.size(), &over).IsOk()) continue;
      end_apart(std::move(over));
      break;
    }
    self->looking_ = false;
  }).detach();
}

std::string Workers::incarnation() const {
  const std::shared_ptr<KVClient> client = this->client();
  std::string key;
  const Status made = client->GenerateKey("life", key);  // "life;<id of the worker's life>"
  const std::lock_guard lock(mutex_);
  if (made.IsOk() && !key.empty()) last_life_ = std::to_string(at_) + key;
  return last_life_;
}

void Workers::end() {
  std::shared_ptr<KVClient> client;
  const bool answers = ask().IsOk();
  {
    const std::lock_guard lock(mutex_);
    client = std::move(client_);
  }
  if (answers) {
    (void)client->ShutDown();
  } else {
    end_apart(std::move(client));
  }
}

}  // namespace ragfs::yuanrong
