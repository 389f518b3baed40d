// TrashCalendar: measures the age of the trash by counting dates, so that a wrong clock adds at most one day to it.
//
// It is a sequence of two kinds of entries: a day of the trash, when a comparison first saw it with its present number
// of folders; and a date, when a comparison first ran on it. The age of a day is the number of dates after it.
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
  // The number of dates on which `day` was seen unchanged.
  int64_t dates_seen(PathView day) const;

 private:
  std::vector<std::string> entries_;  // "/.ragfs-trash/DATE/FOLDERS" or "DATE"
};

}  // namespace ragfs
