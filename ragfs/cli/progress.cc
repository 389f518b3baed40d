#include "ragfs/cli/progress.h"

#include <fmt/format.h>

#include "ragfs/cli/text.h"
#include "ragfs/clock.h"

namespace ragfs::cli {
namespace {
constexpr int64_t kFirstDrawNs = 500'000'000;
constexpr int64_t kRedrawNs = 100'000'000;
}  // namespace

Progress::Progress(Console& console, std::string label, uint64_t total)
    : console_(console),
      label_(std::move(label)),
      total_(total),
      enabled_(console.err_is_terminal() && !console.json()),
      start_ns_(Clock::system().monotonic_ns()),
      next_draw_ns_(start_ns_ + kFirstDrawNs) {}

Progress::~Progress() {
  if (drawn_) console_.err("\r\x1b[K");  // returns to column 1 and erases the line
}

void Progress::advance(uint64_t items, uint64_t bytes) {
  items_ += items;
  bytes_ += bytes;
  if (!enabled_) return;
  const int64_t now_ns = Clock::system().monotonic_ns();
  if (now_ns >= next_draw_ns_) draw(now_ns);
}

void Progress::draw(int64_t now_ns) {
  next_draw_ns_ = now_ns + kRedrawNs;
  drawn_ = true;
  const double seconds = static_cast<double>(now_ns - start_ns_) / 1e9;
  const std::string total_text =
      total_ == 0 ? "" : fmt::format(" of {} ({}%)", format_count(total_), items_ * 100 / total_);
  console_.err(fmt::format("\r\x1b[K{} {}{}, {}, {:.0f} s", label_, format_count(items_), total_text,
                           format_bytes(bytes_), seconds));
}

}  // namespace ragfs::cli
