#include "tools/stress/file_provider.h"

#include <utility>

namespace ragfs::stress {

GetResult FileProvider::get(const CacheKey& key, Deadline deadline) {
  if (auto healthy = health(deadline); !healthy) return std::unexpected(std::move(healthy.error()));
  const Result<std::optional<std::string>> found = files_.read(key.text());
  if (!found) return std::unexpected(found.error());
  return found->has_value() ? std::optional(Bytes::copy(**found)) : std::nullopt;
}

Result<void> FileProvider::put(const CacheKey& key, const ValueParts& value, const PutOptions& /*options*/,
                               Deadline deadline) {
  if (auto healthy = health(deadline); !healthy) return healthy;
  return files_.write(key.text(), {value.header, value.payload});
}

Result<void> FileProvider::erase(const CacheKey& key, Deadline deadline) {
  if (auto healthy = health(deadline); !healthy) return healthy;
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
