// IgnoreRules: the parsed rules of one .gitignore or .ignore file.
//
// grep uses them to skip files. They are not access control: an ignored file can still be read.
// Thread safety: immutable after parse().
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/fs/search/glob_pattern.h"
#include "ragfs/fs/search/search_budget.h"

namespace ragfs {

struct IgnoreSyntax {
  bool match_bytes = false;    // '?' and a class match one byte, as in Git and upstream, instead of one character
  bool skip_anchored = false;  // for paths outside the directory that the rules belong to
};

class IgnoreRules {
 public:
  static constexpr size_t kMaxRules = 10'000;
  static constexpr uint64_t kMaxBytes = uint64_t{4} << 20;  // of all ignore files that apply to one directory

  IgnoreRules() = default;
  // Skips invalid patterns, as git does. Check is_truncated() before using the result.
  static IgnoreRules parse(std::string_view text, IgnoreSyntax syntax = {});

  enum class Verdict : uint8_t { none, ignore, keep };
  // The last rule that matches decides. `rel_path` is relative to the directory that holds the file.
  // Matching is charged to `budget`, if given. Discard the verdict if the budget is then exhausted or has timed out.
  Verdict evaluate(std::string_view rel_path, bool is_dir, SearchBudget* budget = nullptr) const;
  bool empty() const { return rules_.empty(); }
  // True if parse() stopped because the file has more than kMaxRules rules.
  bool is_truncated() const { return rules_.size() > kMaxRules; }

 private:
  struct Rule {
    GlobPattern pattern;
    bool keep = false;       // "!pattern"
    bool only_dirs = false;  // "pattern/"
  };
  std::vector<Rule> rules_;
  bool match_bytes_ = false;
};

// The user's global Git ignore file, for one local mount. As in ripgrep, its rules belong to the working directory.
struct GlobalIgnore {
  IgnoreRules rules;
  IgnoreRules unanchored_rules;
  std::string working_dir;  // host paths that end with '/'
  std::string mount_dir;

  // As IgnoreRules::evaluate(), for a path in the mount.
  IgnoreRules::Verdict evaluate(PathView path, bool is_dir, SearchBudget* budget) const;
};

}  // namespace ragfs
