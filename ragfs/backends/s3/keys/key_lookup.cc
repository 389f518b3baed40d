#include "ragfs/backends/s3/keys/key_lookup.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>

#include "ragfs/backends/s3/features/key_probe.h"
#include "ragfs/backends/s3/requests/key_range.h"
#include "ragfs/base/check.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"

namespace ragfs::s3 {
namespace {

constexpr size_t kMaxUncheckedPrefixes = 4;  // each name can double their number, so more are checked for keys
constexpr size_t kMaxPrefixes = 256;
constexpr ptrdiff_t kMinPrefixesToList = 4;  // fewer are cheaper to check individually

// Removes the prefixes without keys, except for the first. A policy may allow only the escaped spelling.
Result<void> drop_unused_prefixes(const Bucket& bucket, const Context& ctx, std::vector<std::string>& prefixes) {
  const std::vector<std::string> others(prefixes.begin() + 1, prefixes.end());
  const std::vector<Bucket::FirstObjects> found = bucket.first_objects(ctx, others, 1);
  prefixes.resize(1);
  for (size_t i = 0; i < others.size(); ++i) {
    if (!found[i] && !is_denied(found[i])) return std::unexpected(found[i].error());
    if (found[i] && !found[i]->empty()) prefixes.push_back(others[i]);
  }
  return {};
}

// Removes from `keys` the prefixes that one listing shows to be unused. The other keys are ancestors, and only a lookup
// shows that one of those is a deleted file.
void drop_unlisted_keys(const Bucket& bucket, const Context& ctx, std::set<std::string>& keys) {
  std::set<std::string> prefixes = keys;
  std::erase_if(prefixes, [](const std::string& key) { return !key.ends_with('/'); });
  if (std::ssize(prefixes) < kMinPrefixesToList) return;
  const KeyRange range(bucket, ctx, prefixes);
  for (const std::string& prefix : prefixes) {
    if (range.proves_unused(prefix)) keys.erase(prefix);
  }
}

// Interprets the listing of the prefix `key`, or the lookup of the ancestor `key`.
Result<void> judge_conflict(const Bucket& bucket, const Context& ctx, const std::string& key,
                            Result<S3Response> response) {
  if (key.ends_with('/')) {
    const Bucket::FirstObjects below = bucket.parse_first_objects(ctx, key, 1, std::move(response));
    RAGFS_RETURN_IF_ERROR(below);
    return below->empty() ? Result<void>() : fail(ErrorCode::is_a_directory, "");
  }
  if (response && response->is_delete_marker()) return check_below_deleted_file(bucket.endpoint(), ctx, key);
  RAGFS_ASSIGN_OR_RETURN(const std::optional<ObjectMeta> file, bucket.parse_head(std::move(response)));
  if (!file) return {};
  // Some programs mark a directory with an empty object of the same name.
  const Bucket::FirstObjects below = std::move(bucket.first_objects(ctx, {key + "/"}, 1).front());
  if (!below && !is_denied(below)) return std::unexpected(below.error());
  return below && !below->empty() ? Result<void>() : fail(ErrorCode::not_a_directory, "");
}

using ConflictErrors = std::map<std::string, Error>;  // by key

// Lists each prefix among `keys`, and looks up each other key, all concurrently.
std::vector<Result<S3Response>> send_checks(const Bucket& bucket, const Context& ctx,
                                            const std::vector<std::string>& keys) {
  std::vector<Result<S3Response>> responses(keys.size());
  const auto make_request = [&](size_t i) {
    return keys[i].ends_with('/') ? bucket.first_objects_request(keys[i], 1) : Bucket::lookup_request(keys[i]);
  };
  bucket.send_all(ctx, keys.size(), make_request,
                  [&](size_t i, Result<S3Response> response) { responses[i] = std::move(response); });
  return responses;
}

// A check that is denied counts as passed. This may send requests, so it must not run while send_all() does.
ConflictErrors judge_conflicts(const Bucket& bucket, const Context& ctx, const std::vector<std::string>& keys,
                               std::vector<Result<S3Response>> responses) {
  ConflictErrors errors;
  for (size_t i = 0; i < keys.size(); ++i) {
    const Result<void> verdict = judge_conflict(bucket, ctx, keys[i], std::move(responses[i]));
    if (!verdict && !is_denied(verdict)) errors.emplace(keys[i], verdict.error());
  }
  return errors;
}

ConflictErrors find_conflicts(const Bucket& bucket, const Context& ctx, std::set<std::string> candidates) {
  drop_unlisted_keys(bucket, ctx, candidates);
  const std::vector<std::string> keys(candidates.begin(), candidates.end());
  return judge_conflicts(bucket, ctx, keys, send_checks(bucket, ctx, keys));
}

// Returns the first error among the `candidates` of `path`.
Result<void> first_conflict(PathView path, const Result<std::vector<std::string>>& candidates,
                            const ConflictErrors& errors) {
  RAGFS_RETURN_IF_ERROR(candidates);
  for (const std::string& key : *candidates) {
    const auto found = errors.find(key);
    if (found == errors.end()) continue;
    const Error& error = found->second;
    // Several paths can share a key, so judge_conflict() cannot name the path.
    if (error.message.empty()) return fail_at(error.code, path);
    return std::unexpected(error);
  }
  return {};
}

// Fails the paths that lie below an accepted path of the same batch. The store does not show these conflicts yet.
void reject_nested_paths(std::span<const PathView> paths, std::vector<Result<void>>& results) {
  std::set<PathView> accepted;
  for (size_t i = 0; i < paths.size(); ++i) {
    if (results[i]) accepted.insert(paths[i]);
  }
  for (size_t i = 0; i < paths.size(); ++i) {
    for (PathView dir = paths[i].parent(); !dir.is_root(); dir = dir.parent()) {
      if (accepted.contains(dir)) results[i] = fail_at(ErrorCode::not_a_directory, paths[i]);
    }
  }
}

}  // namespace

Result<std::vector<std::string>> KeyLookup::prefixes(const Context& ctx, PathView path) const {
  RAGFS_ASSIGN_OR_RETURN(const std::string escaped, codec_.directory_key(path));
  if (!codec_.is_escaped(path)) return std::vector{escaped};
  std::vector<std::string> found = {codec_.base()};
  for (size_t depth = 1; depth <= path.depth(); ++depth) {
    const std::string_view name = PathView::from_normal(path.text().substr(0, path.prefix_bytes(depth))).name();
    const bool has_literal = codec_.has_literal_spelling(name);
    if (has_literal && found.size() >= kMaxUncheckedPrefixes) {
      RAGFS_RETURN_IF_ERROR(drop_unused_prefixes(bucket_, ctx, found));
    }
    if (found.size() > kMaxPrefixes) {
      return fail(ErrorCode::too_large, fmt::format("{}: the bucket has too many spellings of this path", path.text()));
    }
    for (const std::string& parent : std::exchange(found, {})) {
      found.push_back(fmt::format("{}{}/", parent, codec_.encode(name)));
      if (has_literal) found.push_back(fmt::format("{}{}/", parent, name));
    }
  }
  std::ranges::sort(found, has_precedence);
  return found;
}

Result<std::vector<std::string>> KeyLookup::literal_prefixes(const Context& ctx, PathView path) const {
  Result<std::vector<std::string>> found = prefixes(ctx, path);
  if (!found) return found;
  RAGFS_RETURN_IF_ERROR(drop_unused_prefixes(bucket_, ctx, *found));
  found->erase(found->begin());
  return found;
}

Result<std::vector<std::string>> KeyLookup::literal_keys(const Context& ctx, PathView path) const {
  RAGFS_ASSIGN_OR_RETURN(std::vector<std::string> keys, prefixes(ctx, path));
  if (is_lock_file_name(path.name())) keys.resize(1);  // all lock holders must agree on one key
  keys.erase(keys.begin());
  for (std::string& key : keys) key.pop_back();
  return keys;
}

std::vector<Result<std::vector<ObjectMeta>>> KeyLookup::literal_objects(const Context& ctx,
                                                                        std::span<const PathView> paths) const {
  std::vector<Result<std::vector<ObjectMeta>>> results(paths.size());
  std::vector<std::pair<size_t, std::string>> keys;  // with the index of their path
  for (size_t i = 0; i < paths.size(); ++i) {
    const Result<std::vector<std::string>> found = literal_keys(ctx, paths[i]);
    if (!found) results[i] = std::unexpected(found.error());
    for (const std::string& key : found.value_or(std::vector<std::string>())) keys.emplace_back(i, key);
  }
  const auto on_head = [&](size_t n, Result<S3Response> response) {
    Result<std::vector<ObjectMeta>>& objects = results[keys[n].first];
    Result<std::optional<ObjectMeta>> object = bucket_.parse_head(std::move(response));
    if (!object && !is_denied(object)) objects = std::unexpected(object.error());
    if (objects && object && *object) objects->emplace_back(**std::move(object)).key = keys[n].second;
  };
  bucket_.send_all(ctx, keys.size(), [&](size_t n) { return Bucket::lookup_request(keys[n].second); }, on_head);
  return results;
}

Result<std::optional<ObjectMeta>> KeyLookup::find(const Context& ctx, PathView path) const {
  RAGFS_ASSIGN_OR_RETURN(const std::string key, codec_.file_key(path));
  Result<std::optional<ObjectMeta>> object = bucket_.look_up(ctx, key);
  if (object && *object) (*object)->key = key;
  if (!object || *object) return object;
  RAGFS_ASSIGN_OR_RETURN(const std::vector<ObjectMeta> others, literal_objects(ctx, path));
  if (others.empty()) return std::nullopt;
  return others.front();
}

std::vector<KeyLookup::Found> KeyLookup::head_many(const Context& ctx, std::span<const PathView> paths) const {
  std::vector<Found> found(paths.size());
  std::vector<size_t> missing;
  std::vector<PathView> missing_paths;
  const auto make_request = [&](size_t i) -> S3Request {
    std::string key = *codec_.file_key(paths[i]);
    // Lock files are usually absent, and so are escaped keys in a mount that writes plain ones.
    if (is_internal_name(paths[i].name()) || may_get_plain_key(paths[i])) return Bucket::lookup_request(std::move(key));
    // Another spelling counts only once the absence of the escaped key is proven.
    return {.method = "HEAD", .key = std::move(key), .caller_proves_absence = !codec_.is_escaped(paths[i])};
  };
  bucket_.send_all(ctx, paths.size(), make_request, [&](size_t i, Result<S3Response> response) {
    found[i].needs_proof = response && response->is_unproven_absence();
    Result<std::optional<ObjectMeta>>& object = found[i].object = bucket_.parse_head(std::move(response));
    if (object && *object) (*object)->key = *codec_.file_key(paths[i]);
    if (!object || *object) return;
    missing.push_back(i);
    missing_paths.push_back(paths[i]);
  });
  const std::vector<Result<std::vector<ObjectMeta>>> others = literal_objects(ctx, missing_paths);
  for (size_t n = 0; n < missing.size(); ++n) {
    if (!others[n]) found[missing[n]].object = std::unexpected(others[n].error());
    if (others[n] && !others[n]->empty()) found[missing[n]].object = others[n]->front();
  }
  return found;
}

bool KeyLookup::may_get_plain_key(PathView path) const {
  return bucket_.config().count_plain_names && codec_.is_escaped(path) && !is_lock_file_name(path.name());
}

std::vector<Result<std::string>> KeyLookup::new_keys(const Context& ctx, std::span<const PathView> paths) const {
  std::vector<Result<std::string>> keys;
  std::vector<size_t> indexes;
  std::vector<PathView> candidates;
  for (const PathView path : paths) {
    keys.push_back(codec_.file_key(path));
    if (!keys.back() || !may_get_plain_key(path)) continue;
    indexes.push_back(keys.size() - 1);
    candidates.push_back(path);
  }
  if (candidates.empty()) return keys;
  const Result<std::vector<size_t>> counts = bucket_.config().count_plain_names(ctx, candidates);
  for (size_t n = 0; n < candidates.size(); ++n) {
    keys[indexes[n]] = counts ? codec_.plain_key(candidates[n], (*counts)[n]) : std::unexpected(counts.error());
  }
  return keys;
}

Result<std::string> KeyLookup::new_directory_key(const Context& ctx, PathView path) const {
  RAGFS_DCHECK(!path.is_root());
  RAGFS_ASSIGN_OR_RETURN(const std::string key, std::move(new_keys(ctx, {&path, 1}).front()));
  return key + "/";
}

Result<bool> KeyLookup::needs_escaped_keys(const Context& ctx, PathView path) const {
  if (!bucket_.config().count_plain_names) return false;  // such a mount has written no plain keys itself
  RAGFS_ASSIGN_OR_RETURN(const Path child, Path::join(path, "x"));
  const PathView inside = child;
  RAGFS_ASSIGN_OR_RETURN(const std::vector<size_t> counts, bucket_.config().count_plain_names(ctx, {&inside, 1}));
  return counts.front() < inside.depth();
}

std::vector<Result<std::string>> KeyLookup::keys_to_write(const Context& ctx, std::span<const PathView> paths) const {
  const std::vector<Result<std::vector<ObjectMeta>>> others = literal_objects(ctx, paths);
  std::vector<Result<std::string>> keys = new_keys(ctx, paths);
  std::vector<size_t> literal;  // these would be hidden by an object with the escaped key
  for (size_t i = 0; i < paths.size(); ++i) {
    if (!others[i]) keys[i] = std::unexpected(others[i].error());
    if (keys[i] && !others[i]->empty()) keys[i] = others[i]->front().key;
    if (keys[i] && *keys[i] != *codec_.file_key(paths[i])) literal.push_back(i);
  }
  const auto escaped_key = [&](size_t n) { return *codec_.file_key(paths[literal[n]]); };
  const auto on_lookup = [&](size_t n, Result<S3Response> response) {
    const Result<std::optional<ObjectMeta>> escaped = bucket_.parse_head(std::move(response));
    // Credentials that may only write cannot rule that object out, and no other key can hide the escaped one.
    const bool may_exist = escaped ? escaped->has_value() : is_denied(escaped) && others[literal[n]]->empty();
    if (!escaped) keys[literal[n]] = std::unexpected(escaped.error());
    if (may_exist) keys[literal[n]] = escaped_key(n);
  };
  bucket_.send_all(ctx, literal.size(), [&](size_t n) { return Bucket::lookup_request(escaped_key(n)); }, on_lookup);
  return keys;
}

Result<std::vector<std::string>> KeyLookup::conflicts_of(const Context& ctx, PathView path, NewEntry entry,
                                                         CreationHints hints) const {
  RAGFS_ASSIGN_OR_RETURN(const std::string own,
                         entry == NewEntry::directory ? codec_.directory_key(path) : codec_.file_key(path));
  RAGFS_RETURN_IF_ERROR(check_store_names(bucket_.endpoint(), ctx, own));
  std::vector<std::string> keys;
  const StoreFeatures& features = bucket_.endpoint().features;
  const bool is_lock = is_lock_file_name(path.name());
  // prepare_keys() checks a hierarchical store. On a flat one, a lock file can hide nothing.
  if (is_lock && features.key_namespace != Namespace::unknown) return keys;
  if (!is_lock && bucket_.is_known_hierarchical() && !codec_.is_escaped(path)) return keys;
  if (entry == NewEntry::file && !is_lock && !hints.is_not_directory) {
    RAGFS_ASSIGN_OR_RETURN(std::vector<std::string> below, prefixes(ctx, path));
    keys = std::move(below);
  }
  if (entry == NewEntry::directory && features.is_versioned) {
    RAGFS_ASSIGN_OR_RETURN(const std::string directory, new_directory_key(ctx, path));
    keys.push_back(directory.substr(0, directory.size() - 1));
  }
  for (PathView dir = path.parent(); !dir.is_root() && !hints.has_parent; dir = dir.parent()) {
    if (path.depth() - dir.depth() == hints.levels_to_directory) break;
    RAGFS_ASSIGN_OR_RETURN(std::vector<std::string> above, prefixes(ctx, dir));
    for (const std::string& prefix : above) keys.push_back(prefix.substr(0, prefix.size() - 1));
  }
  return keys;
}

Result<std::optional<ObjectMeta>> KeyLookup::check_new_and_head(const Context& ctx, PathView path,
                                                                const std::string& key, CreationHints hints) const {
  RAGFS_ASSIGN_OR_RETURN(std::vector<std::string> keys, conflicts_of(ctx, path, NewEntry::file, hints));
  keys.push_back(key);
  std::vector<Result<S3Response>> responses = send_checks(bucket_, ctx, keys);
  // Leave it to the PUT to say why the store rejects a key.
  const bool is_rejected = responses.back() && responses.back()->is_bad_request();
  const Result<std::optional<ObjectMeta>> object = bucket_.parse_head(std::move(responses.back()));
  keys.pop_back();
  RAGFS_RETURN_IF_ERROR(first_conflict(path, keys, judge_conflicts(bucket_, ctx, keys, std::move(responses))));
  if (is_rejected || is_denied(object)) return std::nullopt;
  return object;
}

std::vector<Result<void>> KeyLookup::check_new(const Context& ctx, std::span<const PathView> paths, NewEntry entry,
                                               std::span<const CreationHints> hints) const {
  RAGFS_DCHECK(hints.size() == paths.size());
  std::vector<Result<std::vector<std::string>>> conflicts;
  std::set<std::string> distinct;
  for (size_t i = 0; i < paths.size(); ++i) {
    conflicts.push_back(conflicts_of(ctx, paths[i], entry, hints[i]));
    if (conflicts.back()) distinct.insert(conflicts.back()->begin(), conflicts.back()->end());
  }
  const ConflictErrors errors = find_conflicts(bucket_, ctx, std::move(distinct));
  std::vector<Result<void>> results(paths.size());
  for (size_t i = 0; i < paths.size(); ++i) results[i] = first_conflict(paths[i], conflicts[i], errors);
  reject_nested_paths(paths, results);
  return results;
}

}  // namespace ragfs::s3
