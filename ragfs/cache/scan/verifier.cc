#include "ragfs/cache/scan/verifier.h"

#include <set>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/cache/format/listing_codec.h"
#include "ragfs/cache/read/fill_coordinator.h"
#include "ragfs/cache/write/write_path.h"
#include "ragfs/fs/bulk_work.h"
#include "ragfs/fs/walk.h"

namespace ragfs {
namespace {

// The source of listings for the verification's walk. If a directory cannot be listed, it counts the directory as
// unreadable and reports it as not found, so that the walk continues without it.
class VerifiedListings final : public WalkSource {
 public:
  VerifiedListings(FileSystem& backend, const Context& context, VerifyReport& report)
      : WalkSource(backend, context), report_(report) {}

  Result<std::vector<FileInfo>> list(PathView dir) override {
    Result<std::vector<FileInfo>> entries = WalkSource::list(dir);
    if (entries || ctx().should_stop()) return entries;
    if (entries.error().code != ErrorCode::not_found) ++report_.unreadable;
    return fail_at(ErrorCode::not_found, dir);
  }
  Result<Listings> prefetch_root(PathView root, WalkReach reach, WalkExtent extent) override {
    return WalkSource::prefetch_root(root, reach, extent).value_or(Listings());
  }
  Result<Listings> prefetch_siblings(std::span<const PathView> dirs) override {
    return WalkSource::prefetch_siblings(dirs).value_or(Listings());
  }
  Result<Listings> prefetch_page(PathView dir, std::string_view first_child) override {
    return WalkSource::prefetch_page(dir, first_child).value_or(Listings());
  }

