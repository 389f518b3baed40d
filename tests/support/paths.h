// Shorthand for path literals in tests.
// Thread safety: no state.
#pragma once

#include <string_view>

#include "ragfs/path.h"

namespace ragfs {

// Returns a view of `text`, which must be a normalized path and must outlive the result.
inline PathView P(std::string_view text) { return PathView::from_normal(text); }

}  // namespace ragfs
