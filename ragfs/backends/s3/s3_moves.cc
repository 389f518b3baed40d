// Copies and renames of an s3fs. S3 knows no rename: everything is copied inside the store, then looked for, and only
// then the source is deleted.
#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <ranges>

#include "ragfs/backends/s3/s3_file_system.h"

namespace ragfs::s3 {
namespace {

bool is_marker(const ListedObject& object) { return object.key.ends_with('/') && object.size <= 1; }

Result<WriteResult> copy_result(const Result<ObjectMeta>& made) {
  if (!made) return std::unexpected(made.error());
  return WriteResult{made->size, made->file_meta()};
}

}  // namespace

Result<WriteResult> S3FileSystem::copy_object(TrackedCall& call, PathView from, PathView to,
                                              const ObjectMeta& source) const {
  const Result<std::string> from_key = codec_.file_key(from);
  if (!from_key) return std::unexpected(from_key.error());
  const Result<std::string> to_key = codec_.file_key(to);
  if (!to_key) return std::unexpected(to_key.error());
  const Bucket::Copy copy{*from_key, *to_key, source.size, source.etag};
  return copy_result(bucket_.copy(call, {copy}, Bucket::OnFailure::stop).front());
}

Result<WriteResult> S3FileSystem::copy(const Context& ctx, PathView from, PathView to) {
  return track_flags(ctx, [&](TrackedCall& call) -> Result<WriteResult> {
    const auto held = lock(call.ctx, {{from, PathLockKind::shared}, {to, PathLockKind::exact}});
    if (!held) return std::unexpected(held.error());
    return copy_locked(call, from, to);
  });
}

Result<WriteResult> S3FileSystem::copy_locked(TrackedCall& call, PathView from, PathView to) const {
  const Result<Found> source = look(call.ctx, from);
  if (!source) return std::unexpected(source.error());
  if (!source->is_file()) return fail_at(source->is_dir() ? ErrorCode::is_a_directory : ErrorCode::not_found, from);
  if (from == to) return WriteResult{source->object->size, source->object->file_meta()};
  const Result<Found> target = look(call.ctx, to);
  if (!target) return std::unexpected(target.error());
  if (target->is_dir()) return fail_at(ErrorCode::is_a_directory, to);
  return copy_object(call, from, to, *source->object);
}

namespace {

// What is asked before a copy.
struct Looked {
  Result<std::optional<ObjectMeta>> source;
  bool is_clear = false;  // nothing lies below the target
};

// What a listing shows of many keys that lie together, behind the first of them.
struct Listed {
  std::map<std::string, ListedObject> objects;  // by key
  bool is_whole = false;                        // nothing comes after these

