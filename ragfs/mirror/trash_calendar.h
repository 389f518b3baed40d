// TrashCalendar: measures the age of the trash without trusting any single clock.
//
// A *day* is the directory of the trash for one date. The calendar is a sequence of two kinds of entries. A day entry
// is appended when a comparison first sees the day with its present number of folders. A date entry is appended when a
// comparison first runs on that date. A day's age is calculated from the date entries that follow its day entry.
// Thread safety: a value type.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/path.h"

namespace ragfs {

class TrashCalendar {
 public:
  struct Day {
    Path path;
    size_t folders = 0;
  };

  // Returns an empty calendar if `bytes` is damaged. That is safe: all ages restart at zero, so the trash only stays
  // longer.
  static TrashCalendar decode(std::string_view bytes);
  std::string encode() const;

  bool has_date(std::string_view date) const;
  // Records that on `date`, the trash had the date directories `days`.
  void observe(std::span<const Day> days, std::string_view date);
  // Returns the age in days of `day`, which is the trash's directory for one date. It takes the dates up to `today` on
  // which that directory was seen unchanged, and adds up the intervals between them. The two longest intervals count as
  // only one day each, because one may come from a clock that was behind, and the other from a clock that is ahead.
  int64_t age_days(PathView day, std::string_view today) const;

 private:
  // The calendar's entries, in the order in which they were added. "/.ragfs-trash/DATE/N" is added when a comparison
  // first finds N folders in that trash directory. A plain "DATE" says that a comparison ran on that date.
  std::vector<std::string> entries_;
};

}  // namespace ragfs