 private:
  VerifyReport& report_;
};

}  // namespace

Result<std::string> Verifier::read_backend(const Context& ctx, PathView path, ObjectKind kind) {
  if (kind == ObjectKind::file) {
    RAGFS_ASSIGN_OR_RETURN(const Bytes content, mount_.backend().read(ctx, path, 0, 0));
    return content.str();
  }
  RAGFS_ASSIGN_OR_RETURN(std::vector<FileInfo> entries, mount_.backend().read_dir(ctx, path));
  normalize_listing(entries);
  return pack_listing(entries);
}

// A difference counts as a mismatch only if the same entry is valid both before and after the backend read. Otherwise a
// concurrent mutation may have caused the difference.
bool Verifier::verify_entry(const Context& ctx, PathView path, ObjectKind kind, VerifyReport& report) {
  // Each lookup uses a new CachePath, so that the second lookup sees the mutations that other processes have made since
  // the first.
  const auto look_up = [&] {
    LookupResult found = reader_.lookup(mount_.cache_path(path), kind, ctx.deadline);
    const bool is_due = found.unconfirmed && found.unconfirmed->validity == Validity::revalidate_before_serving;
    return is_due ? std::move(found.unconfirmed) : std::move(found.hit);
  };
  const std::optional<CacheHit> before = look_up();
  if (!before) return true;
  ++report.objects;
  // For a large file, compare only the version, and do not download the content. That is enough, because cached blocks
  // are used only if they have the version in the file's entry.
  const std::string_view cached = before->has_content() ? before->envelope.payload : before->envelope.info.version;
  const Result<std::string> expected =
      before->has_content() ? read_backend(ctx, path, kind) : Result<std::string>(mount_.backend().version(ctx, path));
  const bool removed = !expected && kind == ObjectKind::file && expected.error().code == ErrorCode::not_found;
  if (!expected && !removed) {
    ++report.unreadable;
    return true;
  }
  if (expected && cached == *expected) return true;
  const std::optional<CacheHit> after = look_up();
  if (!after || after->envelope.info.stamp != before->envelope.info.stamp) return true;
  ++report.mismatches;
  if (report.mismatched_paths.size() < VerifyReport::kMaxPaths) report.mismatched_paths.emplace_back(path.text());
  return false;
}

Result<void> Verifier::verify(const Context& ctx, PathView path, VerifyReport& report, std::optional<PathView> after) {
  if (!mount_.serves(path, ObjectKind::listing)) return {};
  if (path.is_root()) return verify_subtree(ctx, path, report, after);
  const Result<FileInfo> top = mount_.backend().stat(ctx, path);
  if (!top) {
    // The stat has failed. If the path does not exist, still verify its entry, because another program may have removed
    // a file that is cached.
    const bool is_stale =
        top.error().code == ErrorCode::not_found && !verify_entry(ctx, path, ObjectKind::file, report);
    if (!is_stale) return std::unexpected(top.error());
    ++report.scanned_paths;
    return writes_.invalidate(ctx, path);
  }
  if (top->is_dir()) return verify_subtree(ctx, path, report, after);

  ++report.scanned_paths;
  if (verify_entry(ctx, path, ObjectKind::file, report)) return {};
  return writes_.invalidate(ctx, path);
}

Result<void> Verifier::verify_subtree(const Context& ctx, PathView path, VerifyReport& report,
                                      std::optional<PathView> after) {
  constexpr int64_t kMinStepNs = kNsPerSec;
  // A subtree may be verified in several calls (steps). Each step must first walk past the finished paths, up to
  // `after`. So that this overhead stays small, the step then verifies for at least this many times as long as that
  // walk took.
  constexpr int64_t kStepPerResumption = 10;
  const int64_t began_ns = Clock::system().monotonic_ns();
  const PathView done = after.value_or(PathView());
  const auto is_new = [&](PathView visited) { return done.is_root() || is_walked_before(done.text(), visited.text()); };
  std::vector<Entry> batch;
  std::optional<Deadline> step_end;

  WalkRules rules{.reach = WalkReach::all_listings, .may_end_early = true};
  rules.enter = [&](const WalkItem& item) {
    return mount_.serves(item.path, ObjectKind::listing) && (done.is_within(item.path) || is_new(item.path));
  };
  rules.on_listing = [&](PathView dir, const std::vector<FileInfo>&) -> Result<void> {
    if (is_new(dir)) batch.push_back({Path(dir), ObjectKind::listing});
    return {};
  };
  // Ignore a path that is too long to be walked, because it cannot have a cached entry.
  rules.on_unreadable = [](PathView) {};
  VerifiedListings listings(mount_.backend(), ctx, report);
  const Result<void> walked = walk(listings, path, rules, [&](const WalkItem& item) -> Result<bool> {
    const ObjectKind kind = item.info->is_dir() ? ObjectKind::listing : ObjectKind::file;
    if (!is_new(item.path) || !mount_.serves(item.path, kind)) return true;
    const int64_t resumption_ns = Clock::system().monotonic_ns() - began_ns;
    if (!step_end) step_end = Deadline::in_ns(std::max(kMinStepNs, resumption_ns * kStepPerResumption));
    ++report.scanned_paths;
    if (kind == ObjectKind::file) batch.push_back({Path(item.path), kind});
    if (batch.size() < kMaxBatchPaths) return true;
    RAGFS_RETURN_IF_ERROR(verify_batch(ctx, std::exchange(batch, {}), report));
    if (!after || item.info->is_dir() || !step_end->expired()) return true;
    report.next = item.path.text();
    return false;
  });
  if (!walked && walked.error().code != ErrorCode::not_found) return walked;
  return verify_batch(ctx, batch, report);
}

Result<void> Verifier::verify_batch(const Context& ctx, const std::vector<Entry>& entries, VerifyReport& report) {
  std::vector<VerifyReport> results(entries.size());
  run_in_parallel(ctx, {mount_.backend().traits().costs.bulk_calls}, entries.size(), [&](size_t i) {
    if (!ctx.should_stop()) verify_entry(ctx, entries[i].path, entries[i].kind, results[i]);
  });
  // For each entry that differs from the backend, invalidate the subtree of its directory. One such invalidation covers
  // the directory's listing and all its files that differed.
  std::set<PathView> directories;
  for (size_t i = 0; i < entries.size(); ++i) {
    const PathView path = entries[i].path;
    report.objects += results[i].objects;
    report.unreadable += results[i].unreadable;
    if (results[i].mismatches == 0) continue;
    ++report.mismatches;
    if (report.mismatched_paths.size() < VerifyReport::kMaxPaths) report.mismatched_paths.emplace_back(path.text());
    directories.insert(entries[i].kind == ObjectKind::file ? path.parent() : path);
  }
  for (const PathView directory : directories) RAGFS_RETURN_IF_ERROR(writes_.invalidate(ctx, directory));
  if (ctx.should_stop()) return fail(ErrorCode::timeout, "the verification did not finish before the deadline");
  return {};
}

}  // namespace ragfs
