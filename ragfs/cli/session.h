// Session: the state shared by the commands of one process: the console, the global options, and the Instance, which is
// opened on first use.
// Thread safety: not synchronized.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "ragfs/cli/output/console.h"
#include "ragfs/config.h"
#include "ragfs/config/loader.h"
#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/path.h"
#include "ragfs/runtime/admin/admin.h"
#include "ragfs/runtime/instance.h"
#include "ragfs/runtime/tree/tree_choice.h"

namespace ragfs::cli {

struct GlobalOptions : TreeChoice {
  std::string account = "default";  // of viking:// paths
  std::string server;               // the URL of a running `ragfs serve`
  std::string token_file;           // contains the access token for `server`; "" = use $RAGFS_TOKEN
  bool json = false;
  bool no_color = false;
  double timeout_s = 0;  // 0 = none
  bool bypass_cache = false;
  std::string log_format;  // of `serve`; overrides log.format; "" = as configured
};

class Session {
 public:
  // `program` is argv[0], for use in suggested commands. `console` must outlive the session.
  explicit Session(Console& console, std::string program = "ragfs") : console_(console), program_(std::move(program)) {}
  ~Session();
  Session(const Session&) = delete;
  Session& operator=(const Session&) = delete;

  Console& console() { return console_; }
  GlobalOptions& options() { return options_; }
  // Returns the start of a shell command that opens the same tree, such as "ragfs --root DIR".
  std::string command_prefix() const;

  // True inside `ragfs shell`: commands share the Instance and its cache.
  bool in_shell() const { return in_shell_; }
  void set_in_shell() { in_shell_ = true; }
  // Call it before instance(). Only a shell and a long-running command watch local directories for changes.
  void set_long_running() { is_long_running_ = true; }
  // Like set_long_running(), but the mounts are also compared with their backups, which claims new ones.
  void set_serving() {
    is_long_running_ = true;
    mirror_start_ = MirrorStart::at_once;
  }
  // Call it before instance(). See CacheConfig::waits_for_engine.
  void set_waits_for_engine() { waits_for_engine_ = true; }

  // Returns the configuration file or --root without its password, for messages.
  std::string source() const;
  // Returns --server, else "" if --root, --config or a shell selects a tree, else $RAGFS_SERVER, else "".
  std::string server_url() const;
  // Loads the configuration from the first of --root, --config, $RAGFS_CONFIG and ./ragfs.yaml, and applies
  // --durability. `mounts` says whether a configuration without mounts is an error.
  // Errors: config; invalid_argument if there is no configuration, or an option is unusable.
  Result<Config> load(MountsNeeded mounts = MountsNeeded::yes) const;
  // Returns the instance, which the session owns. Creates --cache-dir. Errors: those of load() and Instance::open().
  // If this call opens the instance, it first passes the configuration to `prepare`.
  Result<Instance*> instance(const std::function<void(Config&)>& prepare = {});
  // Returns the administrative operations of instance(), with the same errors.
  Result<const Admin*> admin();

  // Prints the warnings of the configuration, once per session. instance() must have succeeded.
  void report_config_warnings(std::string_view command);

  // Returns the context for one command. Its timeout starts now.
  Context context() const;

 private:
  Result<Config> load_without_overrides(MountsNeeded mounts) const;
  Console& console_;
  const std::string program_;
  GlobalOptions options_;
  bool in_shell_ = false;
  bool is_long_running_ = false;
  MirrorStart mirror_start_ = MirrorStart::with_first_write;
  bool waits_for_engine_ = false;
  bool warnings_reported_ = false;
  mutable std::optional<Result<Config>> piped_config_;  // a pipe can be read only once
  std::unique_ptr<Instance> instance_;
  std::unique_ptr<Admin> admin_;
};

}  // namespace ragfs::cli
