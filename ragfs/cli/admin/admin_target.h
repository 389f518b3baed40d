// AdminTarget: a process on which a command runs administrative operations (runtime/admin/admin.h).
// TargetFinder: selects the targets of a command.
//
// Thread safety: not synchronized.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/cli/admin/path_mapping.h"
#include "ragfs/cli/session.h"
#include "ragfs/json/json.h"
#include "ragfs/runtime/admin/process_registry.h"

namespace ragfs::cli {

struct AdminTarget {
  // Errors: those of the operation; timeout; network; serialization.
  std::function<Result<Json>(std::string_view operation, const Json& arguments, Deadline deadline)> call;
  PathMapping paths = PathMapping::identity();
  // The rest is set only for a local process that was found through its control socket.
  int64_t pid = 0;
  std::string program;
  std::string socket_path;
  std::vector<RecordedMount> mounts;
  bool lacks_cache = false;  // it has no cache, or its provider could not be started

  bool is_local_process() const { return pid != 0; }
  // Returns "process 123 (ragfs serve)".
  std::string label() const;
  // Returns `error` with the label in front, for a local process.
  Error labelled(Error error) const;
  // Adds the member "process" to the result of an operation, for a local process.
  void add_process_to(Json& result) const;
};

// Returns a target that calls `admin`, which must outlive it, in this process.
AdminTarget target_in_this_process(const Admin& admin);

// Returns the storage of `mount` in words, such as "BUCKET/PREFIX at ENDPOINT".
std::string describe_storage(const RecordedMount& mount);

// Returns a line for each tree that `processes` serve, for a hint. Each line starts with a line break.
std::string describe_served_trees(const std::vector<ProcessRecord>& processes);

class TargetFinder {
 public:
  // `session` must outlive this object.
  explicit TargetFinder(Session& session) : session_(session) {}

  // Returns the server of Session::server_url(), else the shell's own instance, else the local processes that serve the
  // session's tree, which may be none. A process that does not respond is included, and its calls fail at once.
  // Errors: those of Session::load() and ServerClient::create().
  Result<std::vector<AdminTarget>> find();

  // Reports that find() has returned no target, and names the processes that serve other trees.
  ExitCode report_none(std::string_view command) const;

 private:
  // Returns an empty mapping if the process does not serve the tree.
  PathMapping match(const ProcessRecord& process);
  // Opens the backend at the first call. Returns nothing if that fails, for example because its server is down.
  const std::optional<std::string>& identity_of(const MountConfig& mount);

  Session& session_;
  std::optional<Config> config_;
  std::map<std::string, std::optional<std::string>> identities_;  // by mount path
  std::vector<ProcessRecord> others_;                             // those that serve other trees, as of the last find()
};

}  // namespace ragfs::cli
