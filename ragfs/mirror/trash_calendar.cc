#include "ragfs/mirror/trash_calendar.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "ragfs/mirror/record_file.h"

namespace ragfs {
namespace {

constexpr std::string_view kCalendarFormat = "ragfs-calendar 1";

bool is_date_entry(const std::string& entry) { return !entry.starts_with('/'); }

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

int64_t TrashCalendar::dates_seen(PathView day) const {
  const std::string prefix = fmt::format("{}/", day.text());
  const auto found =
      std::ranges::find_if(entries_, [&](const std::string& entry) { return entry.starts_with(prefix); });
  return std::count_if(found, entries_.end(), is_date_entry);
}

}  // namespace ragfs
