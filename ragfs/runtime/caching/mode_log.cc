#include "ragfs/runtime/caching/mode_log.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "ragfs/base/log_value.h"
#include "ragfs/json/json.h"

namespace ragfs {

void ModeLog::write(const CoordinationStatus& status) {
  if (!is_started_) return;
  const bool revalidates = status.mode == CoordinationMode::revalidate;
  if (revalidates) is_quiet_ = false;
  if (is_quiet_) return;
  log_->write_rate_limited(
      revalidates ? LogLevel::warn : LogLevel::info,
      fmt::format("action=coordination mount={} mode={}{}", log_value(mount_), mode_name(status.mode),
                  revalidates ? " reason=" + dump(Json(status.reason)) : ""));
}

void ModeLog::write_floor_rise(FloorCause cause) {
  const bool is_routine = !is_started_ || is_quiet_ || cause == FloorCause::start;
  log_->write(is_routine ? LogLevel::debug : LogLevel::info,
              fmt::format("action=floor_raised mount={} cause={}", log_value(mount_),
                          kFloorCauseNames[static_cast<size_t>(cause)]));
}

}  // namespace ragfs
