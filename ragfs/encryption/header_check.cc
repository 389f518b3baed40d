#include "ragfs/encryption/header_check.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <vector>

#include "ragfs/base/drop_value.h"
#include "ragfs/encryption/sealed_file.h"
#include "ragfs/fs/bulk_work.h"

namespace ragfs {
namespace {

// A file is decrypted in memory as a whole, so larger ones are checked one at a time.
constexpr uint64_t kMaxParallelCheckBytes = 1 << 20;

Result<void> check_stored(const SourceCheck& check, PathView path, const Result<Bytes>& stored) {
  if (stored) return drop_value(check.unseal(path, *stored));
  const ErrorCode code = stored.error().code;
  if (is_absence(code) || code == ErrorCode::is_a_directory || code == ErrorCode::permission_denied) return {};
  return std::unexpected(stored.error());
}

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

Result<void> SourceCheck::before_copy(PathView from) const {
  return check_stored(*this, from, storage.read(ctx, from, 0, 0));
}

bool SourceCheck::fails_for_any(std::span<const CopyItem> items) const {
  const StorageCosts& costs = storage.traits().costs;
  const Concurrency concurrency{.max_steps = costs.at_least(CallCost::high_latency) ? costs.bulk_calls : 1};
  std::atomic<bool> is_found = false;
  std::vector<const CopyItem*> large(items.size());
  run_in_parallel(ctx, concurrency, items.size(), [&](size_t i) {
    if (is_found) return;
    const Result<Bytes> head = storage.read(ctx, items[i].from, 0, kMaxParallelCheckBytes);
    if (head && head->size() == kMaxParallelCheckBytes) {
      large[i] = &items[i];
    } else if (!check_stored(*this, items[i].from, head)) {
      is_found = true;
    }
  });
  return is_found || std::ranges::any_of(large, [&](const CopyItem* item) { return item && !before_copy(item->from); });
}

Result<void> SourceCheck::before_move(PathView from, PathView to) const {
  const Result<FileInfo> target = storage.stat(ctx, to);
  const bool replaces_nothing = target ? target->is_dir() : is_absence(target.error().code);
  return replaces_nothing || from == to ? Result<void>() : before_copy(from);
}

}  // namespace ragfs
