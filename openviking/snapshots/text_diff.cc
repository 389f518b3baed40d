// libgit2 finds the changed lines. It cannot be interrupted, and its time is quadratic in the worst case. Large inputs
// are therefore split at lines that both texts share, and the deadline is checked between the parts.
#include "openviking/snapshots/text_diff.h"

#include <fmt/format.h>

#include <algorithm>
#include <span>
#include <unordered_map>
#include <utility>
#include <vector>

#include "openviking/snapshots/libgit2.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/context.h"

namespace ragfs::openviking {
namespace {

constexpr size_t kContextLines = 3;
constexpr size_t kMaxLinesPerComparison = 4'096;       // of both texts together; about 20 ms in the worst case
constexpr uint64_t kMaxDiffTimeoutMs = 1'000'000'000;  // keeps the deadline in nanoseconds from overflowing

using Lines = std::vector<std::string_view>;  // each with its terminator

// The line numbers from `begin` up to but not including `end`, counted from 0.
struct LineRange {
  size_t begin = 0;
  size_t end = 0;
  size_t size() const { return end - begin; }
};

// Corresponding parts of the two texts.
struct Region {
  LineRange before;
  LineRange after;
};

Lines split_lines(std::string_view text) {
  Lines lines;
  const char* start = text.data();
  const char* const end = start + text.size();
  for (const char* at = start; at != end; ++at) {
    const bool ends_line = at + 1 == end || *at == '\n' || (*at == '\r' && at[1] != '\n');
    if (!ends_line) continue;
    lines.emplace_back(start, at + 1);
    start = at + 1;
  }
  return lines;
}

// Finds the regions in which two texts differ.
class LineComparison {
 public:
  LineComparison(const Lines& before, const Lines& after, Deadline deadline)
      : before_(before), after_(after), deadline_(deadline) {}

  // Returns the regions in order. There is at least one common line between any two.
  ClientResult<std::vector<Region>> run() {
    std::vector<Region> pending = {{{0, before_.size()}, {0, after_.size()}}};
    while (!pending.empty()) {
      Region region = pending.back();
      pending.pop_back();
      const bool expired = deadline_.expired() || is_interrupted();
      // Trimming shrinks a region that is about to be split or reported as replaced. libgit2 gets a small one whole.
      if (expired || !is_small(region)) trim_common_lines(region);
      if (expired || region.before.size() == 0 || region.after.size() == 0) {
        add_change(region);
      } else if (!is_small(region)) {
        const auto [in_before, in_after] = split_point(region);
        // `pending` is a stack. The earlier part is pushed last, so that the changes are found in order.
        pending.push_back({{in_before, region.before.end}, {in_after, region.after.end}});
        pending.push_back({{region.before.begin, in_before}, {region.after.begin, in_after}});
      } else if (auto compared = compare(region); !compared) {
        return std::unexpected(std::move(compared.error()));
      }
    }
    return std::move(changes_);
  }

 private:
  // With a single line on one side, the time is linear.
  static bool is_small(const Region& region) {
    return region.before.size() + region.after.size() <= kMaxLinesPerComparison ||
           std::min(region.before.size(), region.after.size()) <= 1;
  }

  void trim_common_lines(Region& region) const {
    auto& [a, b] = region;
    for (; a.size() > 0 && b.size() > 0 && before_[a.begin] == after_[b.begin]; ++b.begin) ++a.begin;
    for (; a.size() > 0 && b.size() > 0 && before_[a.end - 1] == after_[b.end - 1]; --b.end) --a.end;
  }

  // Returns the positions of a line that occurs exactly once on each side, or else the middle of each side. Both parts
  // are smaller than `region`.
  std::pair<size_t, size_t> split_point(const Region& region) const {
    const auto& [a, b] = region;
    struct Occurrences {
      size_t count_before = 0;
      size_t count_after = 0;
      size_t position_after = 0;
    };
    std::unordered_map<std::string_view, Occurrences> lines(a.size());
    for (size_t i = a.begin; i < a.end; ++i) ++lines[before_[i]].count_before;
    for (size_t i = b.begin; i < b.end; ++i) {
      const auto found = lines.find(after_[i]);
      if (found == lines.end()) continue;
      ++found->second.count_after;
      found->second.position_after = i;
    }
    std::vector<std::pair<size_t, size_t>> points;
    const size_t margin = a.size() / 8;  // a split near either end would barely shrink the larger part
    for (size_t i = a.begin + margin + 1; i < a.end - margin; ++i) {
      const Occurrences& line = lines[before_[i]];
      if (line.count_before == 1 && line.count_after == 1) points.emplace_back(i, line.position_after);
    }
    if (points.empty()) return {a.begin + a.size() / 2, b.begin + b.size() / 2};
    // The line with the median displacement is unlikely to be one that was moved.
    std::ranges::stable_sort(points, {}, [](const auto& point) { return std::ptrdiff_t(point.second - point.first); });
    return points[points.size() / 2];
  }

