// Ends the program with a message if a background thread runs out of memory or cannot start another thread.
//
// Such a thread may have left shared state half changed, so the process must not continue. It exits like a killed
// process, without running destructors. Only the program does this, because a library must not replace the handler of
// its host.
// Thread safety: call it once, before the first thread starts.
#pragma once

namespace ragfs::cli {

void report_exhaustion_at_terminate();

}  // namespace ragfs::cli
