// The files for Prometheus and Grafana in deploy/, which the build embeds so that the wheel has them too.
// Thread safety: constants.
#pragma once

#include <string_view>

namespace ragfs::cli {

std::string_view alert_rules_yaml();
std::string_view dashboard_json();

}  // namespace ragfs::cli
