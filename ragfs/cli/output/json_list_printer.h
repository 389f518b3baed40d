// JsonListPrinter: prints a JSON object with one long array, while the elements are still being found.
//
// The first MiB is held back. A command that fails before finish() therefore usually prints nothing, and never a
// complete document.
// Thread safety: not synchronized.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "ragfs/cli/output/console.h"
#include "ragfs/context.h"

namespace ragfs::cli {

class JsonListPrinter {
 public:
  // The fields of `first`, which must have at least one, precede the array `key`.
  JsonListPrinter(Console& console, Json first, std::string_view key);

  // Returns false if `deadline` has cut the output short. The command must then fail.
  bool add(Json element, Deadline deadline);
  void add(Json element);
  // The fields of `rest`, which must have at least one, follow the array.
  void finish(Json rest);

 private:
  Console& console_;
  std::string pending_;
  bool is_empty_ = true;
};

}  // namespace ragfs::cli
