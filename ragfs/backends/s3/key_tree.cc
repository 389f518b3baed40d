#include "ragfs/backends/s3/key_tree.h"

namespace ragfs::s3 {

// The directory with this key, which ends with '/'; it is made, and shown in those above it, when it is new.
Entries& KeyTree::directory(std::string_view key) {
  const auto known = directories_.find(std::string(key));
  if (known != directories_.end()) return known->second;
  if (key.size() > root_.size()) {
    const std::string_view plain = key.substr(0, key.size() - 1);
    const size_t slash = plain.rfind('/');
    const size_t above = slash == std::string_view::npos ? 0 : slash + 1;
    directory(plain.substr(0, above)).add_directory(plain.substr(above));
  }
  return directories_.emplace(std::string(key), Entries(codec_)).first->second;
}

bool KeyTree::add(const std::vector<ListedObject>& objects) {
  for (const ListedObject& object : objects) {
    const size_t slash = object.key.rfind('/');
    const size_t name = slash == std::string::npos ? 0 : slash + 1;
    Entries& entries = directory(std::string_view(object.key).substr(0, std::max(name, root_.size())));
    if (name < object.key.size()) entries.add_file(std::string_view(object.key).substr(name), object);
  }
  keys_ += objects.size();
  if (!objects.empty()) last_ = objects.back().key;
  return keys_ < kMaxKeysKept;
}

const std::vector<FileInfo>* KeyTree::find(const std::string& directory) const {
  const auto known = directories_.find(directory);
  return known != directories_.end() && is_whole(directory) ? &known->second.get() : nullptr;
}

void KeyTree::for_each(const std::function<void(std::string_view, const std::vector<FileInfo>&)>& take) const {
  for (const auto& [key, entries] : directories_) {
    if (is_whole(key)) take(std::string_view(key).substr(root_.size()), entries.get());
  }
}

}  // namespace ragfs::s3
