// The files through which the command line finds the running processes of a user.
//
// Each process has two files in a private directory: NAME.sock, its control socket, and NAME.json, a ProcessRecord. The
// record tells a client which trees the process serves, so an unrelated process that hangs delays nobody. It is written
// after the socket listens. A record whose socket refuses connections is therefore left from a process that has died.
// Thread-safety: the functions may be called from any thread and any process.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <string>
#include <vector>

#include "ragfs/error.h"

namespace ragfs {

struct RecordedMount {
  std::string path;
  std::string type;
  std::string detail;    // see MountStatus
  std::string identity;  // the backend identity; "" for a control backend

  bool operator==(const RecordedMount&) const = default;
};

struct ProcessRecord {
  int64_t pid = 0;
  std::string program;      // such as "ragfs serve"
  std::string config_file;  // the canonical path of the file that lists its mounts; "" = none
  std::vector<RecordedMount> mounts;
};

struct RunningProcess {
  ProcessRecord record;
  std::string socket_path;
  uid_t user = 0;  // the owner of the socket's directory
};

// Returns the directories in which a process may register, in order of preference.
std::vector<std::string> registry_directories();

// Creates `directory` if necessary, removes the files of dead processes from it, and returns an unused path in it.
// The functions below take that path as `base`, and add the suffixes to it.
// Errors: those of mkdir(2); permission_denied if another user owns the directory or can write to it.
Result<std::string> new_registry_entry(const std::string& directory);
std::string socket_path_of(const std::string& base);
// Replaces the record atomically. Errors: those of writing a file.
Result<void> write_process_record(const std::string& base, const ProcessRecord& record);
// True if both files exist.
bool is_registered(const std::string& base);
void remove_registry_entry(const std::string& base);

// Returns the processes of this user, and for root also those in /run/ragfs, sorted by process ID. Removes the files of
// dead processes. Does not wait for any process.
std::vector<RunningProcess> running_processes();

// Returns the value of ProcessRecord::config_file for `file`; "" unless it is a regular file.
std::string canonical_config_file(const std::string& file);

}  // namespace ragfs
