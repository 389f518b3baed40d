#include "ragfs/durability.h"

#include <fmt/format.h>

namespace ragfs {

Result<Durability> parse_durability(std::string_view text) {
  for (const Durability durability : {Durability::none, Durability::atomic, Durability::sync}) {
    if (text == durability_name(durability)) return durability;
  }
  return fail(ErrorCode::config,
              fmt::format("durability: \"{}\" is not allowed; one of sync, atomic, none is expected", text));
}

std::string_view durability_name(Durability durability) {
  if (durability == Durability::sync) return "sync";
  return durability == Durability::atomic ? "atomic" : "none";
}

}  // namespace ragfs