  bool has_below(const std::string& key) const {
    const auto at = objects.lower_bound(key + "/");
    return at != objects.end() && at->first.starts_with(key + "/");
  }
};

// No more pages than the keys fill when they lie side by side: others may lie between them.
Listed list_together(const Bucket& bucket, const Context& ctx, const std::vector<Bucket::Copy>& copies,
                     std::string Bucket::Copy::* key) {
  constexpr size_t kFew = 4;  // cost less when each is asked for
  Listed listed;
  if (copies.size() < kFew) return listed;
  const auto [first, last] = std::ranges::minmax_element(copies, {}, key);
  const std::string& lowest = (*first).*key;
  const std::string common(lowest.begin(), std::ranges::mismatch(lowest, (*last).*key).in1);
  size_t pages_left = copies.size() / 1000 + 1;
  const auto take = [&](ListingPage&& page) {
    for (ListedObject& object : page.objects) listed.objects.emplace(object.key, object);
    listed.is_whole = page.next.empty();
    return --pages_left > 0;
  };
  // What a listing that fails does not show is asked for, and fails there.
  (void)bucket.list(ctx, common.substr(0, common.rfind('/') + 1), false, take, lowest);
  return listed;
}

Result<std::vector<Looked>> look_at(const Bucket& bucket, const Context& ctx, const std::vector<Bucket::Copy>& copies) {
  const Listed sources = list_together(bucket, ctx, copies, &Bucket::Copy::from);
  const Listed targets = list_together(bucket, ctx, copies, &Bucket::Copy::to);
  std::vector<Looked> looked(copies.size());
  std::vector<size_t> sources_left;
  std::vector<size_t> targets_left;
  for (size_t i = 0; i < copies.size(); ++i) {
    const auto at = sources.objects.find(copies[i].from);
    if (at == sources.objects.end()) {
      sources_left.push_back(i);
    } else {
      looked[i].source = ObjectMeta{.size = at->second.size, .mtime_ns = at->second.mtime_ns, .etag = at->second.etag};
    }
    looked[i].is_clear = targets.is_whole && !targets.has_below(copies[i].to);
    if (!targets.is_whole) targets_left.push_back(i);
  }
  Result<ObjectCalls> calls = ObjectCalls::begin(bucket.endpoint(), ctx);
  if (!calls) return std::unexpected(std::move(calls.error()));
  const size_t heads = sources_left.size();
  const auto make = [&](size_t n) {
    return n < heads ? Bucket::request_head(copies[sources_left[n]].from)
                     : Bucket::request_list(copies[targets_left[n - heads]].to + "/", false, "", 1);
  };
  (void)ask_all(*calls, heads + targets_left.size(), make, [&](size_t n, Result<S3Answer> answer) -> Result<void> {
    if (n < heads) {
      looked[sources_left[n]].source = bucket.meta_of(std::move(answer));
    } else {
      const Result<ListingPage> below = bucket.page_of(std::move(answer));
      looked[targets_left[n - heads]].is_clear = below && below->objects.empty();
    }
    return {};
  });
  return looked;
}

}  // namespace

// One request a file, side by side, after a look at the sources and targets. Where that leaves a question open (an
// empty source, something below the target), copy() answers it.
std::vector<Result<WriteResult>> S3FileSystem::copy_many(const Context& ctx, std::span<const CopyItem> items) {
  return track_flags(ctx, [&](TrackedCall& call) -> std::vector<Result<WriteResult>> {
    std::vector<PathLockRequest> locks;
    std::vector<Bucket::Copy> copies;
    for (const CopyItem& item : items) {
      Result<std::string> from = codec_.file_key(item.from);
      Result<std::string> to = codec_.file_key(item.to);
      if (!from || !to || item.from.is_root()) return FileSystem::copy_many(call.ctx, items);
      locks.push_back({item.from, PathLockKind::shared});
      locks.push_back({item.to, PathLockKind::exact});
      copies.push_back({*std::move(from), *std::move(to)});
    }
    if (!are_independent(items)) return FileSystem::copy_many(call.ctx, items);
    const auto held = lock(call.ctx, locks);
    if (!held) return {items.size(), Result<WriteResult>(std::unexpected(held.error()))};
    const Result<std::vector<Looked>> looked = look_at(bucket_, call.ctx, copies);
    if (!looked) return {items.size(), Result<WriteResult>(std::unexpected(looked.error()))};
    std::vector<size_t> plain;
    std::vector<Bucket::Copy> plain_copies;
    std::vector<Result<WriteResult>> answers(items.size());
    for (size_t i = 0; i < items.size(); ++i) {
      const auto& [source, is_clear] = (*looked)[i];
      if (!source) {
        answers[i] = std::unexpected(source.error());
      } else if (is_clear && *source && (*source)->size > 0) {
        plain.push_back(i);
        plain_copies.push_back(std::move(copies[i]));
        plain_copies.back().size = (*source)->size;
        plain_copies.back().etag = (*source)->etag;
      } else {
        answers[i] = copy_locked(call, items[i].from, items[i].to);
      }
    }
    const std::vector<Result<ObjectMeta>> made = bucket_.copy(call, plain_copies, Bucket::OnFailure::go_on);
    for (size_t n = 0; n < plain.size(); ++n) answers[plain[n]] = copy_result(made[n]);
    return answers;
  });
}

FlaggedResult<void> S3FileSystem::replace(const Context& ctx, PathView from, PathView to) {
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<void> {
    const auto held = lock(call.ctx, {{from, PathLockKind::exact}, {to, PathLockKind::exact}});
    if (!held) return std::unexpected(held.error());
    const Result<Found> source = look(call.ctx, from);
    if (!source) return std::unexpected(source.error());
    if (source->is_nothing()) return fail_at(ErrorCode::not_found, from);
    if (source->is_dir()) return fail(ErrorCode::invalid_operation, fmt::format("{} is a directory", from.text()));
    if (from == to) return {};
    const Result<Found> target = look(call.ctx, to);
    if (!target) return std::unexpected(target.error());
    if (target->is_dir()) return fail_at(ErrorCode::is_a_directory, to);
    return move_file(call, from, to, *source->object);
  });
}

