#include "ragfs/fuse/fuse_mount.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <array>
#include <unordered_set>

#include "ragfs/base/result_macros.h"
#include "ragfs/base/thread.h"
#include "ragfs/fuse/handlers.h"
#include "ragfs/fuse/libfuse.h"
#include "ragfs/runtime/metrics/metrics_page.h"

namespace ragfs::fuse {
namespace {

std::string libfuse_options(const MountOptions& options) {
  std::string text = "-osubtype=ragfs,fsname=";
  for (const char c : options.source) {
    if (c == ',' || c == '\\') text += '\\';
    text += c;
  }
  if (!options.kernel_options.empty()) text += "," + options.kernel_options;
  if (options.read_only) text += ",ro";
  // default_permissions makes the kernel check the permission bits. Use it only if other users have access, because it
  // costs one request for each component of a path.
  if (options.allow_other) text += ",allow_other,default_permissions";
  return text;
}

fuse_session* new_session(MountParts& parts) {
  std::string program = "ragfs";
  std::string options = libfuse_options(parts.options);
  std::array<char*, 3> words = {program.data(), options.data(), nullptr};
  fuse_args arguments = FUSE_ARGS_INIT(2, words.data());
  const fuse_lowlevel_ops handlers = request_handlers();
  fuse_session* const session = fuse_session_new(&arguments, &handlers, sizeof handlers, &parts);
  fuse_opt_free_args(&arguments);
  return session;
}

// Returns the device number of the file system at `directory`, or 0 after an error. It sends no FUSE request.
dev_t device_at(const std::string& directory) {
  struct statx status = {};
  if (::statx(AT_FDCWD, directory.c_str(), AT_STATX_DONT_SYNC, /*mask=*/0, &status) != 0) return 0;
  return makedev(status.stx_dev_major, status.stx_dev_minor);
}

// Returns whether the kernel is still connected to this mount, which it is until an unmount is complete. After an
// unmount, no page that was changed through mmap() is left to fetch, because the kernel has sent them all. A file may
// still seem to be open then, because the kernel may omit the RELEASE request for the last open file.
bool is_connected(fuse_session* session) {
  pollfd device = {.fd = fuse_session_fd(session), .events = 0, .revents = 0};
  return ::poll(&device, 1, /*timeout=*/0) <= 0;
}

// Ends the connection to the kernel, and keeps libfuse from unmounting the directory, which may belong to another mount
// by now. fuse_session_unmount() unmounts by path, unless poll() reports an error for the session's descriptor. This
// function therefore replaces that descriptor with a pipe that has no reader, for which poll() reports an error.
bool disconnect(fuse_session* session) {
  std::array<int, 2> ends = {};
  if (::pipe2(ends.data(), O_CLOEXEC) != 0) return false;
  const OwnedFd reader(PosixFiles::system(), ends[0]);
  const OwnedFd writer(PosixFiles::system(), ends[1]);
  return ::dup3(writer.get(), fuse_session_fd(session), O_CLOEXEC) >= 0;
}

struct MappedSyncResult {
  std::unordered_set<NodeId> reached;  // the files on which fsync() was called
  size_t failures = 0;
};

// Opens each file that a program may have mapped for writing, through the mount point, and calls fsync() on it. This
// function must run on a thread of its own, because it closes that thread's copies of the process's descriptors.
void fsync_through_mount(MountParts& parts, Deadline deadline, MappedSyncResult& result) {
  // Give this thread its own descriptor table, without /dev/fuse. The thread's system calls wait for replies from our
  // own mount, and no signal interrupts that wait. After a SIGKILL no reply comes, and the kernel ends the wait only
  // when /dev/fuse has been closed. If this thread kept /dev/fuse open, the process could therefore never exit.
  if (::close_range(STDERR_FILENO + 1, ~0U, CLOSE_RANGE_UNSHARE) != 0) return;
  for (const Node& node : parts.nodes.within(PathView())) {
    if (!node.file) continue;
    const File::Status status = node.file->status();
    if (!status.may_be_mapped) continue;
    // Skip a file that another writer has replaced or removed, because opening its path would no longer open this file.
    if (status.stored_state == StoredFile::State::superseded) continue;

    const std::string path = fmt::format("{}{}", parts.options.directory, node.path.text());
    const OwnedFd file(PosixFiles::system(), ::open(path.c_str(), O_RDONLY | O_CLOEXEC));
    // EIO indicates an outage of the storage, so skip the remaining files. It is more urgent that FuseMount::stop()
    // goes on to save the changes that are already in the staging directory.
    if (!file && errno == EIO) return;
    if (!file) continue;
    // If the open has revealed that another host changed the file, the descriptor refers to that host's version, which
    // is a new FUSE node. The fsync() then does not reach the mapped pages of `node`.
    if (node.file->status().stored_state != StoredFile::State::superseded) result.reached.insert(node.id);

    if (::fsync(file.get()) == 0) continue;
    // Do not count the failure if the file still needs an upload, because WriteBack::drain() retries and counts it.
    if (!needs_upload(node.file->status().state)) ++result.failures;
    if (deadline.expired()) return;
  }
}

// Logs a possible loss of data for each file that a program may have mapped for writing, except for the files in
// `reached`, on which fsync() was called. Returns the number of logged files.
size_t report_unreached_files(MountParts& parts, const std::unordered_set<NodeId>& reached) {
  size_t failures = 0;
  const auto missed = fail(ErrorCode::io, "the mount has stopped; changes through mmap(), if any, were not received");
  for (const Node& node : parts.nodes.within(PathView())) {
    if (!node.file || !node.file->status().may_be_mapped || reached.contains(node.id)) continue;
    parts.monitor.on_lost_write(node.path, missed.error());
    ++failures;
  }
  return failures;
}

// Makes the kernel send the pages that programs have changed through mmap(). This needs an fsync() of each file through
// the mount, because syncfs() does not wait for FUSE. Returns the number of files that could not be synced, except
// those whose upload WriteBack::drain() will retry.
size_t sync_mapped_files(MountParts& parts, bool is_at_mount_point) {
  const Deadline deadline = parts.tree.retry_deadline();
  MappedSyncResult result;
  if (is_at_mount_point) {
    Thread thread;
    if (thread.start("ragfs-fuse-sync", [&] { fsync_through_mount(parts, deadline, result); })) thread.join();
  }
  return result.failures + report_unreached_files(parts, result.reached);
}

}  // namespace

struct FuseMount::Impl : MountParts {
  using MountParts::MountParts;
  std::unique_ptr<fuse_session, decltype(&fuse_session_destroy)> session{nullptr, fuse_session_destroy};
  dev_t device = 0;