  // libgit2 ends lines only at "\n", so one is appended to every other line. The byte 0xff, which UTF-8 does not
  // contain, keeps such a line distinct from one that already ended in "\n".
  static std::string join_for_libgit2(const Lines& lines, LineRange range) {
    std::string text;
    for (size_t i = range.begin; i < range.end; ++i) {
      text += lines[i];
      if (text.back() != '\n') text += "\xff\n";
    }
    return text;
  }

  ClientResult<void> compare(const Region& region) {
    const std::string before = join_for_libgit2(before_, region.before);
    const std::string after = join_for_libgit2(after_, region.after);
    const auto on_hunk = [](const git_diff_delta*, const git_diff_hunk* hunk, void* payload) {
      // As in a hunk's header, the start counts from 1, or names the preceding line if the range is empty.
      const auto range = [](int start, int count) {
        const auto begin = static_cast<size_t>(count == 0 ? start : start - 1);
        return LineRange{begin, begin + static_cast<size_t>(count)};
      };
      static_cast<std::vector<Region>*>(payload)->push_back(
          {range(hunk->old_start, hunk->old_lines), range(hunk->new_start, hunk->new_lines)});
      return 0;
    };
    const Libgit2Scope scope;
    git_diff_options options;
    git_diff_options_init(&options, GIT_DIFF_OPTIONS_VERSION);
    options.flags = GIT_DIFF_FORCE_TEXT | GIT_DIFF_MINIMAL;
    options.context_lines = 0;
    std::vector<Region> hunks;
    if (git_diff_buffers(before.data(), before.size(), nullptr, after.data(), after.size(), nullptr, &options, nullptr,
                         nullptr, on_hunk, nullptr, &hunks) != 0) {
      return fail_with("RuntimeError", "cannot compare the texts: " + libgit2_message());
    }
    for (const auto& [a, b] : hunks) {
      add_change({{region.before.begin + a.begin, region.before.begin + a.end},
                  {region.after.begin + b.begin, region.after.begin + b.end}});
    }
    return {};
  }

  void add_change(const Region& change) {
    if (change.before.size() == 0 && change.after.size() == 0) return;
    if (changes_.empty() || changes_.back().before.end != change.before.begin) {
      changes_.push_back(change);
      return;
    }
    changes_.back().before.end = change.before.end;
    changes_.back().after.end = change.after.end;
  }

  const Lines& before_;
  const Lines& after_;
  const Deadline deadline_;
  std::vector<Region> changes_;
};

std::string hunk_range(LineRange range) {
  if (range.size() == 1) return fmt::format("{}", range.end);
  return fmt::format("{},{}", range.size() == 0 ? range.begin : range.begin + 1, range.size());
}

void append_lines(std::string& out, char sign, const Lines& lines, LineRange range) {
  for (size_t i = range.begin; i < range.end; ++i) {
    out.append(1, sign).append(lines[i]);
    if (out.back() != '\n' && out.back() != '\r') out += "\n\\ No newline at end of file\n";
  }
}

// Appends one hunk that shows `changes` and the lines around them.
void append_hunk(std::string& out, const Lines& before, const Lines& after, std::span<const Region> changes) {
  const Region& first = changes.front();
  const Region& last = changes.back();
  const size_t leading = std::min(kContextLines, first.before.begin);
  const size_t trailing = std::min(kContextLines, before.size() - last.before.end);
  out += fmt::format("@@ -{} +{} @@\n", hunk_range({first.before.begin - leading, last.before.end + trailing}),
                     hunk_range({first.after.begin - leading, last.after.end + trailing}));
  size_t next = first.before.begin - leading;
  for (const Region& change : changes) {
    append_lines(out, ' ', before, {next, change.before.begin});
    append_lines(out, '-', before, change.before);
    append_lines(out, '+', after, change.after);
    next = change.before.end;
  }
  append_lines(out, ' ', before, {next, next + trailing});
}

}  // namespace

ClientResult<std::string> unified_diff(const DiffRequest& request) {
  if (request.before == request.after) return std::string();
  {
    const Libgit2Scope initialize;  // the first initialization must not use up the timeout
  }
  const Deadline deadline = Deadline::in_ms(static_cast<int64_t>(std::min(request.timeout_ms, kMaxDiffTimeoutMs)));
  const Lines before = split_lines(request.before);
  const Lines after = split_lines(request.after);
  RAGFS_ASSIGN_OR_RETURN(const auto changes, LineComparison(before, after, deadline).run());
  std::string out = fmt::format("--- {}\n+++ {}\n", request.before_name, request.after_name);
  for (auto first = changes.begin(); first != changes.end();) {
    auto end = first + 1;
    while (end != changes.end() && end->before.begin - (end - 1)->before.end <= 2 * kContextLines) ++end;
    append_hunk(out, before, after, {first, end});
    if (out.size() > request.max_output_bytes) {
      return fail_with("AGFSResourceExhaustedError",
                       fmt::format("snapshot diff output size limit exceeded ({} bytes)", request.max_output_bytes));
    }
    first = end;
  }
  return out;
}

}  // namespace ragfs::openviking
