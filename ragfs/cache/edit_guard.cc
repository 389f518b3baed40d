#include "ragfs/cache/edit_guard.h"

#include <string>
#include <utility>

#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"

namespace ragfs {
namespace {

// The longest wait for the invalidation log or the provider. Without their answer, the backend's version decides.
constexpr int64_t kEditLookupTimeoutMs = 1'000;

}  // namespace

std::optional<ServedVersion> EditGuard::find_served(PathView path) const {
  const ServedVersions* const versions = mount_.served_versions();
  if (versions == nullptr) return std::nullopt;
  const CachePath file = mount_.cache_path(path);
  const Deadline deadline = Deadline::in_ms(kEditLookupTimeoutMs);
  std::optional<ServedVersion> served = versions->find(file);
  if (!served && versions->may_have_evicted(file)) {
    // The file's record may have been evicted, so assume that its cached entry was served.
    const std::optional<CacheHit> entry = reader_.peek(file, ObjectKind::file, Reach::provider, deadline);
    if (entry && !entry->envelope.info.version.empty()) {
      served = ServedVersion{hash64(entry->envelope.info.version), stamp_of(entry->envelope.info)};
      if (entry->has_content()) served->content = ContentDigest::of(entry->envelope.payload);
    }
  }
  if (served && file.make_current(deadline) && versions->is_outdated(file, served->stamp)) return std::nullopt;
  return served;
}

Result<bool> EditGuard::has_hidden_change(PathView path, const ServedVersion& served) const {
  const CachePath file = mount_.cache_path(path);
  // The previous holder of the lock may have written the file after find_served().
  if (file.make_current(Deadline::in_ms(kEditLookupTimeoutMs)) &&
      ServedVersions::is_written_since(file, served.stamp)) {
    return false;
  }
  RAGFS_ASSIGN_OR_RETURN(const bool is_current, backend_has_content(file, served));
  if (is_current && !served.has_predecessor) return false;
  mount_.served_versions()->forget(file);
  return true;
}

Result<bool> EditGuard::backend_has_content(const CachePath& file, const ServedVersion& served) const {
  // If the cached entry still has the served version, revalidate that entry. The lock's holder would have to do that at
  // its first read or stat, so the comparison then costs no additional request.
  const std::optional<CacheHit> entry =
      reader_.peek(file, ObjectKind::file, Reach::provider, Deadline::in_ms(kEditLookupTimeoutMs));
  if (entry && hash64(entry->envelope.info.version) == served.version_hash) {
    RAGFS_ASSIGN_OR_RETURN(const Revalidation revalidation, replies_.revalidate(Context(), file, *entry));
    if (revalidation == Revalidation::renewed) return true;
  }
  // A failed revalidation does not prove a change, because a local file's recent version cannot confirm its content.
  // With this flag, ReplyChecker deletes an entry that the reply contradicts from every provider.
  Context uncached;
  uncached.bypass.cache = true;
  FlaggedResult<std::string> version = replies_.version(uncached, file);
  if (!version) {
    if (is_absence(version.error().code) || version.error().code == ErrorCode::is_a_directory) return false;
    return std::unexpected(std::move(version.error()));
  }
  if (hash64(*version) == served.version_hash) return true;
  if (!served.content) return false;
  // A file also gets a new version if the same content is uploaded again, or if only its attributes change. The edit
  // then erases nothing. Reading one more byte shows whether the file has grown.
  const Result<Bytes> content = mount_.backend().read(uncached, file.path, 0, served.content->size + 1);
  if (!content || ContentDigest::of(content->view()) != served.content) return false;
  mount_.served_versions()->forget(file);  // or the new version would count as a second one
  return true;
}

}  // namespace ragfs
