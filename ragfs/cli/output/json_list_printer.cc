#include "ragfs/cli/output/json_list_printer.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>
#include <utility>

namespace ragfs::cli {

JsonListPrinter::JsonListPrinter(Console& console, Json first, std::string_view key)
    : console_(console), pending_(json_text(std::move(first))) {
  pending_.pop_back();  // the closing brace
  pending_ += fmt::format(",\"{}\":[", key);
}

void JsonListPrinter::add(Json element) { add(std::move(element), Deadline::never()); }

bool JsonListPrinter::add(Json element, Deadline deadline) {
  constexpr size_t kHeldBackBytes = 1 << 20;
  if (!std::exchange(is_empty_, false)) pending_ += ',';
  bool is_in_time = true;
  write_json_text(std::move(element), [&](std::string_view piece) {
    is_in_time = !deadline.expired();
    if (!is_in_time) return false;
    pending_ += piece;
    if (pending_.size() >= kHeldBackBytes) console_.out(std::exchange(pending_, {}));
    return !console_.out_closed();
  });
  return is_in_time;
}

void JsonListPrinter::finish(Json rest) { console_.line(pending_ + "]," + json_text(std::move(rest)).substr(1)); }

}  // namespace ragfs::cli