FlaggedResult<void> S3FileSystem::rename(const Context& ctx, PathView from, PathView to) {
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<void> {
    const auto held = lock(call.ctx, {{from, PathLockKind::subtree}, {to, PathLockKind::subtree}});
    if (!held) return std::unexpected(held.error());
    const Result<Found> source = look(call.ctx, from);
    if (!source) return std::unexpected(source.error());
    if (source->is_nothing()) return fail_at(ErrorCode::not_found, from);
    if (from == to) return {};
    if (source->is_dir() && to.is_within(from)) {
      return fail(ErrorCode::invalid_operation, fmt::format("{} cannot move into itself", from.text()));
    }
    if (from.is_within(to)) return fail_at(ErrorCode::directory_not_empty, to);
    const Result<Found> target = look(call.ctx, to);
    if (!target) return std::unexpected(target.error());
    if (source->is_file()) {
      if (target->is_dir()) return fail_at(ErrorCode::is_a_directory, to);
      return move_file(call, from, to, *source->object);
    }
    if (target->is_file()) return fail_at(ErrorCode::not_a_directory, to);
    if (target->occupied) return fail_at(ErrorCode::directory_not_empty, to);
    return move_directory(call, from, to, *source, *target);
  });
}

Result<void> S3FileSystem::move_file(TrackedCall& call, PathView from, PathView to, const ObjectMeta& source) const {
  const Result<WriteResult> copied = copy_object(call, from, to, source);
  if (!copied) return std::unexpected(copied.error());
  // What another program wrote there since stays.
  const Result<bool> gone = bucket_.remove(call, *codec_.file_key(from), source.etag);
  if (gone && *gone) return {};
  const std::string why = gone ? "it was written meanwhile" : gone.error().message;
  return fail(gone ? ErrorCode::io : gone.error().code,
              fmt::format("{} was copied to {}, and is still there too: {}", from.text(), to.text(), why));
}

namespace {

// What was not answered may be there, or come yet.
bool may_be_made(const Error& error) { return error.code == ErrorCode::timeout || error.code == ErrorCode::network; }

}  // namespace

