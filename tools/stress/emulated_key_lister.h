// EmulatedKeyLister: presents any FileSystem as the keys of an object store with directory markers, in small pages.
//
// Thread safety: as the file system. A page is no snapshot.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/fs/key_lister.h"

namespace ragfs {

class EmulatedKeyLister : public KeyLister {
 public:
  // The listings of `files` must include versions.
  EmulatedKeyLister(std::shared_ptr<FileSystem> files, size_t page_keys)
      : files_(std::move(files)), page_keys_(page_keys) {}

  Result<std::string> key_of(PathView path) const override { return std::string(path.text().substr(1)); }
  Result<KeyPage> list_keys(const Context& ctx, const std::string& after) override {
    KeyPage page;
    RAGFS_RETURN_IF_ERROR(add_keys(ctx, Path(), "", after, page));
    return page;
  }

 private:
  Result<void> add_keys(const Context& ctx, const Path& dir, const std::string& prefix, const std::string& after,
                        KeyPage& page) {
    RAGFS_ASSIGN_OR_RETURN(const std::vector<FileInfo> entries, files_->read_dir(ctx, dir));
    std::map<std::string, FileInfo> by_key;
    for (const FileInfo& entry : entries) by_key.emplace(prefix + entry.name + (entry.is_dir() ? "/" : ""), entry);
    for (const auto& [key, entry] : by_key) {
      if (key <= after && !(entry.is_dir() && after.starts_with(key))) continue;
      if (page.keys.size() == page_keys_) {
        page.next_after = page.keys.back().key;
        break;
      }
      const Path inner = entry.is_dir() ? Path::join(dir, entry.name).value() : dir;
      if (key > after) page.keys.push_back({key, inner, entry});
      if (!entry.is_dir()) continue;
      RAGFS_RETURN_IF_ERROR(add_keys(ctx, inner, key, after, page));
    }
    return {};
  }

  const std::shared_ptr<FileSystem> files_;
  const size_t page_keys_;
};

}  // namespace ragfs
