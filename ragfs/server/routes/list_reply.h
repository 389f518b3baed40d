// ListReply: builds a JSON response that begins with an array of any length.
//
// A long array is written to a temporary file and sent from there. Memory therefore stays bounded, a failure still
// gets its HTTP status, and a slow client holds neither a worker nor a walk.
// Thread-safety: not synchronized.
#pragma once

#include <string_view>

#include "ragfs/base/spool.h"
#include "ragfs/json/json.h"
#include "ragfs/server/dispatch/router.h"
#include "ragfs/server/services.h"

namespace ragfs::server {

class ListReply {
 public:
  // `key` names the array, and must need no escaping.
  ListReply(Services& services, const Call& call, std::string_view key);

  // Returns false after a failure, which finish() reports.
  bool add(const Json& element);
  uint64_t count() const { return count_; }
  // Returns the response. The fields of the object `rest` follow the array.
  HttpResponse finish(const Json& rest) &&;

 private:
  bool append(std::string_view text);

  Spool spool_;
  Result<void> status_;
  uint64_t count_ = 0;
};

}  // namespace ragfs::server
