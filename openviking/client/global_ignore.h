// The user's global Git ignore file, which upstream's grep applies to local directories.
//
// Thread safety: immutable. The constructor reads the environment, which must not change meanwhile.
#pragma once

#include <string>

#include "ragfs/error.h"
#include "ragfs/fs/search/ignore_rules.h"

namespace ragfs::openviking {

class GlobalIgnoreFile {
 public:
  GlobalIgnoreFile();

  // Reads the file that core.excludesFile names, or else ~/.config/git/ignore. An unreadable file has no rules. The
  // caller sets GlobalIgnore::mount_dir. Errors: invalid_operation if it exceeds the limits of IgnoreRules.
  Result<GlobalIgnore> read() const;

 private:
  std::string find_path() const;

  const std::string home_;
  const std::string git_dir_;
};

}  // namespace ragfs::openviking
