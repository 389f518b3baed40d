#include "ragfs/fs/listing_stream.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <random>

#include "ragfs/backends/mem/mem_backend.h"
#include "ragfs/fs/file_system_wrapper.h"
#include "tests/support/as_file_system.h"
#include "tests/support/seed.h"

namespace ragfs {
namespace {

enum class KeyOrder : uint8_t { sorted, unsorted };

// Lists like an object store with directory markers, and with one key in each page.
class PagedTree final : public FileSystemWrapper {
 public:
  explicit PagedTree(KeyOrder order)
      : FileSystemWrapper(as_file_system(MemBackend::open(MemConfig())).value()),
        order_(order),
        traits_(inner_->traits()) {
    traits_.costs.lists_subtrees = true;
  }

  // The keys of these names do not sort like the paths of a walk.
  void generate(std::mt19937_64& random, const std::string& dir, int depth) {
    for (const char* name : {"a", "a-b", "a.c", "a0", "b", "c", "d", "e"}) {
      const std::string path = dir + "/" + name;
      const bool is_directory = depth > 0 && (depth == 3 || random() % 3 != 0);
      if (!is_directory && random() % 2 == 0) continue;
      const PathView view = PathView::from_normal(path);
      ASSERT_TRUE(is_directory ? inner_->mkdir({}, view, kDefaultDirMode) : inner_->create({}, view));
      keys.insert(is_directory ? path + "/" : path);
      if (is_directory) generate(random, path, depth - 1);
    }
  }

  const FileSystemTraits& traits() const override { return traits_; }
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override {
    ++requests;
    ++single_listings;
    return inner_->read_dir(ctx, path, options);
  }
  FlaggedResult<std::vector<DirectoryListing>> read_dirs_below(const Context& ctx, PathView path,
                                                               const ListingRange& range) override {
    if (order_ == KeyOrder::unsorted && !range.first_child.empty()) {
      return read_dirs_below(ctx, *Path::join(path, range.first_child), {.max_requests = range.max_requests});
    }
    const std::string prefix = path.is_root() ? "/" : std::string(path.text()) + "/";
    std::vector<std::string> listed;
    auto next = keys.lower_bound(prefix + std::string(range.first_child));
    const auto has_more = [&] { return next != keys.end() && next->starts_with(prefix); };
    while (has_more() && listed.size() < range.max_requests) listed.push_back(*next++);
    requests += listed.size();
    std::vector<DirectoryListing> listings;
    if (order_ == KeyOrder::unsorted && has_more()) return listings;
    for (const std::string& key : listed) {
      if (!key.ends_with('/') || (has_more() && next->starts_with(key))) continue;
      const Path dir = Path::parse(key).value();
      listings.push_back({dir, inner_->read_dir(ctx, dir).value()});
    }
    return listings;
  }
  FileSystem& stored() { return *inner_; }

  std::set<std::string> keys = {"/"};
  size_t requests = 0;
  size_t single_listings = 0;

 private:
  const KeyOrder order_;
  FileSystemTraits traits_;
};

// Returns the number of directories.
size_t expect_stored_listings(PagedTree& tree, ListingStream& stream, PathView dir) {
  std::vector<FileInfo> entries = stream.list(dir).value();
  EXPECT_EQ(entries, tree.stored().read_dir({}, dir).value()) << dir.text();
  std::ranges::sort(entries, {}, &FileInfo::name);
  size_t directories = 1;
  for (const FileInfo& entry : entries) {
    if (entry.is_dir()) directories += expect_stored_listings(tree, stream, *Path::join(dir, entry.name));
  }
  return directories;
}

TEST(ListingStream, ReadsATreeOfManyChunksWithFewSingleListings_SEEDED) {
  std::mt19937_64 random(seed_of_run());
  const Context ctx;
  for (const KeyOrder order : {KeyOrder::sorted, KeyOrder::unsorted}) {
    PagedTree tree(order);
    tree.generate(random, "", 3);
    ListingStream stream(tree, ctx);
    const size_t directories = expect_stored_listings(tree, stream, PathView());
    ASSERT_GT(tree.keys.size(), 500U);
    EXPECT_LT(tree.single_listings, directories / 4);
    EXPECT_LT(tree.requests, 2 * tree.keys.size());
  }
}

}  // namespace
}  // namespace ragfs
