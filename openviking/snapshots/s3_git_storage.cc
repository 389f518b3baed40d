// The GitStorage in an S3 bucket: one key for each object and each ref. A conditional PUT moves a ref.
#include <fmt/format.h>

#include <utility>

#include "openviking/snapshots/git_storage.h"
#include "ragfs/backends/s3/s3_backend.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::openviking {
namespace {

class S3GitStorage final : public GitStorage {
 public:
  S3GitStorage(const Context& ctx, const s3::Bucket& bucket, std::string key_prefix)
      : ctx_(ctx), bucket_(bucket), key_prefix_(std::move(key_prefix)) {}

  ClientResult<std::vector<GitObject>> read_objects(std::span<const Oid> oids, uint64_t max_bytes) override {
    auto group = s3::RequestGroup::begin(bucket_.endpoint(), ctx_);
    if (!group) return object_store_error(group.error().text());
    std::vector<std::optional<s3::Bucket::Content>> contents(oids.size());
    // A batch must not download large objects only to refuse them. Compression adds far less than this margin.
    const uint64_t max_stored_bytes = oids.size() > 1 && max_bytes != UINT64_MAX ? 2 * max_bytes + 1024 : 0;
    const Result<void> fetched = s3::run_requests(
        *group, oids.size(),
        [&](size_t i) { return s3::Bucket::get_request(key_prefix_ + object_path(oids[i]), 0, max_stored_bytes); },
        [&](size_t i, Result<s3::S3Response> response) -> Result<void> {
          RAGFS_ASSIGN_OR_RETURN(auto content, bucket_.parse_get(std::move(response)));
          contents[i] = std::move(content);
          return {};
        });
    if (!fetched) return object_store_error(fetched.error().text());
    std::vector<GitObject> objects;
    for (size_t i = 0; i < oids.size(); ++i) {
      if (!contents[i]) return object_not_found(oids[i]);
      RAGFS_ASSIGN_OR_RETURN(auto object, decode_loose_object(oids[i], contents[i]->data.view(), max_bytes));
      objects.push_back(std::move(object));
    }
    return objects;
  }

  // The writes need no condition, because a key determines its content.
  ClientResult<void> write_objects(std::span<const LooseObject> objects) override {
    std::vector<s3::Bucket::Put> puts;
    for (const LooseObject& object : objects) {
      puts.push_back({key_prefix_ + object_path(object.oid), object.stored, {}});
    }
    TrackedCall call{ctx_};  // its unknown-outcome flag is unused, because a late write stores the same content
    for (const s3::Bucket::PutResult& put : bucket_.put_many(call, puts)) {
      if (!put) return object_store_error(put.error().text());
    }
    return {};
  }

  ClientResult<std::vector<Oid>> find_objects(const std::string& prefix) override {
    const std::string start = key_prefix_ + object_path(prefix);
    const auto objects = bucket_.objects_below(ctx_, start);
    if (!objects) return object_store_error(objects.error().text());
    std::vector<Oid> oids;
    for (const s3::ListedObject& object : *objects) {
      if (!object.key.starts_with(start)) continue;
      if (Oid oid = prefix + object.key.substr(start.size()); oid.size() == kOidDigits) oids.push_back(oid);
    }
    return oids;
  }

  ClientResult<std::optional<Oid>> read_ref(const std::string& ref) override {
    s3::ObjectMeta unused;
    return read_ref(ref, unused);
  }

  ClientResult<void> swap_ref(const std::string& ref, const std::optional<Oid>& before, const Oid& after) override {
    s3::ObjectMeta meta;
    RAGFS_ASSIGN_OR_RETURN(const auto current, read_ref(ref, meta));
    if (current != before) return ref_moved(ref, before, current);
    if (before && meta.etag.empty()) {
      return ref_store_error(fmt::format("the S3 server returned no ETag for {}, so it cannot be moved safely", ref));
    }
    TrackedCall call{ctx_};
    // The write IDs let the bucket recognize its own write after a lost response (s3::kWriteIdHeader).
    const auto put = bucket_.put(call, key_prefix_ + ref, after + "\n",
                                 {.only_new = !before, .only_if_etag = meta.etag, .write_ids = meta.write_ids});
    if (put && put->is_stored()) return {};
    // The ref shows whether a PUT without a response was applied, or lost to another writer.
    const auto actual = read_ref(ref);
    const auto applied = actual ? is_in_history(after, *actual, before) : std::unexpected(actual.error());
    if (!applied) {
      return ref_store_error(fmt::format("cannot tell whether {} has moved to {}; check the log: {}", ref, after,
                                         applied.error().message));
    }
    if (*applied) return {};
    // A failed precondition or a changed ref means that another writer moved it. Otherwise the PUT itself failed.
    if (put || *actual != before) return ref_moved(ref, before, *actual);
    return ref_store_error(put.error().text());
  }

  std::string read_index() override {
    const auto content = bucket_.parse_get(bucket_.send(ctx_, get_request(kIndexName)));
    return content && *content ? std::string((*content)->data.view()) : "";
  }

  void write_index(std::string_view encoded) override {
    TrackedCall call{ctx_};
    (void)bucket_.put(call, key_prefix_ + kIndexName, encoded);
  }

 private:
  // Whether `commit` is `head` or an ancestor of it. The search ends at `parent`, the parent of `commit`.
  ClientResult<bool> is_in_history(const Oid& commit, std::optional<Oid> head, const std::optional<Oid>& parent) {
    constexpr size_t kMaxSearchedCommits = 1'000;
    for (size_t searched = 0; head && head != parent; ++searched) {
      if (*head == commit) return true;
      if (searched == kMaxSearchedCommits) return fail_with("RuntimeError", "too many later commits");
      RAGFS_ASSIGN_OR_RETURN(const auto objects, read_objects({&*head, 1}, UINT64_MAX));
      RAGFS_ASSIGN_OR_RETURN(const auto later, parse_commit(objects.front()));
      if (later.parents.empty()) break;
      head = later.parents.front();
    }
    return false;
  }

  // Returns a GET of the whole object.
  s3::S3Request get_request(const std::string& name) const { return s3::Bucket::get_request(key_prefix_ + name, 0, 0); }

  ClientResult<std::optional<Oid>> read_ref(const std::string& ref, s3::ObjectMeta& meta) const {
    const auto content = bucket_.parse_get(bucket_.send(ctx_, get_request(ref)));
    if (!content) return ref_store_error(content.error().text());
    if (!*content) return std::nullopt;
    meta = (*content)->meta;
    return parse_ref((*content)->data.view(), key_prefix_ + ref);
  }

  const Context ctx_;
  const s3::Bucket& bucket_;
  const std::string key_prefix_;
};

}  // namespace

std::unique_ptr<GitStorage> s3_git_storage(const Context& ctx, const Backend& s3fs, std::string key_prefix) {
  return std::make_unique<S3GitStorage>(ctx, static_cast<const s3::S3Backend&>(s3fs).bucket(), std::move(key_prefix));
}

}  // namespace ragfs::openviking
