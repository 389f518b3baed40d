// OwnershipRecord: says which primary a backup belongs to, and which of its paths the mirror may replace or remove.
//
// A rule marks a subtree as owned, or a directory as shared with other programs. The root is always shared. An entry of
// a shared directory that has no rule is unrelated. docs/internals/formats.md describes the encoding.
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

  // Whether it owns `path` and everything below it.
  bool owns(PathView path) const;
  bool is_shared(PathView path) const;
  // Returns the longest prefix of `path` that is an entry of a shared directory.
  PathView boundary(PathView path) const;
  // The owned entries of the shared directories at and below `dir`.
  std::vector<Path> owned_roots(PathView dir = {}) const;

  // These replace all rules at and below `path`. They do nothing unless it is an entry of a shared directory.
  void set_owned(PathView path, bool owned);
  void set_shared(PathView path);

  friend bool operator==(const OwnershipRecord&, const OwnershipRecord&) = default;

 private:
  // Returns false if `path` cannot have a rule.
  bool erase_rules(PathView path);

  uint64_t primary_id_ = 0;
  std::map<std::string, bool, std::less<>> rules_;  // by path; true = owned, false = shared
};

}  // namespace ragfs
