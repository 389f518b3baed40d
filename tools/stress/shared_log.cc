#include "tools/stress/shared_log.h"

#include <utility>

#include "ragfs/base/hash.h"
#include "ragfs/coordination/log_source.h"

namespace ragfs::stress {
namespace {

class ConstantSource final : public LogSource {
 public:
  explicit ConstantSource(std::shared_ptr<InvalidationLog> log) {
    grant_.epoch = hash64(log->id()) | 1;
    grant_.mode = CoordinationMode::host;
    grant_.log = std::move(log);
  }
  Result<LogGrant> acquire(LogNeed /*need*/, uint64_t /*failed*/, Deadline /*deadline*/) override { return grant_; }

 private:
  LogGrant grant_;
};

}  // namespace

std::shared_ptr<Coordinator> SharedLog::join(CoordinatorOptions options) {
  return std::make_shared<Coordinator>(std::make_unique<ConstantSource>(shared_from_this()), std::move(options));
}

Result<LogReply> SharedLog::exchange(uint64_t after, const LogEntry* entry, Deadline /*deadline*/) {
  if (trim_interval_ != 0 && exchanges_.fetch_add(1) % trim_interval_ == 0) trim();
  return ring_->exchange(after < oldest_.load() ? 0 : after, entry, Deadline::never());
}

}  // namespace ragfs::stress
