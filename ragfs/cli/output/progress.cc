#include "ragfs/cli/output/progress.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "ragfs/cli/output/text.h"
#include "ragfs/clock.h"

namespace ragfs::cli {
namespace {
constexpr int64_t kFirstDrawNs = 500'000'000;
constexpr int64_t kRedrawNs = 100'000'000;
constexpr uint64_t kBarColumns = 12;
}  // namespace

Progress::Progress(Console& console, std::string label, uint64_t total)
    : console_(console),
      label_(std::move(label)),
      total_(total),
      enabled_(console.err_is_terminal() && !console.json()),
      start_ns_(Clock::system().monotonic_ns()),
      next_draw_ns_(start_ns_ + kFirstDrawNs) {}

Progress::~Progress() { clear(); }

void Progress::clear() {
  if (!std::exchange(drawn_, false)) return;
  console_.err("\r\x1b[K");  // returns to column 1 and erases the line
  next_draw_ns_ = 0;         // the next message may be far off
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
  std::string text = fmt::format("{} {}", label_, format_count(items_));
  if (total_ > 0) {
    const uint64_t total = std::max(total_, items_);
    text = fmt::format("[{:<{}}] {} of {} ({}%)", std::string(items_ * kBarColumns / total, '#'), kBarColumns, text,
                       format_count(total), items_ * 100 / total);
  }
  if (bytes_ > 0) text += ", " + format_bytes(bytes_);
  const auto rate = static_cast<uint64_t>(static_cast<double>(items_) / seconds);
  // Line wrapping is turned off for the text, because "\r" returns only to the start of the last row.
  console_.err(fmt::format("\r\x1b[K\x1b[?7l{}, {}/s, {:.0f} s\x1b[?7h", text, format_count(rate), seconds));
}

}  // namespace ragfs::cli
