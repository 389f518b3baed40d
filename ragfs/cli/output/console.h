// Console: writes the standard output and standard error of a command.
//
// Colors and escaped file names are used only on a terminal; NO_COLOR and --no-color disable colors there too. A closed
// pipe (`| head`) ends the output silently. Any other write error, such as a full disk, fails the command.
// Thread safety: not synchronized.
#pragma once

#include <string>
#include <string_view>

#include "ragfs/cli/exit_code.h"
#include "ragfs/error.h"
#include "ragfs/json/json.h"

namespace ragfs::cli {

enum class Style : uint8_t { plain, directory, other, good, bad, warn, dim, match };

// Serializes `json` for --json. Each byte of a string value that is not valid UTF-8 becomes U+FFFD.
std::string json_text(Json json);
// The same in pieces, for strings of any length.
void write_json_text(Json json, const TextSink& sink);

class Console {
 public:
  // Does not take ownership of the file descriptors.
  Console(int out_fd, int err_fd);
  ~Console();
  Console(const Console&) = delete;
  Console& operator=(const Console&) = delete;

  void set_json(bool json) { json_ = json; }
  void set_color_disabled(bool disabled) { color_disabled_ = disabled; }

  bool json() const { return json_; }
  bool out_is_terminal() const { return out_terminal_; }
  bool err_is_terminal() const { return err_terminal_; }

  // Writes to standard output through a buffer. Drops all text after a write has failed.
  void out(std::string_view text);
  void line(std::string_view text) {
    out(text);
    out("\n");
  }
  void flush();
  void print_json(Json json);
  // Writes `json` as one line, with `elements` in its empty array `key`.
  void print_json(Json json, std::string_view key, JsonArrayBuffer elements);
  void err(std::string_view text);
  // True once a write to standard output has failed. A long-running command should then stop.
  bool out_closed() const { return out_errno_ != 0; }

  // Returns a file name or a line of a file for standard output: escaped on a terminal, unchanged otherwise.
  std::string name(std::string_view bytes) const;
  // Returns `text` with color codes if standard output uses colors.
  std::string styled(Style style, std::string_view text) const;

  // Prints "ragfs: COMMAND: MESSAGE" and a hint, or a JSON object, to standard error. Returns the error's exit code.
  ExitCode report(std::string_view command, const Error& error);
  // The same with another hint, which may be empty.
  ExitCode report(std::string_view command, const Error& error, std::string_view hint);
  ExitCode report(std::string_view command, ErrorCode code, std::string message);
  void warn(std::string_view command, std::string_view message);

  // Flushes standard output and returns `code`. A write error other than a closed pipe is reported, and turns
  // ExitCode::ok into ExitCode::io.
  ExitCode finish(ExitCode code);

 private:
  bool use_color(bool terminal) const;
  void write_out(std::string_view text);

  const int out_fd_;
  const int err_fd_;
  const bool escapes_names_;  // unlike out_terminal_, also true with TERM=dumb
  const bool out_terminal_;
  const bool err_terminal_;
  bool json_ = false;
  bool color_disabled_ = false;
  int out_errno_ = 0;
  std::string buffer_;
};

}  // namespace ragfs::cli
