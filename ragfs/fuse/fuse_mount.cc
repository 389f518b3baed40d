#include "ragfs/fuse/fuse_mount.h"

#include <fmt/format.h>

#include <array>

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
  impl_->loop.stop();
  size_t failures = 0;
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
