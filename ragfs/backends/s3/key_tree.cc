#include "ragfs/backends/s3/key_tree.h"

#include <utility>

namespace ragfs::s3 {

// Returns the directory with this key. A new directory is also added to its ancestors.
ListingBuilder& KeyTree::directory(std::string_view key) {
  const auto it = directories_.find(std::string(key));
  if (it != directories_.end()) return it->second;
  if (key.size() > root_.size()) {
    const std::string_view trimmed = key.substr(0, key.size() - 1);
    const size_t slash = trimmed.rfind('/');
    const size_t name_start = slash == std::string_view::npos ? 0 : slash + 1;
    directory(trimmed.substr(0, name_start)).add_directory(trimmed.substr(name_start));
  }
  return directories_.emplace(std::string(key), ListingBuilder(codec_)).first->second;
}

bool KeyTree::add(const std::vector<ListedObject>& objects) {
  for (const ListedObject& object : objects) {
    const size_t slash = object.key.rfind('/');
    const size_t name_start = slash == std::string::npos ? 0 : slash + 1;
    ListingBuilder& entries = directory(std::string_view(object.key).substr(0, std::max(name_start, root_.size())));
    // A key that ends in '/' is a directory marker. It creates its directory and adds no file.
    if (name_start < object.key.size()) entries.add_file(std::string_view(object.key).substr(name_start), object);
  }
  key_count_ += objects.size();
  if (!objects.empty()) last_key_ = objects.back().key;
  return key_count_ < kMaxKeysKept;
}

const std::vector<FileInfo>* KeyTree::find(const std::string& directory) const {
  const auto it = directories_.find(directory);
  return it != directories_.end() && is_complete(directory) ? &it->second.get() : nullptr;
}

void KeyTree::extract(const std::function<void(std::string_view, std::vector<FileInfo>)>& visit) {
  for (auto& [key, entries] : std::exchange(directories_, {})) {
    if (is_complete(key)) visit(std::string_view(key).substr(root_.size()), std::move(entries).build());
  }
}

}  // namespace ragfs::s3
