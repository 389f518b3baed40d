#include "ragfs/cli/output/console.h"

#include <fmt/format.h>
#include <poll.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <nlohmann/json.hpp>
#include <utility>

#include "ragfs/cli/output/text.h"
#include "ragfs/cli/stop_signals.h"
#include "ragfs/fs/utf8.h"

namespace ragfs::cli {
namespace {

constexpr size_t kBufferBytes = 64 * 1024;

// Writes all of `text`. Returns 0, or the errno of the failed write.
int write_all(int fd, std::string_view text) {
  while (!text.empty()) {
    const ssize_t n = ::write(fd, text.data(), text.size());
    if (n >= 0) {
      text.remove_prefix(static_cast<size_t>(n));
    } else if (errno == EAGAIN || errno == EWOULDBLOCK) {
      struct pollfd writable{fd, POLLOUT, 0};
      ::poll(&writable, 1, 1000);
    } else if (errno != EINTR) {
      return errno;
    }
  }
  return 0;
}

bool is_terminal(int fd) {
  if (::isatty(fd) == 0) return false;
  const char* term = std::getenv("TERM");
  return term == nullptr || std::strcmp(term, "dumb") != 0;
}

std::string_view ansi_code(Style style) {
  switch (style) {
    case Style::plain: return "";
    case Style::directory: return "\x1b[1;34m";
    case Style::other: return "\x1b[36m";
    case Style::good: return "\x1b[32m";
    case Style::bad: return "\x1b[1;31m";
    case Style::warn: return "\x1b[33m";
    case Style::dim: return "\x1b[2m";
    case Style::match: return "\x1b[35m";
  }
  return "";
}

void replace_invalid_strings(Json& json) {
  if (json.is_structured()) {
    for (Json& element : json) replace_invalid_strings(element);
  } else if (auto* const text = json.get_ptr<std::string*>(); text != nullptr && !is_valid_utf8(*text)) {
    *text = replace_invalid_bytes(*text);
  }
}

}  // namespace

std::string json_text(Json json) {
  replace_invalid_strings(json);
  return dump(json);
}

void write_json_text(Json json, const TextSink& sink) {
  replace_invalid_strings(json);
  dump_in_pieces(json, "", sink);
}

Console::Console(int out_fd, int err_fd)
    : out_fd_(out_fd),
      err_fd_(err_fd),
      escapes_names_(::isatty(out_fd) != 0),
      out_terminal_(is_terminal(out_fd)),
      err_terminal_(is_terminal(err_fd)) {}

Console::~Console() { flush(); }

bool Console::use_color(bool terminal) const {
  const char* no_color = std::getenv("NO_COLOR");
  return terminal && !json_ && !color_disabled_ && (no_color == nullptr || *no_color == '\0');
}

void Console::out(std::string_view text) {
  if (json_ && escapes_names_) return write_out(escape_controls_in_json(text));
  write_out(text);
}

void Console::write_out(std::string_view text) {
  if (out_errno_ != 0) return;
  if (text.size() >= kBufferBytes) {
    flush();
    if (out_errno_ == 0) out_errno_ = write_all(out_fd_, text);
    return;
  }
  buffer_ += text;
  if (buffer_.size() >= kBufferBytes) flush();
}

void Console::print_json(Json json) { line(json_text(std::move(json))); }

void Console::print_json(Json json, std::string_view key, JsonArrayBuffer elements) {
  line(std::move(elements).insert_into(json_text(std::move(json)), key));
}

void Console::flush() {
  if (buffer_.empty()) return;
  if (out_errno_ == 0) out_errno_ = write_all(out_fd_, buffer_);
  buffer_.clear();
}

void Console::err(std::string_view text) {
  flush();  // keeps the order of the two streams on a terminal
  // A failure is ignored, because there is nowhere to report it.
  write_all(err_fd_, text);
}

std::string Console::name(std::string_view bytes) const {
  return escapes_names_ ? escape_for_terminal(bytes) : std::string(bytes);
}

std::string Console::styled(Style style, std::string_view text) const {
  if (style == Style::plain || !use_color(out_terminal_)) return std::string(text);
  return fmt::format("{}{}\x1b[0m", ansi_code(style), text);
}

ExitCode Console::report(std::string_view command, const Error& error) {
  // The usual hint may advise to try again.
  if (error.effect == Effect::unknown) {
    return report(command, error, "check the path before you repeat the command; `doctor` tests every mount");
  }
  if (error.sys_errno == ENOMEM) return report(command, error, /*hint=*/"");  // no mount is full
  if (error.sys_errno == EUSERS) return report(command, error, /*hint=*/"");  // see SoleWriterLock
  // An error about locks gives its own advice, and the storage is not read-only.
  if (error.sys_errno == ENOLCK) return report(command, error, /*hint=*/"");
  return report(command, error, hint_for(error.code));
}

ExitCode Console::report(std::string_view command, const Error& error, std::string_view hint) {
  const ExitCode code = exit_code_of(error.code);
  // To the interrupted code, a signal looks like a timeout.
  const bool is_interruption =
      stop_requested() && (error.code == ErrorCode::timeout || error.code == ErrorCode::would_block);
  if (is_interruption && error.effect == Effect::none) return code;
  const std::string_view operation = command == "mv" ? "move" : "command";
  if (json_) {
    Json json = {{"command", command}, {"kind", kind_name(error.code)}};
    add_name(json, "message", error.detail(operation));
    if (error.effect != Effect::none) json["effect"] = effect_name(error.effect);
    if (!hint.empty()) json["hint"] = hint;
    json["exit_code"] = static_cast<int>(code);
    err(escape_controls_in_json(json_text({{"error", std::move(json)}})) + "\n");
    return code;
  }
  const bool color = use_color(err_terminal_);
  const bool omit_kind = error.code == ErrorCode::config || error.code == ErrorCode::invalid_argument ||
                         error.sys_errno == ENOMEM ||
                         error.sys_errno == ESRCH;  // no process is running, which is no failure of a provider
  const std::string message = omit_kind ? error.detail(operation) : error.text(operation);
  // A configuration error has one line per problem. Each line gets the prefix.
  std::string text;
  for (const std::string_view message_line : split_text(message, '\n')) {
    text += fmt::format("{}ragfs: {}{}: {}\n", color ? ansi_code(Style::bad) : "", command, color ? "\x1b[0m" : "",
                        escape_for_terminal(message_line));
  }
  if (!hint.empty()) text += fmt::format("  {}\n", escape_lines(hint));
  err(text);
  return code;
}

ExitCode Console::report(std::string_view command, ErrorCode code, std::string message) {
  return report(command, Error{code, std::move(message), 0});
}

void Console::warn(std::string_view command, std::string_view message) {
  err(fmt::format("ragfs: {}: warning: {}\n", command, escape_for_terminal(message)));
}

ExitCode Console::finish(ExitCode code) {
  flush();
  if (out_errno_ == 0 || out_errno_ == EPIPE) return code;
  const int error = out_errno_;
  out_errno_ = EPIPE;  // do not report the error again
  report("output", Error{ErrorCode::io, fmt::format("standard output: {}", std::strerror(error)), error});
  return code == ExitCode::ok ? ExitCode::io : code;
}

}  // namespace ragfs::cli
