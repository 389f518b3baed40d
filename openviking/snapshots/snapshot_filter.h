// SnapshotFilter decides which files of an account a snapshot leaves out: OpenViking's built-in exclusions, and the
// rules in the account's .ovgitignore. The syntax is described in OpenViking's guide "Snapshots".
//
// Paths are relative to the account's root, without a leading '/'.
// Thread-safety: immutable after parse().
#pragma once

#include <string_view>
#include <vector>

#include "openviking/client/client_error.h"
#include "ragfs/fs/search/glob_pattern.h"

namespace ragfs::openviking {

class SnapshotFilter {
 public:
  static constexpr std::string_view kIgnoreFile = ".ovgitignore";
  static constexpr size_t kMaxIgnoreFileBytes = 64 << 10;

  // Parses the contents of .ovgitignore. Unlike git, it rejects an invalid rule, because skipping the rule could put
  // secrets into a snapshot. Errors: AGFSInvalidOperationError.
  static ClientResult<SnapshotFilter> parse(std::string_view text);

  // True for work areas, lock files and derived data such as abstracts and vector indexes.
  static bool is_built_in_exclusion(std::string_view file);
  // True if a rule matches the file or one of its ancestors. The ignore file itself is never ignored.
  bool is_ignored(std::string_view file) const;

 private:
  struct Rule {
    GlobPattern pattern;
    bool directories_only = false;
  };
  std::vector<Rule> rules_;
};

}  // namespace ragfs::openviking
