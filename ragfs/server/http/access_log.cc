#include "ragfs/server/http/access_log.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>
#include <utility>

#include "ragfs/base/terminal_text.h"
#include "ragfs/base/time_text.h"
#include "ragfs/clock.h"
#include "ragfs/server/routes/reply.h"

namespace ragfs::server {
namespace {

Json access_fields(const AccessEntry& entry) {
  Json json;
  json["remote"] = entry.remote;
  if (entry.caller != 0) json["token"] = entry.caller;  // the token's number, never the secret
  if (!entry.account.empty()) json["account"] = entry.account;
  json["method"] = entry.method;
  json["route"] = entry.route;
  if (!entry.path.empty()) json["path"] = entry.path;
  json["status"] = entry.status;
  json["bytes_in"] = entry.bytes_in;
  json["bytes_out"] = entry.bytes_out;
  const int64_t duration_us = entry.duration_ns / 1000;
  json["ms"] = static_cast<double>(duration_us) / 1000.0;
  if (!entry.complete) json["complete"] = false;
  return json;
}

}  // namespace

Result<std::unique_ptr<AccessLog>> AccessLog::open(const std::string& file, std::string_view format) {
  constexpr size_t kBufferBytes = 4 << 20;
  auto log = std::make_unique<AccessLog>();
  if (file.empty()) return log;
  auto writer = LogWriter::open({.file = file == "-" ? "" : file, .mode = 0640, .buffer_bytes = kBufferBytes});
  if (!writer) return std::unexpected(error_from_errno(writer.error().sys_errno, "server.access_log: " + file));
  log->replace({*std::move(writer), format == "json"});
  return log;
}

AccessLog::Output AccessLog::output() const {
  const MutexLock lock(mutex_);
  return output_;
}

void AccessLog::replace(Output next) {
  {
    const MutexLock lock(mutex_);
    std::swap(output_, next);
    enabled_ = output_.writer != nullptr;
    if (next.writer != nullptr) lost_earlier_ += next.writer->lost();
  }
  if (next.writer != nullptr) next.writer->flush();
}

void AccessLog::add(const AccessEntry& entry) {
  const Output out = output();
  if (out.writer == nullptr) return;
  const std::string time = format_rfc3339(Clock::system().wall_ns(), TimeFraction::unless_zero);
  const char* const level = entry.status >= 500 ? "error" : "info";
  const Json fields = access_fields(entry);
  std::string line;
  if (out.is_json) {
    line = fmt::format("{{\"time\":\"{}\",\"level\":\"{}\",\"action\":\"request\",{}", time, level,
                       dump(fields).substr(1));
  } else {
    line = fmt::format("{} {} action=request", time, level);
    // Strings are quoted as in JSON, so a path cannot forge a field or a line.
    for (const auto& field : fields.items()) line += fmt::format(" {}={}", field.key(), dump(field.value()));
  }
  out.writer->write(LogLevel::info, escape_controls_in_json(line));
}

void AccessLog::flush() {
  if (const Output out = output(); out.writer != nullptr) out.writer->flush();
}

Result<void> AccessLog::reopen() {
  const Output out = output();
  return out.writer == nullptr ? Result<void>() : out.writer->reopen();
}

uint64_t AccessLog::lost() const {
  const MutexLock lock(mutex_);
  return lost_earlier_ + (output_.writer == nullptr ? 0 : output_.writer->lost());
}

}  // namespace ragfs::server
