// The figures of `ragfs stats`, computed from the totals that the operation "status" returns, and their text.
//
// The functions throw Json::exception if a status is malformed. A process of an older release reports fewer members.
// Its summary lacks those figures, so that the command still shows its version during an upgrade.
// Thread safety: not synchronized.
#pragma once

#include <string>

#include "ragfs/cli/output/console.h"
#include "ragfs/json/json.h"

namespace ragfs::cli {

// Returns the activity between two results of "status". If `before` is null, that is the activity since the start.
Json summarize_status(const Json& before, const Json& now);

// Prints the summary of the time since the start.
void print_status_summary(Console& console, const Json& summary);
// Prints one line for each element of the member "problems" of a summary or of "cache/stats", and one for its hint.
void print_problems(Console& console, const Json& result);

// The headings of the table of `stats --watch`, and the row of one summary.
std::string status_table_header();
std::string status_table_row(const std::string& time, const std::string& pid, const Json& summary);

}  // namespace ragfs::cli
