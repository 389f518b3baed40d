#include "ragfs/cli/output/text.h"

#include <fmt/format.h>

#include <algorithm>
#include <ctime>

#include "ragfs/clock.h"
#include "ragfs/fs/utf8.h"

namespace ragfs::cli {

std::string escape_lines(std::string_view text) {
  std::string out;
  for (size_t end = text.find('\n'); end != std::string_view::npos; end = text.find('\n')) {
    out += escape_controls(text.substr(0, end)) + '\n';
    text.remove_prefix(end + 1);
  }
  return out + escape_controls(text);
}

std::string replace_invalid_bytes(std::string_view text) {
  std::string out;
  while (!text.empty()) {
    const char32_t code = take_code_point(text);
    append_utf8(out, code > kMaxCodePoint ? U'\uFFFD' : code);
  }
  return out;
}

std::string quote_for_shell(std::string_view text) {
  constexpr std::string_view kPlain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-+:@%";
  if (text.find_first_not_of(kPlain) == std::string_view::npos) return std::string(text);
  std::string quoted = "'";
  for (const char c : text) quoted += c == '\'' ? "'\\''" : std::string(1, c);
  return quoted + '\'';
}

std::vector<std::string_view> split_text(std::string_view text, char separator) {
  std::vector<std::string_view> parts;
  for (size_t end = 0; (end = text.find(separator)) != text.npos; text.remove_prefix(end + 1)) {
    parts.push_back(text.substr(0, end));
  }
  parts.push_back(text);
  return parts;
}

size_t depth_of(std::string_view rel_path) { return static_cast<size_t>(std::ranges::count(rel_path, '/')); }

std::string format_count(uint64_t count) {
  std::string digits = fmt::format("{}", count);
  for (size_t pos = digits.size(); pos > 3; pos -= 3) digits.insert(pos - 3, ",");
  return digits;
}

std::string format_quantity(uint64_t count, std::string_view singular, std::string_view plural) {
  return fmt::format("{} {}", format_count(count), count == 1 ? singular : plural);
}

std::string format_duration(int64_t ns) {
  const auto value = static_cast<double>(ns);
  if (ns < 1'000) return fmt::format("{} ns", ns);
  // From 999.5 on, three digits would round to "1e+03", so the next unit begins there.
  if (ns < 999'500) return fmt::format("{:.3g} us", value / 1e3);
  if (ns < 999'500'000) return fmt::format("{:.3g} ms", value / 1e6);
  return fmt::format("{:.2f} s", value / 1e9);
}

std::string format_local_time(int64_t ns) {
  const time_t seconds = ns / kNsPerSec - (ns % kNsPerSec < 0 ? 1 : 0);  // rounds down, even before 1970
  struct tm parts{};
  ::localtime_r(&seconds, &parts);
  return fmt::format("{:04}-{:02}-{:02} {:02}:{:02}", parts.tm_year + 1900, parts.tm_mon + 1, parts.tm_mday,
                     parts.tm_hour, parts.tm_min);
}

std::string format_mode(const FileInfo& info) {
  std::string out = "-";
  if (info.kind == FileKind::directory) out[0] = 'd';
  if (info.kind == FileKind::other) out[0] = '?';
  for (int shift = 6; shift >= 0; shift -= 3) {
    const uint32_t bits = info.mode >> shift;
    out += (bits & 4) != 0 ? 'r' : '-';
    out += (bits & 2) != 0 ? 'w' : '-';
    out += (bits & 1) != 0 ? 'x' : '-';
  }
  return out;
}

std::string_view kind_text(FileKind kind) {
  switch (kind) {
    case FileKind::file: return "file";
    case FileKind::directory: return "directory";
    case FileKind::other: return "other";
  }
  return "other";
}

}  // namespace ragfs::cli
