#include "ragfs/encryption/header_check.h"

#include <fmt/format.h>

#include <atomic>

#include "ragfs/encryption/sealed_file.h"
#include "ragfs/fs/bulk_work.h"

namespace ragfs {
namespace {

constexpr uint64_t kHeaderCheckBytes = 512;  // has_erased_header() examines one sector

}  // namespace

Result<void> check_header(PathView path, std::string_view stored) {
  if (has_damaged_magic(stored)) {
    return fail(ErrorCode::invalid_data, fmt::format("{}: the header of the encrypted file is corrupt", path.text()));
  }
  // Both RAGFS and upstream seal even an empty file, so neither of them has stored this.
  if (has_erased_header(stored)) {
    return fail(ErrorCode::invalid_data,
                fmt::format("{}: the stored file was emptied or zeroed, and has lost its encryption header; restore it "
                            "from a backup, write it again, or remove it",
                            path.text()));
  }
  return {};
}

Result<void> check_copy_source(FileSystem& storage, const Context& ctx, PathView from) {
  Context uncached = ctx;
  uncached.bypass.cache = true;  // as the copy does
  const Result<Bytes> head = storage.read(uncached, from, 0, kHeaderCheckBytes);
  if (head) return check_header(from, head->view());
  const ErrorCode code = head.error().code;
  if (is_absence(code) || code == ErrorCode::is_a_directory || code == ErrorCode::permission_denied) return {};
  return std::unexpected(head.error());
}

bool has_bad_copy_source(FileSystem& storage, const Context& ctx, std::span<const CopyItem> items) {
  const StorageCosts& costs = storage.traits().costs;
  const Concurrency concurrency{.max_steps = costs.at_least(CallCost::high_latency) ? costs.bulk_calls : 1};
  std::atomic<bool> is_found = false;
  run_in_parallel(ctx, concurrency, items.size(), [&](size_t i) {
    if (!is_found && !check_copy_source(storage, ctx, items[i].from)) is_found = true;
  });
  return is_found;
}

}  // namespace ragfs
