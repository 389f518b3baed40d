#include "tools/stress/file_provider.h"

#include <utility>

namespace ragfs::stress {

GetResult KeptProvider::get(const CacheKey& key, Deadline deadline) {
  if (auto up = health(deadline); !up) return std::unexpected(std::move(up.error()));
  const Result<std::optional<std::string>> found = files_.read(key.text());
  if (!found) return std::unexpected(found.error());
  return found->has_value() ? std::optional(Bytes::copy(**found)) : std::nullopt;
}

Result<void> KeptProvider::put(const CacheKey& key, const ValueParts& value, const PutOptions& /*options*/,
                               Deadline deadline) {
  if (auto up = health(deadline); !up) return up;
  return files_.write(key.text(), {value.header, value.payload});
}

Result<void> KeptProvider::erase(const CacheKey& key, Deadline deadline) {
  if (auto up = health(deadline); !up) return up;
  (void)files_.remove(key.text());
  return {};
}

Result<void> KeptProvider::health(Deadline /*deadline*/) {
  return closed_.load() ? fail(ErrorCode::unavailable, "closed") : Result<void>();
}

Result<void> KeptProvider::close(Deadline /*deadline*/) {
  closed_.store(true);
  return {};
}

}  // namespace ragfs::stress
