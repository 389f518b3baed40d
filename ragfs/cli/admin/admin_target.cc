#include "ragfs/cli/admin/admin_target.h"

#include <fmt/format.h>
#include <poll.h>

#include <filesystem>
#include <nlohmann/json.hpp>

#include "ragfs/base/features.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/cli/admin/server_client.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/cli/stop_signals.h"
#include "ragfs/runtime/admin/control_wire.h"
#include "ragfs/runtime/setup/factories.h"
#include "ragfs/runtime/setup/storage_profile.h"

namespace ragfs::cli {
namespace {

constexpr int64_t kRespondTimeoutMs = 10'000;  // for a request that never blocks, unless --timeout is given
constexpr size_t kMaxReplyBytes = size_t{64} << 20;
constexpr size_t kMaxListedMounts = 10;

Result<OwnedFd> send_request(const RunningProcess& process, std::string_view operation, const Json& arguments,
                             Deadline deadline) {
  Result<OwnedFd> fd = connect_to(process.socket_path);
  if (!fd && fd.error().sys_errno == EAGAIN) return fail(ErrorCode::timeout, "");  // its backlog is full
  if (!fd) return fail(ErrorCode::network, "cannot connect: " + fd.error().text());
  if (peer_user(fd->get()) != process.user) {
    return fail(ErrorCode::permission_denied, process.socket_path + " belongs to a process of another user");
  }
  Json request = {{"operation", operation}, {"arguments", arguments}};
  if (!deadline.is_never()) request["timeout_ms"] = deadline.remaining_ns() / kNsPerMs + 1;
  RAGFS_RETURN_IF_ERROR(send_message(fd->get(), request, deadline));
  return fd;
}

Result<Json> receive_reply(int fd, Deadline deadline) {
  RAGFS_ASSIGN_OR_RETURN(Json reply, receive_message(fd, kMaxReplyBytes, deadline));
  Json& message = reply;
  if (message["result"].is_object()) return std::move(message["result"]);
  if (!message["kind"].is_string() || !message["error"].is_string()) {
    return fail(ErrorCode::serialization, "unexpected reply");
  }
  return std::unexpected(error_from_reply(message["kind"].get<std::string>(), message["error"].get<std::string>()));
}

Result<Json> request_status(const RunningProcess& process, Deadline deadline) {
  if (deadline.is_never()) deadline = Deadline::in_ms(kRespondTimeoutMs);
  const Result<OwnedFd> fd = send_request(process, "status", Json::object(), deadline);
  Result<Json> status = fd ? receive_reply(fd->get(), deadline) : std::unexpected(fd.error());
  if (status || status.error().code != ErrorCode::timeout) return status;
  return fail(ErrorCode::timeout, "it does not respond; check with `ps` whether it is stopped");
}

// An operation may take any time, as long as the process keeps responding.
Result<Json> call_process(const RunningProcess& process, std::string_view operation, const Json& arguments,
                          Deadline deadline) {
  if (operation == "status") return request_status(process, deadline);
  RAGFS_ASSIGN_OR_RETURN(const OwnedFd fd, send_request(process, operation, arguments, deadline));
  while (!wait_for_socket(fd.get(), POLLIN, Deadline::earlier(deadline, Deadline::in_ms(kRespondTimeoutMs)))) {
    if (stop_requested()) return fail(ErrorCode::timeout, "interrupted");
    if (deadline.expired()) return fail(ErrorCode::timeout, "the operation did not finish within --timeout");
    RAGFS_RETURN_IF_ERROR(request_status(process, Deadline::never()));
  }
  return receive_reply(fd.get(), Deadline::in_ms(kRespondTimeoutMs));
}

// Asks for the status first, so that a command is never left waiting in the socket of a stopped process.
AdminTarget connect_target(const RunningProcess& process, PathMapping paths, Deadline deadline) {
  AdminTarget target{.paths = std::move(paths),
                     .pid = process.record.pid,
                     .program = process.record.program,
                     .socket_path = process.socket_path,
                     .mounts = process.record.mounts};
  Result<Json> status = request_status(process, deadline);
  if (!status) {
    target.call = [status](std::string_view, const Json&, Deadline) { return status; };
    return target;
  }
  const Json cache = status->value("cache", Json());
  target.lacks_cache =
      cache.contains("availability") && (cache["availability"] == "" || cache["availability"] == "off");
  target.call = [process](std::string_view operation, const Json& arguments, Deadline until) {
    return call_process(process, operation, arguments, until);
  };
  return target;
}

Result<std::vector<AdminTarget>> server_target([[maybe_unused]] Session& session) {
  if constexpr (feature::kServer.built) {
    RAGFS_ASSIGN_OR_RETURN(const ServerClient client, ServerClient::create(session));
    const auto call = [server = client](std::string_view operation, const Json& arguments, Deadline deadline) {
      return server.call(operation, arguments, deadline);
    };
    return std::vector<AdminTarget>{AdminTarget{.call = call}};
  }
  return fail(ErrorCode::not_supported, feature::kServer.missing_message());
}

}  // namespace

// Adds an S3 endpoint that came from the process's environment. It may be all that differs from the selected tree.
std::string describe_storage(const RecordedMount& mount) {
  if (!mount.identity.starts_with("s3:") || mount.detail.contains(" at ")) return mount.detail;
  const std::string endpoint = mount.identity.substr(3, mount.identity.find('|') - 3);
  return endpoint.empty() ? mount.detail : fmt::format("{} at {}", mount.detail, endpoint);
}

std::string AdminTarget::label() const { return fmt::format("process {} ({})", pid, escape_for_terminal(program)); }

Error AdminTarget::labelled(Error error) const {
  if (is_local_process()) error.message = fmt::format("{}: {}", label(), error.message);
  return error;
}

void AdminTarget::add_process_to(Json& result) const {
  if (is_local_process()) result["process"] = {{"pid", pid}, {"program", program}};
}

AdminTarget target_in_this_process(const Admin& admin) {
  return {.call = [&admin](std::string_view operation, const Json& arguments, Deadline deadline) {
    Context ctx;
    ctx.deadline = deadline;
    ctx.cancellation = &stop_flag();
    return admin.call(operation, arguments, ctx);
  }};
}

const std::optional<std::string>& TargetFinder::identity_of(const MountConfig& mount) {
  const auto [entry, is_new] = identities_.try_emplace(mount.path);
  if (is_new) {
    if (const auto backend = open_backend(mount, config_->cache)) entry->second = (*backend)->traits().identity;
  }
  return entry->second;
}

PathMapping TargetFinder::match(const ProcessRecord& process) {
  if (!process.config_file.empty() && process.config_file == canonical_config_file(config_->source)) {
    return PathMapping::identity();
  }
  PathMapping mapping;
  for (const MountConfig& own : config_->mounts) {
    if (!may_be_shared(own)) continue;
    for (const RecordedMount& remote : process.mounts) {
      if (remote.type != own.type) continue;
      // The name of the storage decides if it cannot be opened, or if a directory has been replaced by another.
      const std::optional<std::string>& identity = identity_of(own);
      const bool same_name = (!identity || own.has_local_dir()) && remote.detail == detail_of(own);
      if (identity != remote.identity && !same_name) continue;
      const auto own_path = Path::parse(own.path);
      const auto remote_path = Path::parse(remote.path);
      if (own_path && remote_path) mapping.add(*own_path, *remote_path);
    }
  }
  return mapping;
}

Result<std::vector<AdminTarget>> TargetFinder::find() {
  if (!session_.server_url().empty()) return server_target(session_);
  std::vector<AdminTarget> targets;
  if (session_.in_shell()) {
    RAGFS_ASSIGN_OR_RETURN(const Admin* admin, session_.admin());
    targets.push_back(target_in_this_process(*admin));
    return targets;
  }
  if (!config_) {
    RAGFS_ASSIGN_OR_RETURN(Config config, session_.load());
    config_ = std::move(config);
  }
  others_.clear();
  for (const RunningProcess& process : running_processes()) {
    if (PathMapping paths = match(process.record); !paths.empty()) {
      targets.push_back(connect_target(process, std::move(paths), session_.context().deadline));
    } else {
      others_.push_back(process.record);
    }
  }
  return targets;
}

std::string describe_served_trees(const std::vector<ProcessRecord>& processes) {
  std::string text;
  size_t listed = 0;
  for (const ProcessRecord& process : processes) {
    for (const RecordedMount& mount : process.mounts) {
      if (mount.detail.empty() || mount.identity.empty() || listed++ >= kMaxListedMounts) continue;
      text += "\n  " + escape_for_terminal(fmt::format("process {} ({}) serves {}", process.pid, process.program,
                                                       describe_storage(mount)));
    }
  }
  return text;
}

ExitCode TargetFinder::report_none(std::string_view command) const {
  std::string hint = "start `ragfs serve` or OpenViking, run this command as the user who started it, or use --server";
  hint += describe_served_trees(others_);
  const std::string message =
      fmt::format("no running process serves {}, and this command needs one", session_.source());
  return session_.console().report(command, {ErrorCode::unavailable, message, ESRCH}, hint);
}

}  // namespace ragfs::cli
