#include "openviking/snapshots/git_store.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cctype>
#include <set>

#include "openviking/snapshots/git_names.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::openviking {
namespace {

constexpr size_t kMinOidPrefixDigits = 4;
constexpr size_t kMaxCachedEntries = 200'000;
constexpr size_t kMaxUnwrittenObjects = 256;
constexpr size_t kMaxUnwrittenBytes = 16 << 20;

std::string ref_of_branch(const std::string& name) { return "refs/heads/" + name; }

std::string lower_case_oid(std::string text) {
  for (char& c : text) c = static_cast<char>(std::tolower(c));
  return text;
}

}  // namespace

ClientResult<std::optional<GitCommit>> GitStore::commit_at_ref(const std::string& ref) {
  RAGFS_RETURN_IF_ERROR(check_git_ref(ref));
  RAGFS_ASSIGN_OR_RETURN(const auto oid, storage_->read_ref(ref));
  if (!oid) return std::nullopt;
  RAGFS_ASSIGN_OR_RETURN(auto found, commit(*oid));
  return found;
}

ClientResult<GitCommit> GitStore::existing_commit_at_ref(const std::string& ref) {
  RAGFS_ASSIGN_OR_RETURN(auto found, commit_at_ref(ref));
  if (!found) return fail_with("AGFSNotFoundError", "ref store error: ref not found: " + ref);
  return *std::move(found);
}

ClientResult<std::optional<GitCommit>> GitStore::branch(const std::string& name) {
  return commit_at_ref(ref_of_branch(name));
}

ClientResult<GitCommit> GitStore::head(const std::string& name) { return existing_commit_at_ref(ref_of_branch(name)); }

ClientResult<GitCommit> GitStore::resolve(const std::string& reference) {
  if (reference.size() >= kMinOidPrefixDigits && is_hex(reference)) {
    if (reference.size() != kOidDigits) return resolve_abbreviation(reference);
    const Oid oid = lower_case_oid(reference);
    RAGFS_ASSIGN_OR_RETURN(const auto objects, storage_->read_objects({&oid, 1}, UINT64_MAX));
    return parse_commit(objects.front());
  }
  return reference.starts_with("refs/") ? existing_commit_at_ref(reference) : head(reference);
}

ClientResult<GitCommit> GitStore::resolve_abbreviation(const std::string& reference) {
  RAGFS_ASSIGN_OR_RETURN(const auto oids, storage_->find_objects(lower_case_oid(reference)));
  RAGFS_ASSIGN_OR_RETURN(const auto objects, read_objects(oids));
  std::set<Oid> commits;
  for (size_t i = 0; i < oids.size(); ++i) {
    if (objects[i]->type == "commit") commits.insert(oids[i]);
  }
  if (commits.size() == 1) return commit(*commits.begin());
  if (commits.size() > 1) {
    return fail_with("AGFSInvalidOperationError", fmt::format("ambiguous OID prefix {} matches {} commits: {}",
                                                              reference, commits.size(), fmt::join(commits, ", ")));
  }
  // No commit matches. The reference may be a branch whose name consists of hex digits, such as "2024".
  RAGFS_ASSIGN_OR_RETURN(auto same_name, branch(reference));
  if (!same_name) return fail_with("AGFSNotFoundError", "no commit found matching OID prefix " + reference);
  return *std::move(same_name);
}

ClientResult<std::vector<SharedGitObject>> GitStore::read_objects(std::span<const Oid> oids, uint64_t max_bytes) {
  std::vector<SharedGitObject> objects;
  std::vector<Oid> missing;
  for (const Oid& oid : oids) {
    objects.push_back(cache_ == nullptr ? nullptr : cache_->find(account_, oid));
    if (objects.back() == nullptr) {
      missing.push_back(oid);
    } else {
      RAGFS_RETURN_IF_ERROR(check_object_size(objects.back()->data.size(), max_bytes));
    }
  }
  if (missing.empty()) return objects;
  RAGFS_ASSIGN_OR_RETURN(auto fetched, storage_->read_objects(missing, max_bytes));
  auto next = fetched.begin();
  for (size_t i = 0; i < oids.size(); ++i) {
    if (objects[i] != nullptr) continue;
    objects[i] = std::make_shared<const GitObject>(std::move(*next++));
    if (cache_ != nullptr) cache_->insert(account_, oids[i], objects[i]);
  }
  return objects;
}

ClientResult<GitCommit> GitStore::commit(const Oid& oid) {
  RAGFS_ASSIGN_OR_RETURN(const auto objects, read_objects({&oid, 1}));
  return parse_commit(*objects.front());
}

ClientResult<SharedGitObject> GitStore::read_file(const Oid& oid, uint64_t max_bytes) {
  RAGFS_ASSIGN_OR_RETURN(auto objects, read_objects({&oid, 1}, max_bytes));
  return std::move(objects.front());
}

ClientResult<std::vector<std::shared_ptr<const GitTree>>> GitStore::read_trees(const std::vector<Oid>& oids) {
  if (cached_entries_ > kMaxCachedEntries) {
    trees_.clear();
    cached_entries_ = 0;
  }
  std::vector<Oid> missing;
  std::ranges::copy_if(oids, std::back_inserter(missing), [&](const Oid& oid) { return !trees_.contains(oid); });
  if (!missing.empty()) {
    RAGFS_ASSIGN_OR_RETURN(const auto objects, read_objects(missing));
    for (size_t i = 0; i < missing.size(); ++i) {
      RAGFS_ASSIGN_OR_RETURN(auto tree, parse_tree(*objects[i]));
      cached_entries_ += tree.size();
      trees_[missing[i]] = std::make_shared<const GitTree>(std::move(tree));
    }
  }
  std::vector<std::shared_ptr<const GitTree>> trees;
  for (const Oid& oid : oids) trees.push_back(trees_[oid]);
  return trees;
}

