#include "ragfs/providers/dynamic/dynamic_provider.h"

#include <fmt/format.h>

#include <utility>

#include "ragfs/base/result_macros.h"

namespace ragfs::dynamic {

Result<std::unique_ptr<DynamicProvider>> DynamicProvider::create(const std::string& file, std::string parameters_json) {
  RAGFS_ASSIGN_OR_RETURN(auto library, ProviderLibrary::open(file, std::move(parameters_json)));
  if (!library->supports_values()) {
    return fail(ErrorCode::config, fmt::format("provider library {}: a cache needs get, mget, set and del", file));
  }
  return std::unique_ptr<DynamicProvider>(new DynamicProvider(std::move(library)));
}

GetResult DynamicProvider::get(const CacheKey& key, Deadline deadline) {
  return library_->get(std::string(key.text()), deadline);
}

std::vector<GetResult> DynamicProvider::get_many(std::span<const CacheKey> keys, Deadline deadline) {
  if (keys.empty()) return {};
  std::vector<std::string> texts;
  texts.reserve(keys.size());
  for (const CacheKey& key : keys) texts.emplace_back(key.text());
  const auto values = library_->get_many(std::move(texts), deadline);
  if (values) return {values->begin(), values->end()};
  // A sharded store may reject keys of different shards.
  if (values.error().code == ErrorCode::invalid_argument) return CacheProvider::get_many(keys, deadline);
  return std::vector<GetResult>(keys.size(), std::unexpected(values.error()));
}

Result<void> DynamicProvider::put(const CacheKey& key, const ValueParts& value, const PutOptions& /*options*/,
                                  Deadline deadline) {
  if (key.text().empty()) return fail(ErrorCode::invalid_argument, "a key must not be empty");
  std::string joined;
  joined.reserve(value.size());
  joined.append(value.header).append(value.payload);
  return library_->set(std::string(key.text()), std::move(joined), deadline);
}

Result<void> DynamicProvider::erase(const CacheKey& key, Deadline deadline) {
  return library_->erase(std::string(key.text()), deadline);
}

}  // namespace ragfs::dynamic