  // Whether this mount is still attached at its directory. After `umount --lazy` it is not, and another mount may be
  // there.
  bool is_at_mount_point() const { return device_at(options.directory) == device; }
};

Result<std::unique_ptr<FuseMount>> FuseMount::start(Instance& instance, MountOptions options) {
  auto impl = std::make_unique<Impl>(instance, std::move(options));
  Impl& parts = *impl;
  RAGFS_RETURN_IF_ERROR(parts.options.read_only ? Result<void>() : parts.staging.prepare());
  parts.session.reset(new_session(parts));
  if (!parts.session || fuse_session_mount(parts.session.get(), parts.options.directory.c_str()) != 0) {
    return fail(ErrorCode::config,
                fmt::format("cannot mount {}; see the message of libfuse above", parts.options.directory));
  }
  parts.device = device_at(parts.options.directory);
  parts.writers.start(parts.device);
  parts.monitor.on_start();
  std::unique_ptr<FuseMount> mount(new FuseMount(std::move(impl)));
  RAGFS_RETURN_IF_ERROR(parts.loop.start(parts.session.get(), parts.options.on_unmount));
  RAGFS_RETURN_IF_ERROR(parts.write_back.start());
  return mount;
}

FuseMount::FuseMount(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}

FuseMount::~FuseMount() { (void)stop(); }

Result<void> FuseMount::stop() {
  if (!impl_->session) return {};
  impl_->write_back.stop();
  size_t failures = is_connected(impl_->session.get()) ? sync_mapped_files(*impl_, impl_->is_at_mount_point()) : 0;
  impl_->loop.stop();
  failures += impl_->write_back.drain();
  if (impl_->is_at_mount_point() || disconnect(impl_->session.get())) fuse_session_unmount(impl_->session.get());
  impl_->session.reset();
  if (failures == 0) return {};
  return fail(ErrorCode::io,
              fmt::format("{} of the changed files could not be uploaded; see the log, and the data kept in {}",
                          failures, impl_->staging.directory()));
}

void FuseMount::add_metrics(MetricsPage& page) const {
  page.add("ragfs_fuse_requests_total", static_cast<double>(impl_->loop.requests()));
  page.add("ragfs_fuse_nodes", static_cast<double>(impl_->nodes.size()));
  impl_->monitor.add_metrics(page);
}

ComponentHealth FuseMount::health() const { return impl_->monitor.health(impl_->options.directory); }

}  // namespace ragfs::fuse
