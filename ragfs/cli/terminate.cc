#include "ragfs/cli/terminate.h"

#include <unistd.h>

#include <cstdlib>
#include <exception>
#include <new>
#include <string_view>
#include <system_error>

#include "ragfs/base/exhaustion.h"
#include "ragfs/cli/exit_code.h"

namespace ragfs::cli {
namespace {

// Allocates nothing.
[[noreturn]] void exit_with_reason(std::string_view reason) {
  for (const std::string_view part : {std::string_view("ragfs: stopped: "), reason, std::string_view("\n")}) {
    if (::write(STDERR_FILENO, part.data(), part.size()) < 0) break;
  }
  std::_Exit(static_cast<int>(ExitCode::io));
}

[[noreturn]] void on_terminate() {
  try {
    if (const std::exception_ptr exception = std::current_exception()) std::rethrow_exception(exception);
  } catch (const std::bad_alloc&) {
    exit_with_reason(kOutOfMemoryMessage);
  } catch (const std::system_error& error) {
    if (error.code() == std::errc::resource_unavailable_try_again) exit_with_reason(error.what());
  } catch (...) {  // Any other exception is a defect, for which the usual report and a core dump are needed.
  }
  __gnu_cxx::__verbose_terminate_handler();
  std::abort();
}

}  // namespace

void report_exhaustion_at_terminate() { std::set_terminate(on_terminate); }

}  // namespace ragfs::cli
