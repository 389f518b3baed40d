// SqlFileSystem: tree, glob and grep. They batch their reads instead of running one statement per directory or file.
#include <algorithm>
#include <map>
#include <utility>

#include "ragfs/backends/sql/sql_file_system.h"
#include "ragfs/fs/glob.h"
#include "ragfs/fs/grep.h"

namespace ragfs {
namespace {

// Fetches each directory listing together with those that the walk will need next.
class ListingPrefetcher {
 public:
  ListingPrefetcher(SqlFileSystem& fs, const Context& ctx) : fs_(fs), ctx_(ctx) {}

  // The result refers to this object, which must outlive the walk.
  DirectorySource source() {
    return {[this](PathView dir) { return list(dir); },
            // DirectorySource::upcoming: the walk reports the directories that it will list soon. It is depth-first, so
            // it visits those of the latest call first.
            [this](std::span<const Path> dirs) { upcoming_.insert(upcoming_.end(), dirs.rbegin(), dirs.rend()); }};
  }

 private:
  Result<std::vector<FileInfo>> list(PathView dir) {
    while (!upcoming_.empty() && upcoming_.back().view() != dir) upcoming_.pop_back();  // drop skipped directories
    if (!fetched_.contains(dir.text())) {
      constexpr size_t kMaxDirs = 256;
      std::vector<PathView> batch = {dir};
      for (auto next = upcoming_.rbegin(); next != upcoming_.rend() && batch.size() < kMaxDirs; ++next) {
        if (next->view() != dir && !fetched_.contains(next->text())) batch.push_back(*next);
      }
      std::vector<Result<std::vector<FileInfo>>> listings = fs_.read_dir_many(ctx_, batch);
      for (size_t i = 0; i < batch.size(); ++i) {
        fetched_.emplace(std::string(batch[i].text()), std::move(listings[i]));
      }
    }
    return std::move(fetched_.extract(std::string(dir.text())).mapped());
  }

  SqlFileSystem& fs_;
  const Context& ctx_;
  std::vector<Path> upcoming_;  // a stack: the next directory is at the back
  std::map<std::string, Result<std::vector<FileInfo>>, std::less<>> fetched_;
};

// Fetches each small file of a search together with the small files that follow it in its directory.
class ContentPrefetcher {
 public:
  ContentPrefetcher(SqlFileSystem& fs, const Context& ctx) : fs_(fs), ctx_(ctx) {}

  // Called when the walk enters `dir`.
  void enter_directory(PathView dir, const std::vector<FileInfo>& entries) {
    // The walk has finished every directory that is not an ancestor of `dir`.
    std::erase_if(small_files_, [&](const auto& item) { return !dir.is_within(PathView::from_normal(item.first)); });
    std::vector<std::string>& names = small_files_[std::string(dir.text())];
    for (const FileInfo& entry : entries) {
      if (entry.kind == FileKind::file && entry.size <= kSmallBytes) names.push_back(entry.name);
    }
    std::ranges::sort(names);
  }

  Result<Bytes> read(PathView file, uint64_t offset, uint64_t size) {
    if (offset == 0 && !contents_.contains(file.text())) fetch(file);
    const auto it = contents_.find(file.text());
    if (it == contents_.end()) return fs_.read(ctx_, file, offset, size);
    Result<Bytes> piece = it->second;
    if (piece) piece = piece->slice(offset, size);
    if (!piece || piece->size() < size) contents_.erase(it);  // end of file
    return piece;
  }

 private:
  static constexpr uint64_t kSmallBytes = 64 << 10;
  static constexpr size_t kMaxFiles = 64;

  void fetch(PathView file) {
    const auto dir = small_files_.find(file.parent().text());
    if (dir == small_files_.end()) return;
    const auto first = std::ranges::lower_bound(dir->second, file.name());
    if (first == dir->second.end() || *first != file.name()) return;
    std::vector<Path> paths;
    for (auto name = first; name != dir->second.end() && paths.size() < kMaxFiles; ++name) {
      if (auto path = Path::join(file.parent(), *name)) paths.push_back(std::move(*path));
    }
    const std::vector<PathView> batch(paths.begin(), paths.end());
    contents_.clear();  // drop prefetched files that the search skipped
    std::vector<Result<Bytes>> contents = fs_.read_many(ctx_, batch);
    for (size_t i = 0; i < paths.size(); ++i) contents_.emplace(paths[i].text(), std::move(contents[i]));
  }

  SqlFileSystem& fs_;
  const Context& ctx_;
  std::map<std::string, std::vector<std::string>, std::less<>> small_files_;  // sorted names, by directory
  std::map<std::string, Result<Bytes>, std::less<>> contents_;
};

}  // namespace

Result<std::vector<TreeEntry>> SqlFileSystem::tree(const Context& ctx, PathView path, const TreeOptions& options) {
  return walk_tree(ctx, path, options, ListingPrefetcher(*this, ctx).source());
}

Result<GlobPage> SqlFileSystem::glob(const Context& ctx, PathView path, std::string_view pattern,
                                     const GlobOptions& options) {
  return walk_glob(ctx, path, pattern, options, ListingPrefetcher(*this, ctx).source());
}

Result<void> SqlFileSystem::grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) {
  ListingPrefetcher listings(*this, ctx);
  ContentPrefetcher contents(*this, ctx);
  DirectorySource directories = listings.source();
  directories.list = [&, list = directories.list](PathView dir) {
    auto entries = list(dir);
    if (entries) contents.enter_directory(dir, *entries);
    return entries;
  };
  const GrepSource source{
      std::move(directories), [&](PathView file) { return stat(ctx, file); },
      [&](PathView file, uint64_t offset, uint64_t size) { return contents.read(file, offset, size); },
      [&](PathView file, uint64_t offset, uint64_t size) { return read(ctx, file, offset, size); }};
  return walk_grep(ctx, path, options, GrepStyle::everything(), source, sink);
}

}  // namespace ragfs
