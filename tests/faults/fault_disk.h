// FaultDisk: a real file system on a loop device, into which a test can inject device failures.
//
// The loop device is backed by an image file, either directly or through nbdkit filters and nbdfuse. This requires
// root, loop devices and, for nbdkit, FUSE. The destructor undoes all mounts and stops all processes.
//
// Thread-safety: one thread at a time.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "ragfs/error.h"

namespace ragfs::faults {

// Runs a shell command and returns its exit status. If `output` is set, it receives stdout and stderr.
int shell(const std::string& command, std::string* output = nullptr);

class FaultDisk {
 public:
  struct Options {
    std::string file_system = "xfs";  // xfs, ext4, btrfs, or tmpfs (which has no device)
    std::string mkfs_options;
    std::string mount_options;
    uint64_t size_bytes = uint64_t{400} << 20;
    bool can_hang = false;   // enables hang() and resume(); uses nbdkit
    bool can_die = false;    // enables kill_device(); uses nbdkit
    bool can_drop = false;   // enables drop_writes(); uses nbdkit
    int write_delay_ms = 0;  // latency added to each device write; uses nbdkit
  };
  // Errors: not_supported; the message names the missing prerequisite.
  static Result<std::unique_ptr<FaultDisk>> make(const Options& options);
  ~FaultDisk();
  FaultDisk(const FaultDisk&) = delete;
  FaultDisk& operator=(const FaultDisk&) = delete;

  // An initially empty directory on the file system.
  std::string directory() const { return mount_point() + "/cache"; }
  std::string mount_point() const { return base_ + "/mount"; }

  // Forces a file system shutdown, as after a journal error.
  bool shut_down();
  // Makes all further device requests fail with EIO. Requires can_die.
  void kill_device();
  // Makes the device acknowledge and discard all further writes. Requires can_drop.
  void drop_writes();
  // Blocks all device requests until resume(). Requires can_hang.
  bool hang() { return control('p', 'P'); }
  bool resume() { return control('r', 'R'); }
  // Makes ext4 report a metadata error. The mount option errors=... determines the effect.
  bool trigger_ext4_error();
  bool freeze();
  bool thaw();
  bool unmount();
  bool mount() { return mount(options_.mount_options); }
  bool mount(const std::string& mount_options);
  // For remount_with_bad(), which remounts with these byte ranges unreadable. Only whole 64 KiB blocks are affected,
  // because nbdkit's cow filter reads in that unit. Not available with can_die or can_hang.
  struct Range {
    uint64_t offset = 0;
    uint64_t bytes = 0;
  };
  bool remount_with_bad(const std::vector<Range>& ranges);
  // Returns the file's byte ranges on the device.
  std::vector<Range> extents_of(const std::string& path);

 private:
  explicit FaultDisk(Options options) : options_(std::move(options)) {}
  bool serve(const std::string& filters, const std::string& parameters);
  // Serves the image with nbdkit's eval plugin. Writes are discarded once the file "drop" exists.
  bool serve_by_script();
  // Exposes nbdkit's export as the file base_/nbd/nbd.
  bool mount_served();
  bool control(char command, char reply);
  bool attach(const std::string& file);
  void detach();
  std::string image() const { return base_ + "/image"; }

  const Options options_;
  std::string base_;
  std::string loop_;
  std::string nbdkit_pid_;
  bool served_ = false;
  bool frozen_ = false;
};

}  // namespace ragfs::faults
