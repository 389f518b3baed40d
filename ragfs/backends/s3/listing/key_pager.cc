#include "ragfs/backends/s3/listing/key_pager.h"

#include <algorithm>

#include "ragfs/backends/s3/features/hierarchy.h"
#include "ragfs/backends/s3/features/key_probe.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::s3 {
namespace {

// Gives `listed` the deepest directory that it shares with `previous`, and returns the rest of its key.
// Decoding a name is slow, and consecutive keys share most of theirs.
std::string_view skip_shared_directories(const ListedKey& previous, ListedKey& listed) {
  const std::string_view key = listed.key;
  const PathView known = previous.directory;
  size_t depth = 0;
  size_t key_bytes = 0;
  for (const size_t max_depth = known.depth(); depth < max_depth; ++depth) {
    const size_t slash = key.find('/', key_bytes);
    if (slash == std::string_view::npos || !previous.key.starts_with(key.substr(0, slash + 1))) break;
    key_bytes = slash + 1;
  }
  if (depth > 0) listed.directory = Path(PathView::from_normal(known.text().substr(0, known.prefix_bytes(depth))));
  return key.substr(key_bytes);
}

ListedKey describe_key(const KeyCodec& codec, const ListedObject& object, const ListedKey& previous) {
  ListedKey listed{object.key.substr(codec.base().size()), Path(), {.kind = FileKind::other}};
  for (std::string_view rest = skip_shared_directories(previous, listed); !rest.empty();) {
    const size_t slash = rest.find('/');
    const std::optional<std::string> name = codec.name(rest.substr(0, slash));
    Result<Path> child = Path::join(listed.directory, name.value_or(""));
    // Another spelling of a path may be hidden by the key that RAGFS itself uses.
    const size_t key_bytes = object.key.size() - rest.size() + std::min(slash, rest.size());
    if (!child || codec.file_key(*child).value_or("") != std::string_view(object.key).substr(0, key_bytes)) {
      return listed;
    }
    if (slash == std::string_view::npos) {
      const FileMeta meta =
          ObjectMeta{.size = object.size, .mtime_ns = object.mtime_ns, .etag = object.etag}.file_meta();
      listed.info = {*name, meta.size, meta.mode, meta.mtime_ns, FileKind::file};
      if (!meta.version.empty()) listed.info.version_hash = hash64(meta.version);
      return listed;
    }
    listed.directory = *std::move(child);
    rest.remove_prefix(slash + 1);
  }
  listed.info.kind = FileKind::directory;
  return listed;
}

}  // namespace

Result<std::string> KeyPager::key_of(PathView path) const {
  Result<std::string> key = codec_.file_key(path);
  if (key) key->erase(0, codec_.base().size());
  return key;
}

bool KeyPager::is_throttled() const {
  return bucket_.endpoint().pacer.has_refused_recently(Clock::system().monotonic_ns());
}

Result<KeyPage> KeyPager::list_keys(const Context& ctx, const std::string& after) {
  const std::string& base = codec_.base();
  const std::string start = base + after;
  S3Request request = Bucket::list_request(base, /*by_directory=*/false);
  if (!after.empty()) request.query.emplace_back("start-after", start);
  RAGFS_ASSIGN_OR_RETURN(ListingPage listed, bucket_.parse_list(bucket_.send(ctx, std::move(request))));
  std::vector<ListedObject>& objects = listed.objects;
  KeyPage page;
  const bool is_partial = !after.empty() || !listed.next.empty();
  page.may_omit_keys = is_hierarchical(bucket_, ctx, base, listed) || (is_partial && !sorts_keys(bucket_, ctx));
  std::erase_if(objects,
                [&](const ListedObject& object) { return object.key <= start || !object.key.starts_with(base); });
  if (!listed.next.empty()) {
    if (objects.empty()) return fail(ErrorCode::not_supported, "s3 listing: the store returned no key after " + start);
    page.next_after = objects.back().key.substr(base.size());
  }
  const std::string epoch_record = codec_.epoch_key();
  const std::string takeover = codec_.takeover_key();
  const ListedKey root{};
  page.keys.reserve(objects.size());
  for (const ListedObject& object : objects) {
    if (object.key == epoch_record || object.key == takeover) continue;
    page.keys.push_back(describe_key(codec_, object, page.keys.empty() ? root : page.keys.back()));
  }
  return page;
}

}  // namespace ragfs::s3
