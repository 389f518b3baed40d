// Walks over a sqlfs, in a few statements instead of one for each directory and file.
#include <algorithm>
#include <map>
#include <utility>

#include "ragfs/backends/sql/sql_file_system.h"
#include "ragfs/fs/glob.h"
#include "ragfs/fs/grep.h"

namespace ragfs {
namespace {

// Listings for a walk, fetched together: a directory with those that the walk comes to next.
class ListingsAhead {
 public:
  ListingsAhead(SqlFileSystem& fs, const Context& ctx) : fs_(fs), ctx_(ctx) {}

  DirectorySource source() {
    return {[this](PathView dir) { return list(dir); },
            // A walk goes deeper first: what it announces last comes next.
            [this](std::span<const Path> dirs) { upcoming_.insert(upcoming_.end(), dirs.rbegin(), dirs.rend()); }};
  }

 private:
  Result<std::vector<FileInfo>> list(PathView dir) {
    while (!upcoming_.empty() && upcoming_.back().view() != dir) upcoming_.pop_back();
    if (!fetched_.contains(dir.text())) {
      constexpr size_t kMax = 256;
      std::vector<PathView> together = {dir};
      for (auto next = upcoming_.rbegin(); next != upcoming_.rend() && together.size() < kMax; ++next) {
        if (next->view() != dir && !fetched_.contains(next->text())) together.push_back(*next);
      }
      std::vector<Result<std::vector<FileInfo>>> listings = fs_.read_dir_many(ctx_, together);
      for (size_t i = 0; i < together.size(); ++i) {
        fetched_.emplace(std::string(together[i].text()), std::move(listings[i]));
      }
    }
    return std::move(fetched_.extract(std::string(dir.text())).mapped());
  }

  SqlFileSystem& fs_;
  const Context& ctx_;
  std::vector<Path> upcoming_;  // the next one is the last
  std::map<std::string, Result<std::vector<FileInfo>>, std::less<>> fetched_;
};

// Contents for a search, fetched together: a small file with those that come after it in its directory.
class ContentsAhead {
 public:
  ContentsAhead(SqlFileSystem& fs, const Context& ctx) : fs_(fs), ctx_(ctx) {}

  // The walk enters `dir`.
  void listed(PathView dir, const std::vector<FileInfo>& entries) {
    // What is not above it has been left.
    std::erase_if(small_, [&](const auto& known) { return !dir.is_within(PathView::from_normal(known.first)); });
    std::vector<std::string>& names = small_[std::string(dir.text())];
    for (const FileInfo& entry : entries) {
      if (entry.kind == FileKind::file && entry.size <= kSmallBytes) names.push_back(entry.name);
    }
    std::ranges::sort(names);
  }

  Result<Bytes> read(PathView file, uint64_t offset, uint64_t size) {
    if (offset == 0 && !contents_.contains(file.text())) fetch(file);
    const auto at = contents_.find(file.text());
    if (at == contents_.end()) return fs_.read(ctx_, file, offset, size);
    Result<Bytes> piece = at->second;
    if (piece) piece = piece->slice(offset, size);
    if (!piece || piece->size() < size) contents_.erase(at);  // that was the end of it
    return piece;
  }

 private:
  static constexpr uint64_t kSmallBytes = 64 << 10;
  static constexpr size_t kMaxFiles = 64;

  void fetch(PathView file) {
    const auto dir = small_.find(file.parent().text());
    if (dir == small_.end()) return;
    const auto first = std::ranges::lower_bound(dir->second, file.name());
    if (first == dir->second.end() || *first != file.name()) return;
    std::vector<Path> paths;
    for (auto name = first; name != dir->second.end() && paths.size() < kMaxFiles; ++name) {
      if (auto path = Path::join(file.parent(), *name)) paths.push_back(std::move(*path));
    }
    const std::vector<PathView> together(paths.begin(), paths.end());
    contents_.clear();  // of files that nobody asked for after all
    std::vector<Result<Bytes>> contents = fs_.read_many(ctx_, together);
    for (size_t i = 0; i < paths.size(); ++i) contents_.emplace(paths[i].text(), std::move(contents[i]));
  }

  SqlFileSystem& fs_;
  const Context& ctx_;
  std::map<std::string, std::vector<std::string>, std::less<>> small_;  // names by directory
  std::map<std::string, Result<Bytes>, std::less<>> contents_;
};

}  // namespace

Result<std::vector<TreeEntry>> SqlFileSystem::tree(const Context& ctx, PathView path, const TreeOptions& options) {
  return walk_tree(ctx, path, options, ListingsAhead(*this, ctx).source());
}

Result<GlobPage> SqlFileSystem::glob(const Context& ctx, PathView path, std::string_view pattern,
                                     const GlobOptions& options) {
  return walk_glob(ctx, path, pattern, options, ListingsAhead(*this, ctx).source());
}

Result<void> SqlFileSystem::grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) {
  ListingsAhead listings(*this, ctx);
  ContentsAhead contents(*this, ctx);
  DirectorySource directories = listings.source();
  directories.list = [&, list = directories.list](PathView dir) {
    auto entries = list(dir);
    if (entries) contents.listed(dir, *entries);
    return entries;
  };
  const GrepSource source{
      std::move(directories), [&](PathView file) { return stat(ctx, file); },
      [&](PathView file, uint64_t offset, uint64_t size) { return contents.read(file, offset, size); }};
  return walk_grep(ctx, path, options, GrepStyle::everything(), source, sink);
}

}  // namespace ragfs
