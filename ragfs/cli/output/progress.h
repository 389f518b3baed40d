// Progress: a progress bar on standard error for a long-running command.
//
// The line appears after half a second and is redrawn at most ten times a second. It is not shown with --json, or if
// standard error is not a terminal.
// Thread safety: not synchronized.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "ragfs/cli/output/console.h"

namespace ragfs::cli {

class Progress {
 public:
  // `total` is the expected number of items, or 0 if unknown. `console` must outlive this object.
  Progress(Console& console, std::string label, uint64_t total);
  ~Progress();
  Progress(const Progress&) = delete;
  Progress& operator=(const Progress&) = delete;

  bool enabled() const { return enabled_; }
  void set_total(uint64_t total) { total_ = total; }
  void advance(uint64_t items, uint64_t bytes);
  // Erases the line, so that a message can be printed. The next advance() draws it again.
  void clear();

 private:
  void draw(int64_t now_ns);

  Console& console_;
  const std::string label_;
  uint64_t total_;
  const bool enabled_;
  const int64_t start_ns_;
  int64_t next_draw_ns_;
  uint64_t items_ = 0;
  uint64_t bytes_ = 0;
  bool drawn_ = false;
};

}  // namespace ragfs::cli
