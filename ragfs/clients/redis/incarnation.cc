#include "ragfs/clients/redis/incarnation.h"

#include <fmt/format.h>

#include "ragfs/base/hash.h"
#include "ragfs/base/random.h"

namespace ragfs::redis {

bool Incarnation::observe(const std::string& name, const ServerIdentity& identity) {
  {
    MutexLock lock(mutex_);
    // An unknown identity gets a random value, so that it always counts as a change.
    const std::string observed = identity.known ? identity.text() : fmt::format("unknown-{:016x}", random_u64());
    std::string& recorded = identities_[name];
    if (recorded == observed) return false;
    recorded = observed;
    update_id_locked();
  }
  listener_.invoke();
  return true;
}

void Incarnation::force_change() {
  {
    MutexLock lock(mutex_);
    salt_ = random_u64();
    update_id_locked();
  }
  listener_.invoke();
}

void Incarnation::update_id_locked() {
  std::string all = fmt::format("{:016x}", salt_);
  for (const auto& [name, identity] : identities_) all += fmt::format("\n{} {}", name, identity);
  const Hash128 hash = hash128(all);
  text_ = fmt::format("redis-{:016x}{:016x}", hash.high, hash.low);
  changes_.fetch_add(1);
}

std::string Incarnation::text() const {
  MutexLock lock(mutex_);
  return text_;
}

}  // namespace ragfs::redis