// All of it, and a look whether it is there.
Result<void> S3FileSystem::copy_all(TrackedCall& call, const std::vector<Bucket::Copy>& copies,
                                    const std::vector<Bucket::Put>& markers, const std::string& to_key,
                                    Etags& made) const {
  Result<void> done;
  const std::vector<Result<ObjectMeta>> copied = bucket_.copy(call, copies, Bucket::OnFailure::stop);
  for (size_t i = 0; i < copies.size(); ++i) {
    if (copied[i]) {
      made.emplace(copies[i].to, copied[i]->etag);
      continue;
    }
    if (may_be_made(copied[i].error())) made.emplace(copies[i].to, copies[i].etag);  // a copy mostly keeps it
    if (done && copied[i].error().code != ErrorCode::cancelled) done = std::unexpected(copied[i].error());
  }
  if (!done) return done;
  const std::vector<Bucket::Written> marked = bucket_.put_many(call, markers);
  for (size_t i = 0; i < markers.size(); ++i) {
    if (marked[i]) {
      made.emplace(markers[i].key, "");
      continue;
    }
    if (may_be_made(marked[i].error())) made.emplace(markers[i].key, "");
    if (done) done = std::unexpected(marked[i].error());
  }
  if (!done) return done;
  const Result<std::vector<ListedObject>> there = objects_below(call.ctx, to_key);
  if (!there) return std::unexpected(there.error());
  const size_t expected = copies.size() + markers.size();
  if (there->size() >= expected) return {};
  return fail(ErrorCode::io,
              fmt::format("{}: {} of {} objects are there after copying them", to_key, there->size(), expected));
}

Result<void> S3FileSystem::remove_known(TrackedCall& call, const std::string& prefix, const Etags& known) const {
  const Result<std::vector<ListedObject>> there = objects_below(call.ctx, prefix);
  if (!there) return std::unexpected(there.error());
  std::vector<ListedObject> unchanged;
  std::string_view left;  // of those that stay, the next key
  Result<void> all;
  for (const ListedObject& object : std::views::reverse(*there)) {
    const auto at = known.find(object.key);
    const bool is_known = at != known.end();
    // A marker stays while something does in its directory.
    const bool is_same = is_marker(object) ? !left.starts_with(object.key) : is_known && at->second == object.etag;
    if (is_known && is_same) {
      unchanged.push_back(object);
      continue;
    }
    left = object.key;
    if (is_known && !is_marker(object)) all = fail(ErrorCode::io, object.key + " was written meanwhile");
  }
  // Between the listing and the deletion, conditions guard it where the store has them.
  if (Result<void> gone = remove_objects(call, unchanged, true); !gone) return gone;
  return all;
}

Result<void> S3FileSystem::move_directory(TrackedCall& call, PathView from, PathView to, const Found& source,
                                          const Found& target) const {
  const Result<std::string> from_key = codec_.directory_key(from);
  if (!from_key) return std::unexpected(from_key.error());
  const Result<std::string> to_key = codec_.directory_key(to);
  if (!to_key) return std::unexpected(to_key.error());
  const Result<std::vector<ListedObject>> objects = objects_below(call.ctx, *from_key);
  if (!objects) return std::unexpected(objects.error());
  std::vector<Bucket::Copy> copies;
  std::vector<Bucket::Put> markers;
  Etags moved;
  for (const ListedObject& object : *objects) {
    std::string key = *to_key + object.key.substr(from_key->size());
    if (key.size() > kMaxKeyBytes) {
      return fail(ErrorCode::invalid_path, fmt::format("{}: a path below it would be too long for S3", to.text()));
    }
    moved.emplace(object.key, object.etag);
    // Markers are made again: stores that keep objects as files cannot copy a directory.
    if (is_marker(object)) {
      markers.push_back({std::move(key), object.size == 0 ? "" : "\n", {}});
    } else {
      copies.push_back({object.key, std::move(key), object.size, object.etag});
    }
  }
  Etags made;
  if (const Result<void> complete = copy_all(call, copies, markers, *to_key, made); !complete) {
    // The source is whole. What cannot be taken back stays beside it.
    if (target.marker) made.erase(*to_key);
    (void)remove_known(call, *to_key, made);
    return complete;
  }
  Result<void> gone = remove_known(call, *from_key, moved);
  if (gone && source.object) {
    // The empty object beside the directory would be a file now.
    gone = remove_objects(call, {{.key = *codec_.file_key(from), .etag = source.object->etag}}, true);
  }
  if (gone) return {};
  return fail(gone.error().code,
              fmt::format("{} is complete; of {} something is left: {}", to.text(), from.text(), gone.error().message));
}

}  // namespace ragfs::s3
