#include "ragfs/fuse/fuse_mount.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <array>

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
  // default_permissions costs one request for each component of a path.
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

// Makes the kernel send the pages that were changed through mmap(), and returns the number of failures. This takes an
// fsync() through the mount, because syncfs() does not wait for FUSE.
size_t sync_mapped_files(const MountParts& parts) {
  size_t failures = 0;
  const auto sync_all = [&] {
    // The wait for a reply is uninterruptible. If this thread kept /dev/fuse open, SIGKILL could not end the process.
    if (::close_range(STDERR_FILENO + 1, ~0U, CLOSE_RANGE_UNSHARE) != 0) return;
    for (const Node& node : parts.nodes.within(PathView())) {
      const File::Status status = node.file ? node.file->status() : File::Status();
      if (!status.may_be_mapped || status.is_outdated) continue;
      const std::string path = fmt::format("{}{}", parts.options.directory, node.path.text());
      const OwnedFd file(PosixFiles::system(), ::open(path.c_str(), O_RDONLY | O_CLOEXEC));
      if (!file && errno == EIO) return;  // in an outage, keeping the staged data is more urgent
      if (file && ::fsync(file.get()) != 0) ++failures;
    }
  };
  if (Thread thread; thread.start("ragfs-fuse-sync", sync_all)) thread.join();
  return failures;
}

}  // namespace

struct FuseMount::Impl : MountParts {
  using MountParts::MountParts;
  std::unique_ptr<fuse_session, decltype(&fuse_session_destroy)> session{nullptr, fuse_session_destroy};
};

Result<std::unique_ptr<FuseMount>> FuseMount::start(Instance& instance, MountOptions options) {
  auto impl = std::make_unique<Impl>(instance, std::move(options));
  Impl& parts = *impl;
  if (Result<void> ready = parts.options.read_only ? Result<void>() : parts.staging.prepare(); !ready) {
    return std::unexpected(std::move(ready.error()));
  }
  parts.session.reset(new_session(parts));
  if (!parts.session || fuse_session_mount(parts.session.get(), parts.options.directory.c_str()) != 0) {
    return fail(ErrorCode::config,
                fmt::format("cannot mount {}; see the message of libfuse above", parts.options.directory));
  }
  std::unique_ptr<FuseMount> mount(new FuseMount(std::move(impl)));
  if (Result<void> started = parts.loop.start(parts.session.get(), parts.options.on_unmount); !started) {
    return std::unexpected(std::move(started.error()));
  }
  return mount;
}

FuseMount::FuseMount(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}

FuseMount::~FuseMount() { (void)stop(); }

Result<void> FuseMount::stop() {
  if (!impl_->session) return {};
  size_t failures = sync_mapped_files(*impl_);
  impl_->loop.stop();
  for (const Node& node : impl_->nodes.within(PathView())) {  // no handler runs, so no locks are needed
    if (node.file && node.file->is_open() && !node.file->flush_remaining(node.path)) ++failures;
  }
  fuse_session_unmount(impl_->session.get());
  impl_->session.reset();
  if (failures == 0) return {};
  return fail(ErrorCode::io, fmt::format("{} of the open files could not be uploaded; their data is in {}", failures,
                                         impl_->staging.directory()));
}

void FuseMount::add_metrics(MetricsPage& page) const {
  page.add("ragfs_fuse_requests_total", static_cast<double>(impl_->loop.requests()));
  page.add("ragfs_fuse_nodes", static_cast<double>(impl_->nodes.size()));
  impl_->monitor.add_metrics(page);
}

ComponentHealth FuseMount::health() const { return impl_->monitor.health(impl_->options.directory); }

}  // namespace ragfs::fuse
