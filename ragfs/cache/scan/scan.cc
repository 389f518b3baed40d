#include "ragfs/cache/scan/scan.h"

#include <algorithm>
#include <vector>

#include "ragfs/base/pause_point.h"
#include "ragfs/base/result_macros.h"

namespace ragfs {
namespace {

// Returns the number of key prefixes under which `directory` may be stored. read_dir() sends a request for each of
// them. A name with special characters, such as "C++", has two spellings: RAGFS may escape it, but other programs do
// not. Each such name in the path therefore doubles the number.
size_t count_spellings(const KeyLister& lister, PathView directory) {
  constexpr size_t kMaxSpellings = 32;
  size_t spellings = 1;
  for (; !directory.is_root() && spellings < kMaxSpellings; directory = directory.parent()) {
    if (!lister.key_of(directory).value_or("").ends_with(directory.name())) spellings *= 2;
  }
  return spellings;
}

}  // namespace

Result<void> Scan::send(const Context& ctx, const ScanPlan::Request& request) {
  const CachePath root = mount_.cache_path(PathView());
  const ReadStart start{root.make_current(ctx.deadline) ? root.view().now() : Stamp(), mount_.ages().clock().now_ns()};
  if (start.stamp.epoch == 0) return fail(ErrorCode::cancelled, "the invalidation log is unavailable");
  count_requests(1);
  return request.directory ? list_directory(ctx, *request.directory, start) : list_page(ctx, request.after, start);
}

void Scan::count_requests(size_t count) {
  requests_ += count;
  mount_.counters().add(CacheCounter::scan_requests, count);
}

Result<void> Scan::list_page(const Context& ctx, const std::string& after, ReadStart start) {
  const Result<KeyPage> page = lister_.list_keys(ctx, after);
  RAGFS_PAUSE_POINT("scan.after_backend_list");
  RAGFS_RETURN_IF_ERROR(page);
  probes_subdirectories_ = page->may_omit_keys;
  confirmer_.add_page(after, *page, start);
  plan_.add_page(after, *page, start);
  next_after_ = page->next_after.empty() ? std::nullopt : std::optional(page->next_after);
  return {};
}

Result<void> Scan::list_directory(const Context& ctx, const Path& directory, const ReadStart& start) {
  const FlaggedResult<std::vector<FileInfo>> entries =
      mount_.backend().read_dir(ctx, directory, {.max_entries = kKeysPerPage - 1});
  RAGFS_PAUSE_POINT("scan.after_backend_list");
  if (!entries) {
    const ErrorCode code = entries.error().code;
    const bool is_lasting = is_absence(code) || code == ErrorCode::too_large || code == ErrorCode::permission_denied;
    if (!is_lasting) return std::unexpected(entries.error());
    plan_.add_listing(directory, std::nullopt);
    return {};
  }
  const auto probes = probes_subdirectories_ ? std::ranges::count_if(*entries, &FileInfo::is_dir) : 0;
  count_requests(static_cast<size_t>(probes) + count_spellings(lister_, directory) - 1);
  confirmer_.add_listing(directory, *entries, start);
  plan_.add_listing(directory, start);
  return {};
}

}  // namespace ragfs
