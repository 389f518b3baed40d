#include "ragfs/server/limits/request_memory.h"

#include <fmt/format.h>

#include <algorithm>

#include "ragfs/base/result_macros.h"

namespace ragfs::server {
namespace {

constexpr uint64_t kMaxUnreservedBytes = 1 << 20;
// A queue stores a byte as up to four characters and returns it as up to six, and its store copies that text.
constexpr uint64_t kMessageCopies = 16;

// The old and the new content, each also as ciphertext on an encrypted mount.
uint64_t rewrite_copies(Services& services, PathView path) { return services.instance.reads_whole(path) ? 4 : 2; }

bool rewrites_whole(Services& services, PathView path) {
  const Result<Mount> mount = services.instance.table().mount_of(path);
  return mount && mount->file_system->traits().costs.partial_write != PartialWrite::in_place;
}

Result<MemoryBudget::Reservation> reserve_copies(MemoryBudget& budget, const Context& ctx, uint64_t size,
                                                 uint64_t copies) {
  if (size <= kMaxUnreservedBytes) return nullptr;
  return budget.reserve(size * copies, ctx.deadline);
}

std::unexpected<Error> exceeds_budget(PathView path, std::string_view subject, uint64_t max_bytes) {
  return fail(ErrorCode::too_large, fmt::format("{}: {} is limited to {} bytes; raise server.max_buffered_bytes",
                                                path.text(), subject, max_bytes));
}

}  // namespace

Result<MemoryBudget::Reservation> reserve_for_read(Services& services, const Context& ctx, PathView path) {
  if (services.instance.is_control(path)) {
    // The size of the result is unknown. A listing leaves room for one dequeue.
    const std::string_view name = path.name();
    if (name != "messages" && name != "dequeue" && name != "peek") return nullptr;
    const uint64_t third_bytes = services.config.max_buffered_bytes / 3;
    return services.queue_memory.reserve(name == "messages" ? 2 * third_bytes : third_bytes, ctx.deadline);
  }
  if (!services.instance.reads_whole(path)) return nullptr;
  RAGFS_ASSIGN_OR_RETURN(const auto info, services.fs().stat(ctx, path));
  return reserve_copies(services.file_memory, ctx, info.size, 2);  // the ciphertext and the plaintext
}

Result<Bytes> read_reserved(Services& services, const Context& ctx, PathView path, uint64_t offset, uint64_t size) {
  const auto memory = reserve_for_read(services, ctx, path);
  RAGFS_RETURN_IF_ERROR(memory);
  return services.fs().read(ctx, path, offset, size);
}

Result<MemoryBudget::Reservation> reserve_for_change(Services& services, const Context& ctx, PathView path,
                                                     std::optional<uint64_t> offset, uint64_t bytes) {
  const ServerConfig& config = services.config;
  if (services.instance.is_control(path)) {
    const uint64_t max_bytes = std::max(kMaxUnreservedBytes, config.max_buffered_bytes / kMessageCopies);
    if (bytes > max_bytes) return exceeds_budget(path, "a message", max_bytes);
    return reserve_copies(services.queue_memory, ctx, bytes, kMessageCopies);
  }
  if (!rewrites_whole(services, path)) return nullptr;
  const auto info = services.fs().stat(ctx, path);
  if (!info && !is_absence(info.error().code)) return std::unexpected(info.error());
  const uint64_t old_size = info ? info->size : 0;
  const uint64_t new_size = std::max(old_size, offset.value_or(old_size) + bytes);
  const uint64_t max_bytes =
      std::max(config.max_request_body_bytes, config.max_buffered_bytes / rewrite_copies(services, path));
  if (new_size > max_bytes && bytes > 0) {
    return exceeds_budget(path, "on this mount, a file that is written in parts", max_bytes);
  }
  return reserve_for_rewrite(services, ctx, path, new_size);
}

Result<MemoryBudget::Reservation> reserve_for_rewrite(Services& services, const Context& ctx, PathView path,
                                                      uint64_t size) {
  return reserve_copies(services.file_memory, ctx, size, rewrite_copies(services, path));
}

}  // namespace ragfs::server
