// Formats times in UTC, as RFC 3339 specifies.
// Thread safety: a pure function. Unlike gmtime_r(), it takes no lock that a child of fork() could inherit.
#pragma once

#include <fmt/format.h>

#include <chrono>
#include <cstdint>
#include <string>

namespace ragfs {

// When to print the nine digits of the fraction of a second.
enum class TimeFraction : uint8_t { always, unless_zero, never };

// "2026-01-31T23:59:59.123456789Z".
inline std::string format_rfc3339(int64_t unix_ns, TimeFraction fraction = TimeFraction::always) {
  constexpr int64_t kDayNs = 86'400'000'000'000;
  const bool rounds_up = unix_ns % kDayNs < 0;  // the division does so before 1970
  const std::chrono::sys_days day{std::chrono::days(unix_ns / kDayNs - (rounds_up ? 1 : 0))};
  const std::chrono::year_month_day date{day};
  const std::chrono::hh_mm_ss time{std::chrono::nanoseconds(unix_ns % kDayNs + (rounds_up ? kDayNs : 0))};
  const int64_t ns = time.subseconds().count();
  const bool has_fraction = fraction == TimeFraction::always || (fraction == TimeFraction::unless_zero && ns != 0);
  return fmt::format("{:04}-{:02}-{:02}T{:02}:{:02}:{:02}{}Z", static_cast<int>(date.year()),
                     static_cast<unsigned>(date.month()), static_cast<unsigned>(date.day()), time.hours().count(),
                     time.minutes().count(), time.seconds().count(),
                     has_fraction ? fmt::format(".{:09}", ns) : std::string());
}

}  // namespace ragfs
