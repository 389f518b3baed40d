#include "ragfs/backends/s3/requests/key_range.h"

#include <algorithm>
#include <utility>

namespace ragfs::s3 {
namespace {

constexpr size_t kKeysPerRangePage = 1000;

// Returns a text that sorts just before `key`. It removes a whole character, because a request must be valid UTF-8.
std::string without_last_character(std::string key) {
  const auto is_continuation = [](char byte) { return (static_cast<unsigned char>(byte) & 0xC0U) == 0x80U; };
  while (!key.empty() && is_continuation(key.back())) key.pop_back();
  if (!key.empty()) key.pop_back();
  return key;
}

}  // namespace

KeyRange::KeyRange(const Bucket& bucket, const Context& ctx, const std::set<std::string>& keys) {
  if (keys.empty() || bucket.is_known_hierarchical()) return;
  const std::string& first = *keys.begin();
  const std::string shared(first.begin(), std::ranges::mismatch(first, *keys.rbegin()).in1);
  const std::string directory = shared.substr(0, shared.rfind('/') + 1);
  size_t pages_left = (keys.size() / kKeysPerRangePage) + 1;
  const auto on_page = [&](ListingPage&& page) {
    const ListingPage taken = std::move(page);
    for (const ListedObject& object : taken.objects) listed_.emplace(object.key, object);
    is_complete_ = taken.next.empty();
    return --pages_left > 0;
  };
  // An error is ignored, because the caller's own requests report it.
  (void)bucket.list(ctx, directory, /*by_directory=*/false, on_page, without_last_character(first));
  is_sorted_ = bucket.is_known_sorted();
}

const ListedObject* KeyRange::find(const std::string& key) const {
  const auto found = listed_.find(key);
  return found == listed_.end() ? nullptr : &found->second;
}

bool KeyRange::proves_unused(const std::string& directory_key) const {
  const auto next = listed_.lower_bound(directory_key);
  if (next == listed_.end()) return is_complete_;
  return (is_complete_ || is_sorted_) && !next->first.starts_with(directory_key);
}

}  // namespace ragfs::s3
