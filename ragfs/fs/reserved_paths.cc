#include "ragfs/fs/reserved_paths.h"

#include <fmt/format.h>

#include "ragfs/fs/names.h"

namespace ragfs {

bool is_reserved_path(PathView path) {
  for (; !path.is_root(); path = path.parent()) {
    if (is_internal_name(path.name()) || is_guard_path(path)) return true;
  }
  return false;
}

std::unexpected<Error> fail_reserved(PathView path) {
  return fail_client_safe(ErrorCode::invalid_operation,
                          fmt::format("{} is reserved for an internal file; use another name", path.text()));
}

}  // namespace ragfs
