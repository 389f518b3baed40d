// OwnershipRecord: says which primary a backup belongs to, and which of its paths the mirror may replace or remove.
//
// A rule marks a subtree as owned or as unrelated. The nearest rule at or above a path applies, and a path without one
// is unrelated. docs/internals/formats.md describes the encoding.
// Thread safety: a value type.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/error.h"
#include "ragfs/path.h"

namespace ragfs {

class OwnershipRecord {
 public:
  static constexpr size_t kMaxBytes = size_t{64} << 20;  // of the encoding

  // Errors: invalid_data.
  static Result<OwnershipRecord> decode(std::string_view bytes);
  std::string encode() const;

  uint64_t primary_id() const { return primary_id_; }
  void set_primary_id(uint64_t id) { primary_id_ = id; }

  bool owns(PathView path) const;
  // Whether it owns `path` and everything below it.
  bool owns_subtree(PathView path) const;
  // Returns the prefix of `path` that has the nearest rule, or else its first component.
  PathView boundary(PathView path) const;
  // The owned entries of the root directory.
  std::vector<Path> owned_roots() const;

  // Replaces all rules at and below `path`, which must not be the root.
  void set_owned(PathView path, bool owned);

  friend bool operator==(const OwnershipRecord&, const OwnershipRecord&) = default;

 private:
  uint64_t primary_id_ = 0;
  std::map<std::string, bool, std::less<>> rules_;  // by path; true = owned
};

}  // namespace ragfs
