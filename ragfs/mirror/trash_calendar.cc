#include "ragfs/mirror/trash_calendar.h"

#include <fmt/format.h>

#include <algorithm>
#include <ctime>
#include <functional>
#include <numeric>
#include <optional>
#include <set>

#include "ragfs/mirror/record_file.h"

namespace ragfs {
namespace {

constexpr std::string_view kCalendarFormat = "ragfs-calendar 1";
constexpr size_t kDistrustedGaps = 2;

bool is_date_entry(const std::string& entry) { return !entry.starts_with('/'); }

std::optional<int64_t> days_since_1970(const std::string& date) {
  std::tm fields = {};
  if (strptime(date.c_str(), "%F", &fields) == nullptr) return std::nullopt;
  return timegm(&fields) / 86'400;
}

}  // namespace

TrashCalendar TrashCalendar::decode(std::string_view bytes) {
  TrashCalendar calendar;
  calendar.entries_ = RecordFile::decode(bytes, kCalendarFormat).value_or(RecordFile()).texts;
  return calendar;
}

std::string TrashCalendar::encode() const { return RecordFile{.texts = entries_}.encode(kCalendarFormat); }

bool TrashCalendar::has_date(std::string_view date) const { return std::ranges::count(entries_, date) > 0; }

void TrashCalendar::observe(std::span<const Day> days, std::string_view date) {
  std::set<std::string> current;
  for (const Day& day : days) current.insert(fmt::format("{}/{}", day.path.text(), day.folders));
  std::erase_if(entries_, [&](const std::string& entry) { return !is_date_entry(entry) && !current.contains(entry); });
  entries_.erase(entries_.begin(), std::ranges::find_if_not(entries_, is_date_entry));
  for (const std::string& entry : entries_) current.erase(entry);
  entries_.insert(entries_.end(), current.begin(), current.end());
  if (!has_date(date)) entries_.emplace_back(date);
}

int64_t TrashCalendar::age_days(PathView day, std::string_view today) const {
  const std::string prefix = fmt::format("{}/", day.text());
  const auto found =
      std::ranges::find_if(entries_, [&](const std::string& entry) { return entry.starts_with(prefix); });
  std::vector<int64_t> dates;
  for (const std::string& entry : std::span(found, entries_.end())) {
    const std::optional<int64_t> date = days_since_1970(entry);
    if (date && entry <= today) dates.push_back(*date);
  }
  std::ranges::sort(dates);
  std::vector<int64_t> gaps;
  for (size_t i = 1; i < dates.size(); ++i) gaps.push_back(dates[i] - dates[i - 1]);
  std::ranges::sort(gaps, std::greater());
  std::fill_n(gaps.begin(), std::min(gaps.size(), kDistrustedGaps), 1);
  return std::reduce(gaps.begin(), gaps.end());
}

}  // namespace ragfs
