#include "ragfs/fs/stats_file_system.h"

#include <cerrno>
#include <utility>

#include "ragfs/clock.h"

namespace ragfs {
namespace {

// The other mutations can succeed without writing anything.
constexpr bool always_writes(Operation operation) {
  using enum Operation;
  return operation == write || operation == create || operation == mkdir || operation == remove ||
         operation == remove_all || operation == truncate || operation == rename || operation == replace ||
         operation == copy;
}

bool is_failure_of_storage(const Error& error, const FileSystemTraits& traits) {
  switch (error.code) {
    case ErrorCode::network:
    case ErrorCode::timeout:
    case ErrorCode::would_block:
    case ErrorCode::read_only: return true;
    case ErrorCode::full: return error.sys_errno != EFBIG;
    case ErrorCode::io: return error.sys_errno == 0 || error.sys_errno == EIO || error.sys_errno == EREMOTEIO;
    // Only for a server. In a directory, any client can cause this error with chmod.
    case ErrorCode::permission_denied: return traits.costs.at_least(CallCost::round_trip);
    default: return false;
  }
}

}  // namespace

StatsFileSystem::StatsFileSystem(std::shared_ptr<FileSystem> inner) : ForwardingFileSystem(std::move(inner)) {}

uint64_t StatsFileSystem::errors(Operation operation, ErrorCode code) const {
  return errors_[static_cast<size_t>(operation)][static_cast<size_t>(code)].load(std::memory_order_relaxed);
}

void StatsFileSystem::record_error(Operation operation, ErrorCode code) {
  stats_.record_error(operation, code);
  errors_[static_cast<size_t>(operation)][static_cast<size_t>(code)].fetch_add(1, std::memory_order_relaxed);
}

void StatsFileSystem::record_write(const Error* error) {
  if (error == nullptr) {
    if (failed_writes_.count != 0) failed_writes_.count = 0;
  } else if (is_failure_of_storage(*error, traits())) {
    failed_writes_.last_code = error->code;
    failed_writes_.last_ns = Clock::system().monotonic_ns();
    ++failed_writes_.count;
  }
}

void StatsFileSystem::record_outcome(Operation operation, const Error* error) {
  if (error != nullptr) record_error(operation, error->code);
  if (always_writes(operation)) record_write(error);
}

bool StatsFileSystem::try_not_found(const Context& ctx, PathView path, ReadCall call) {
  if (!inner_->try_not_found(ctx, path, call)) return false;
  stats_.record_call(operation_of(call));
  record_error(operation_of(call), ErrorCode::not_found);
  return true;
}

template class ForwardingFileSystem<StatsFileSystem>;

}  // namespace ragfs
