// CachedFileSystem::Turn: what a miss got when it came to read the backend: another caller's answer, or its own turn.
//
// Its own turn has the fill under which the result may be stored, and those who wait for the result. Private to
// CachedFileSystem's source files.
// Thread-safety: belongs to one call.
#pragma once

#include <optional>
#include <utility>

#include "ragfs/cache/cached_file_system.h"

namespace ragfs {

template <typename T>
class CachedFileSystem::Turn {
 public:
  // nullptr: what is read is not to be stored.
  const CoherenceDomain::Fill* fill() const { return fill_ ? &*fill_ : nullptr; }
  // When it came, on the domain's now_ns().
  int64_t began_ns() const { return began_ns_; }
  // Gives those who wait the result. See Flight::publish().
  void publish(const Result<T>& result, bool aliased) {
    if (lead_) lead_->publish(result, aliased);
  }

  // Set: nothing is to be read, this is the answer.
  std::optional<Result<T>> answer;

 private:
  friend class CachedFileSystem;
  explicit Turn(std::optional<CoherenceDomain::Fill> fill) : fill_(std::move(fill)) {}

  // The entry of the flight goes before the fill ends.
  std::optional<CoherenceDomain::Fill> fill_;
  std::optional<typename InflightTable<T>::Lead> lead_;
  std::optional<CoherenceDomain::DirectRead> place_;
  int64_t began_ns_ = 0;
};

}  // namespace ragfs
