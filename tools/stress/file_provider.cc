#include "tools/stress/file_provider.h"

#include <utility>

#include "ragfs/base/result_macros.h"

namespace ragfs::stress {

GetResult FileProvider::get(const CacheKey& key, Deadline deadline) {
  RAGFS_RETURN_IF_ERROR(health(deadline));
  RAGFS_ASSIGN_OR_RETURN(const std::optional<std::string> found, files_.read(key.text()));
  return found.has_value() ? std::optional(Bytes::copy(*found)) : std::nullopt;
}

Result<void> FileProvider::put(const CacheKey& key, const ValueParts& value, const PutOptions& /*options*/,
                               Deadline deadline) {
  RAGFS_RETURN_IF_ERROR(health(deadline));
  return files_.write(key.text(), {value.header, value.payload});
}

Result<void> FileProvider::erase(const CacheKey& key, Deadline deadline) {
  RAGFS_RETURN_IF_ERROR(health(deadline));
  (void)files_.remove(key.text());
  return {};
}

Result<void> FileProvider::health(Deadline /*deadline*/) {
  return closed_.load() ? fail(ErrorCode::unavailable, "closed") : Result<void>();
}

Result<void> FileProvider::close(Deadline /*deadline*/) {
  closed_.store(true);
  return {};
}

}  // namespace ragfs::stress
