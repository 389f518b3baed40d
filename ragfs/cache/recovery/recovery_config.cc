#include "ragfs/cache/recovery/recovery_config.h"

#include "ragfs/base/range_check.h"

namespace ragfs {

Result<void> RecoveryConfig::validate() const {
  if (name_space.empty()) return fail(ErrorCode::config, "namespace: must not be empty");
  if (auto ok = require_at_least("pointer_check_ms", pointer_check_ms, 10); !ok) return ok;
  if (auto ok = require_at_least("call_timeout_ms", call_timeout_ms, 1); !ok) return ok;
  if (auto ok = require_at_least("retry_ms", retry_ms, 1); !ok) return ok;
  return require_at_least("attempts_at_start", attempts_at_start, 1);
}

}  // namespace ragfs
