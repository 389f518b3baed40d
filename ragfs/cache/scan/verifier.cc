#include "ragfs/cache/scan/verifier.h"

#include <deque>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/cache/format/listing_codec.h"
#include "ragfs/cache/read/fill_coordinator.h"
#include "ragfs/cache/write/write_path.h"

namespace ragfs {

Result<std::string> Verifier::read_backend(const Context& ctx, PathView path, ObjectKind kind) {
  if (kind == ObjectKind::file) {
    RAGFS_ASSIGN_OR_RETURN(const Bytes content, mount_.backend().read(ctx, path, 0, 0));
    return content.str();
  }
  RAGFS_ASSIGN_OR_RETURN(std::vector<FileInfo> entries, mount_.backend().read_dir(ctx, path));
  normalize_listing(entries);
  return pack_listing(entries);
}

// A difference counts only if the same entry is valid before and after the backend read. Otherwise a concurrent
// mutation may explain it.
bool Verifier::verify_entry(const Context& ctx, PathView path, ObjectKind kind, VerifyReport& report) {
  // Each lookup has its own CachePath, so that the second one sees the mutations of other processes in between.
  const auto look_up = [&] {
    LookupResult found = reader_.lookup(mount_.cache_path(path), kind, ctx.deadline);
    const bool is_due = found.unconfirmed && found.unconfirmed->validity == Validity::due;
    return is_due ? std::move(found.unconfirmed) : std::move(found.hit);
  };
  const std::optional<CacheHit> before = look_up();
  if (!before) return true;
  ++report.objects;
  // Blocks are used only for the version in the file's entry, so a large file need not be downloaded.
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

Result<void> Verifier::verify(const Context& ctx, PathView path, VerifyReport& report) {
  if (!mount_.serves(path)) return {};
  if (path.is_root()) return verify_subtree(ctx, path, report);
  const Result<FileInfo> top = mount_.backend().stat(ctx, path);
  if (!top) {
    // A file that another program has removed may still be cached.
    const bool is_stale =
        top.error().code == ErrorCode::not_found && !verify_entry(ctx, path, ObjectKind::file, report);
    if (!is_stale) return std::unexpected(top.error());
    ++report.scanned_paths;
    return writes_.invalidate(ctx, path);
  }
  if (top->is_dir()) return verify_subtree(ctx, path, report);

  ++report.scanned_paths;
  if (verify_entry(ctx, path, ObjectKind::file, report)) return {};
  return writes_.invalidate(ctx, path);
}

Result<void> Verifier::verify_subtree(const Context& ctx, PathView path, VerifyReport& report) {
  std::deque<Path> directories{Path(path)};
  while (!directories.empty()) {
    if (ctx.should_stop()) return fail(ErrorCode::timeout, directories.front().text());
    const Path directory = std::move(directories.front());
    directories.pop_front();
    if (verify_directory(ctx, directory, directories, report)) continue;
    // One invalidation of the directory's subtree covers its listing and all files that differed.
    RAGFS_RETURN_IF_ERROR(writes_.invalidate(ctx, directory));
  }
  return {};
}

bool Verifier::verify_directory(const Context& ctx, PathView directory, std::deque<Path>& queue, VerifyReport& report) {
  const auto unreadable_before = report.unreadable;
  bool matches = verify_entry(ctx, directory, ObjectKind::listing, report);
  const Result<std::vector<FileInfo>> entries = mount_.backend().read_dir(ctx, directory);
  if (!entries) {
    // The cached files below it stay unverified. It counts once, whether or not its listing is cached.
    if (entries.error().code != ErrorCode::not_found) report.unreadable = unreadable_before + 1;
    return matches;
  }
  for (const FileInfo& entry : *entries) {
    Result<Path> child = Path::join(directory, entry.name);
    if (!child || !mount_.serves(*child)) continue;
    ++report.scanned_paths;
    if (!entry.is_dir()) {
      matches = verify_entry(ctx, *child, ObjectKind::file, report) && matches;
    } else if (queue.size() < VerifyReport::kMaxDirectories) {
      queue.push_back(*std::move(child));
    } else {
      ++report.skipped_directories;
    }
  }
  return matches;
}

}  // namespace ragfs
