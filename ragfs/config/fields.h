// The table of all configuration keys (see field.h).
// Thread safety: immutable; built on first use.
#pragma once

#include "ragfs/config/field.h"

namespace ragfs {

inline constexpr double kDayMs = 86'400'000;

// The top-level section, which describes `Config`.
const Section& config_section();

// Subsections that are defined in separate files.
const Section& mooncake_fields();
const Section& yuanrong_fields();
const Section& dynamic_fields();  // provider `dynamic`: a cache library written for OpenViking
const Section& s3_fields();
const Section& sql_fields();
const Section& queue_fields();
const Section& server_fields();

}  // namespace ragfs
