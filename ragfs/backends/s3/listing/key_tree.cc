#include "ragfs/backends/s3/listing/key_tree.h"

#include <utility>

namespace ragfs::s3 {

ListingBuilder* KeyTree::directory(std::string_view prefix) {
  if (const auto it = directories_.find(std::string(prefix)); it != directories_.end()) return &it->second;
  std::string key = codec_.base();
  for (size_t start = key.size();;) {
    ListingBuilder* const entries =
        key.starts_with(root_) ? &directories_.try_emplace(key, codec_).first->second : nullptr;
    const size_t slash = prefix.find('/', start);
    if (slash == std::string_view::npos) return entries;
    if (entries != nullptr) entries->add_directory(prefix.substr(0, slash + 1));
    const std::optional<std::string> name = codec_.name(prefix.substr(start, slash - start));
    if (!name) return nullptr;
    key += codec_.encode(*name) + "/";
    start = slash + 1;
  }
}

bool KeyTree::add(const std::vector<ListedObject>& objects) {
  for (const ListedObject& object : objects) {
    ListingBuilder* const entries = directory(std::string_view(object.key).substr(0, object.key.rfind('/') + 1));
    // A key that ends in '/' is a directory marker. It creates its directory and adds no file.
    if (entries != nullptr && !object.key.ends_with('/')) entries->add_file(object);
  }
  key_count_ += objects.size();
  if (!objects.empty()) last_key_ = objects.back().key;
  return key_count_ < kMaxKeysKept;
}

bool KeyTree::is_complete(const std::string& directory) const {
  if (complete_ && after_.empty()) return true;
  // Another spelling of an escaped key may be anywhere in the part that was not listed.
  if (directory.find('!', codec_.base().size()) != std::string::npos) return false;
  if (directory <= after_) return false;
  // Keys arrive in order, so a directory is complete once a later key outside it has arrived.
  return complete_ || (last_key_ > directory && !last_key_.starts_with(directory));
}

void KeyTree::extract(const std::function<void(std::string_view, std::vector<FileInfo>)>& visit) {
  for (auto& [key, entries] : std::exchange(directories_, {})) {
    if (is_complete(key)) visit(std::string_view(key).substr(root_.size()), std::move(entries).build());
  }
}

}  // namespace ragfs::s3
