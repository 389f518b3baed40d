#include "ragfs/cache_key.h"

#include "ragfs/base/hash.h"

namespace ragfs {

CacheKey::CacheKey(std::string_view text) : CacheKey(text, hash64(text)) {}

}  // namespace ragfs
