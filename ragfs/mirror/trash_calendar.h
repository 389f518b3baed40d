// TrashCalendar: measures the age of the trash without trusting any single clock.
//
// It is a sequence of two kinds of entries: a day of the trash, when a comparison first saw it with its present number
// of folders; and a date, when a comparison first ran on it. The dates after a day give its age.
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

  // A damaged calendar is empty, which only keeps the trash for longer.
  static TrashCalendar decode(std::string_view bytes);
  std::string encode() const;

  bool has_date(std::string_view date) const;
  // Records that the trash consists of `days` on `date`.
  void observe(std::span<const Day> days, std::string_view date);
  // The sum of the gaps between the dates up to `today` on which `day` was seen unchanged. The two longest gaps count
  // as one day each: they may come from a clock that was behind, and from one that is ahead.
  int64_t age_days(PathView day, std::string_view today) const;

 private:
  std::vector<std::string> entries_;  // "/.ragfs-trash/DATE/FOLDERS" or "DATE"
};

}  // namespace ragfs
