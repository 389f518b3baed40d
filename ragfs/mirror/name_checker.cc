#include "ragfs/mirror/name_checker.h"

#include <algorithm>
#include <string>
#include <vector>

#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/fs/letter_case.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/utf8.h"

namespace ragfs {
namespace {

constexpr size_t kMaxRememberedNames = 1 << 19;
constexpr int64_t kStaleAliasWaitMs = 1'500;  // FUSE and SMB cache a lookup for 1 s by default
constexpr int64_t kStaleAliasPollMs = 100;

uint64_t hash_of_entry(PathView dir, std::string_view name) { return hash64(name, hash64(dir.text())); }

// Whether `name` is "simple": the only names that a disk could confuse it with are its variants in ASCII upper and
// lower case. A name with a tilde is not simple, because it may be the short (8.3) name of another entry.
bool is_simple_name(std::string_view name) {
  if (name.ends_with('.') || name.ends_with(' ')) return false;
  while (!name.empty()) {
    const char32_t code = take_code_point(name);
    const bool is_ideograph = code >= 0x4E00 && code <= 0x9FFF;
    if (code >= '~' && !is_ideograph) return false;
  }
  return true;
}

std::string with_swapped_case(std::string_view name) {
  std::string swapped(name);
  for (char& c : swapped) {
    if ((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z')) c ^= 'a' ^ 'A';
  }
  return swapped;
}

}  // namespace

NameChecker::NameChecker(const Context& ctx, FileSystem& files)
    : ctx_(ctx), files_(files), ignores_case_(may_have_aliases() && probe_ignores_case()) {}

bool NameChecker::probe_ignores_case() const {
  const auto is_found = [&](std::string_view path) { return !is_missing(*Path::parse(with_swapped_case(path))); };
  return is_found(kMirrorRecordPath) || is_found(kMirrorIdPath);
}

Result<std::optional<PathView>> NameChecker::find_alias(PathView path) {
  if (!may_have_aliases()) return std::optional<PathView>();
  for (size_t depth = 1, last = path.depth(); depth <= last; ++depth) {
    const PathView prefix = PathView::from_normal(path.text().substr(0, path.prefix_bytes(depth)));
    const Result<Lookup> found = look_up(prefix);
    if (!found && !is_absence(found.error().code)) return std::unexpected(found.error());
    if (found == Lookup::alias) return std::optional(prefix);
    if (found != Lookup::exact) break;
  }
  return std::optional<PathView>();
}

Result<NameChecker::Lookup> NameChecker::look_up(PathView path) {
  if (is_remembered(path)) return Lookup::exact;
  if (is_missing(path)) return Lookup::absent;
  if (is_evidently_exact(path)) {
    remember(path.parent(), path.name());
    return Lookup::exact;
  }
  RAGFS_ASSIGN_OR_RETURN(const bool is_exact, is_listed(path));
  if (is_exact) return Lookup::exact;
  // The listing lacks this name, so confirm that a lookup still finds it. The entry may simply have been removed before
  // the listing, which must not be mistaken for an entry with another spelling.
  RAGFS_RETURN_IF_ERROR(files_.stat(ctx_, path));
  return Lookup::alias;
}

bool NameChecker::is_missing(PathView path) const {
  const Result<FileInfo> info = files_.stat(ctx_, path);
  return !info && is_absence(info.error().code);
}

bool NameChecker::is_evidently_exact(PathView path) const {
  // The test below takes "notes" as the stored spelling if a lookup of "NOTES" finds nothing. It is unreliable on a
  // disk that ignores case, because the kernel caches each spelling separately. After "Notes" is removed there, the
  // cache may still find "notes", while "NOTES" is missing. So do not use the test on such a disk.
  if (ignores_case_) return false;
  if (!is_simple_name(path.name())) return false;
  const std::string swapped = with_swapped_case(path.name());
  return swapped == path.name() || is_missing(*Path::join(path.parent(), swapped));
}

Result<bool> NameChecker::is_listed(PathView path) {
  RAGFS_ASSIGN_OR_RETURN(const auto entries, files_.read_dir(ctx_, path.parent(), {.names_only = true}));
  for (const FileInfo& entry : entries) remember(path.parent(), entry.name);
  return std::ranges::count(entries, path.name(), &FileInfo::name) > 0;
}

std::optional<Path> NameChecker::stored_path(PathView alias) const {
  const Result<std::vector<FileInfo>> entries = files_.read_dir(ctx_, alias.parent(), {.names_only = true});
  if (!entries) return std::nullopt;
  for (const FileInfo& entry : *entries) {
    if (!differ_only_in_case(entry.name, alias.name())) continue;
    if (const Result<Path> path = Path::join(alias.parent(), entry.name)) return *path;
  }
  return std::nullopt;
}

void NameChecker::wait_for_stale_aliases(std::span<const PathView> paths) {
  const Deadline end = Deadline::in_ms(kStaleAliasWaitMs);
  const auto may_be_stale = [&](PathView path) {
    return find_alias(path).value_or(std::nullopt) && !stored_path(path);
  };
  for (const PathView path : paths) {
    while (!end.expired() && !ctx_.should_stop() && may_be_stale(path)) sleep_until(Deadline::in_ms(kStaleAliasPollMs));
  }
}

bool NameChecker::is_remembered(PathView path) const {
  const MutexLock lock(mutex_);
  return exact_.contains(hash_of_entry(path.parent(), path.name()));
}

void NameChecker::remember(PathView dir, std::string_view name) {
  const MutexLock lock(mutex_);
  if (exact_.size() >= kMaxRememberedNames) exact_.clear();
  exact_.insert(hash_of_entry(dir, name));
}

void NameChecker::forget() {
  const MutexLock lock(mutex_);
  exact_.clear();
}

}  // namespace ragfs
