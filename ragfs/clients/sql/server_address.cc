#include "ragfs/clients/sql/server_address.h"

#include <fmt/format.h>

namespace ragfs::sql {

std::string ServerAddress::text(std::string_view scheme) const {
  return fmt::format("{}://{}@{}{}/{}", scheme, user, host, port == 0 ? "" : fmt::format(":{}", port), database);
}

}  // namespace ragfs::sql