ClientResult<std::optional<GitEntry>> GitStore::find(const Oid& tree, const std::string& path) {
  GitEntry entry{tree, GitEntry::kDirectoryMode};
  for (size_t start = 0; start < path.size();) {
    if (!entry.is_dir()) return std::nullopt;
    RAGFS_ASSIGN_OR_RETURN(const auto trees, read_trees({entry.oid}));
    const size_t slash = std::min(path.find('/', start), path.size());
    const auto child = trees.front()->find(path.substr(start, slash - start));
    if (child == trees.front()->end()) return std::nullopt;
    entry = child->second;
    start = slash + 1;
  }
  return entry;
}

// Breadth first, so that the trees of one level are read together.
ClientResult<GitFiles> GitStore::files(const Oid& tree, const std::string& prefix) {
  GitFiles files;
  std::vector<Oid> oids = {tree};
  std::vector<std::string> prefixes = {prefix};
  while (!oids.empty()) {
    RAGFS_ASSIGN_OR_RETURN(const auto trees, read_trees(std::exchange(oids, {})));
    const std::vector<std::string> parents = std::exchange(prefixes, {});
    for (size_t i = 0; i < parents.size(); ++i) {
      for (const auto& [name, entry] : *trees[i]) {
        if (entry.is_dir()) {
          oids.push_back(entry.oid);
          prefixes.push_back(parents[i] + name + "/");
        } else {
          files.emplace(parents[i] + name, entry.oid);
        }
      }
    }
  }
  return files;
}

ClientResult<std::optional<Oid>> GitStore::edit_tree(const std::optional<Oid>& base, const std::string& prefix,
                                                     GitChanges::const_iterator& next, GitChanges::const_iterator end) {
  GitTree tree;
  if (base) {
    RAGFS_ASSIGN_OR_RETURN(const auto trees, read_trees({*base}));
    tree = *trees.front();
  }
  // The change of a file "a" comes before those below a directory "a". If both exist afterwards, the directory is kept.
  while (next != end && next->first.starts_with(prefix)) {
    const size_t slash = next->first.find('/', prefix.size());
    const std::string name = next->first.substr(0, slash).substr(prefix.size());
    if (slash == std::string::npos) {
      tree.erase(name);
      if (next->second) tree[name] = {*next->second, GitEntry::kFileMode};
      ++next;
      continue;
    }
    const auto old = tree.find(name);
    std::optional<Oid> old_directory;
    if (old != tree.end() && old->second.is_dir()) old_directory = old->second.oid;
    RAGFS_ASSIGN_OR_RETURN(const auto directory, edit_tree(old_directory, prefix + name + "/", next, end));
    if (old_directory) tree.erase(name);
    if (directory) tree[name] = {*directory, GitEntry::kDirectoryMode};
  }
  if (tree.empty() && !prefix.empty()) return std::nullopt;
  RAGFS_ASSIGN_OR_RETURN(auto oid, add_encoded("tree", encode_tree(tree)));
  return oid;
}

ClientResult<Oid> GitStore::advance(const std::string& name, const std::optional<GitCommit>& parent,
                                    const GitChanges& changes, const GitAuthor& author, const std::string& message) {
  const std::string ref = ref_of_branch(name);
  RAGFS_RETURN_IF_ERROR(check_git_ref(ref));
  std::optional<Oid> before;
  std::optional<Oid> base;
  if (parent) {
    before = parent->oid;
    base = parent->tree;
  }
  auto next = changes.begin();
  RAGFS_ASSIGN_OR_RETURN(const auto tree, edit_tree(base, "", next, changes.end()));
  auto created = add_encoded("commit", encode_commit(*tree, before, author, message));
  if (!created) return created;
  RAGFS_RETURN_IF_ERROR(flush());
  RAGFS_RETURN_IF_ERROR(storage_->swap_ref(ref, before, *created));
  return created;
}

ClientResult<Oid> GitStore::add_encoded(std::string_view type, const ClientResult<std::string>& data) {
  if (!data) return data;
  auto oid = hash_object(type, *data);
  if (!oid) return oid;
  RAGFS_RETURN_IF_ERROR(add_object(*oid, type, *data));
  return oid;
}

ClientResult<void> GitStore::add_object(const Oid& oid, std::string_view type, std::string_view data) {
  if (std::ranges::find(unwritten_, oid, &LooseObject::oid) != unwritten_.end()) return {};
  RAGFS_ASSIGN_OR_RETURN(auto stored, encode_loose_object(type, data));
  unwritten_bytes_ += stored.size();
  unwritten_.push_back({oid, std::move(stored)});
  if (unwritten_.size() < kMaxUnwrittenObjects && unwritten_bytes_ < kMaxUnwrittenBytes) return {};
  return flush();
}

ClientResult<void> GitStore::flush() {
  unwritten_bytes_ = 0;
  return storage_->write_objects(std::exchange(unwritten_, {}));
}

}  // namespace ragfs::openviking
