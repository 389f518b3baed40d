// The command line of `ragfs mount`, and its form in /etc/fstab (docs/guides/mount.md).
// Thread safety: not synchronized.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/cli/exit_code.h"
#include "ragfs/cli/options/storage_options.h"
#include "ragfs/cli/session.h"

namespace ragfs::cli {

struct MountCommandOptions {
  std::string directory;
  std::string staging_directory;  // "" = in the user's state directory
  bool background = false;
  bool read_only = false;
  bool read_write = false;
  IndexRisk accepted_risk = IndexRisk::none;
  bool allow_other = false;
  std::optional<uint32_t> uid;
  std::optional<uint32_t> gid;
  std::optional<uint32_t> file_mode;
  std::optional<uint32_t> dir_mode;
  std::vector<std::string> flags;  // of mount(8), such as "noexec"
};

// `session` must outlive the command.
void add_mount_command(Session& session, const TopLevelCommandAdder& add_command);

// For the type fuse.ragfs, mount(8) runs `ragfs SOURCE DIR -o OPTIONS` through mount.fuse3(8). Returns the equivalent
// arguments of `ragfs mount`. Returns any other arguments unchanged.
std::vector<std::string> translate_fstab_arguments(std::vector<std::string> arguments);

// Serves until the directory is unmounted, or SIGTERM or SIGINT arrives. Defined only if FUSE support is built.
ExitCode run_mount(Session& session, const MountCommandOptions& options);

}  // namespace ragfs::cli
