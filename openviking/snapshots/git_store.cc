#include "openviking/snapshots/git_store.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <git2.h>
#include <string.h>
#include <sys/file.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <utility>

#include "ragfs/base/file_io.h"
#include "ragfs/base/fork_guard.h"

namespace ragfs::openviking {
namespace {

constexpr size_t kMinOidPrefixDigits = 4;

template <typename T, void (*Free)(T*)>
struct Deleter {
  void operator()(T* object) const { Free(object); }
};
template <typename T, void (*Free)(T*)>
using Owned = std::unique_ptr<T, Deleter<T, Free>>;
using OwnedTree = Owned<git_tree, git_tree_free>;

std::unexpected<ClientError> store_error(std::string_view object) {
  const git_error* error = git_error_last();
  return fail_with("RuntimeError",
                   fmt::format("object store error: {}: {}", object, error == nullptr ? "" : error->message));
}

std::unexpected<ClientError> object_not_found(std::string_view oid) {
  return fail_with("AGFSNotFoundError", fmt::format("object store error: object not found: {}", oid));
}

std::string oid_text(const git_oid& oid) {
  std::string text(GIT_OID_HEXSZ, '0');
  git_oid_fmt(text.data(), &oid);
  return text;
}

git_oid oid_of(const Oid& text) {
  git_oid oid{};
  (void)git_oid_fromstrp(&oid, text.c_str());
  return oid;
}

bool is_hex(std::string_view text) {
  return std::ranges::all_of(
      text, [](char c) { return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f') || (c >= 'A' && c <= 'F'); });
}

ClientResult<void> check_account(const std::string& account) {
  const auto invalid = [](const std::string& reason) {
    return fail_with("AGFSInvalidPathError", "invalid account id: " + reason);
  };
  if (account.empty()) return invalid("account_id is empty");
  if (account.starts_with('_')) return invalid("account_id cannot start with underscore _");
  const bool plain = std::ranges::all_of(account, [](char c) {
    return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') ||
           std::string_view("_-.@").find(c) != std::string_view::npos;
  });
  if (!plain || account == "." || account == "..") {
    return invalid(fmt::format("account_id must be an alphanumeric string: \"{}\"", account));
  }
  return {};
}

ClientResult<std::string> branch_file(const std::string& directory, const std::string& name) {
  const auto invalid = [](const char* reason) {
    return fail_with("AGFSInvalidOperationError", fmt::format("ref store error: invalid ref name: {}", reason));
  };
  if (name.empty() || name.starts_with('/') || name.ends_with('/')) {
    return invalid("ref name cannot start or end with '/'");
  }
  if (name.find("..") != std::string::npos) return invalid("ref name cannot contain '..'");
  const auto is_bad = [](char c) { return static_cast<unsigned char>(c) <= ' ' || c == 0x7f; };
  if (std::ranges::any_of(name, is_bad) || name.find_first_of("~^:?*[\\") != std::string::npos) {
    return invalid("ref name contains invalid characters");
  }
  return fmt::format("{}/refs/heads/{}", directory, name);
}

std::unexpected<ClientError> ref_error(const std::string& path, int error) {
  return fail_with("RuntimeError", fmt::format("ref store error: {}: {}", path, ::strerror(-error)));
}

// Returns nothing if the file does not exist. A directory at `path` holds other branches and counts as missing.
ClientResult<std::optional<std::string>> read_ref_file(PosixFiles& files, const std::string& path) {
  const OwnedFd fd(files,
                   retry_interrupted([&] { return files.openat(AT_FDCWD, path.c_str(), O_RDONLY | O_CLOEXEC, 0); }));
  if (fd.get() == -ENOENT || fd.get() == -ENOTDIR) return std::nullopt;
  if (!fd) return ref_error(path, fd.get());
  std::string text;
  std::array<char, 4'096> part{};
  while (true) {
    const ssize_t bytes_read = pread_fully(files, fd.get(), part.data(), part.size(), static_cast<off_t>(text.size()));
    if (bytes_read == -EISDIR) return std::nullopt;
    if (bytes_read < 0) return ref_error(path, static_cast<int>(bytes_read));
    text.append(part.data(), static_cast<size_t>(bytes_read));
    if (static_cast<size_t>(bytes_read) < part.size()) return text;
  }
}

// Returns 0 or the negated errno. One syncfs() also makes all previously written objects durable.
int write_synced(PosixFiles& files, const std::string& path, std::string_view text) {
  constexpr mode_t kMode = 0666;
  OwnedFd fd(files, retry_interrupted([&] {
               return files.openat(AT_FDCWD, path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, kMode);
             }));
  if (!fd) return fd.get();
  if (const WriteProgress written = write_fully(files, fd.get(), text); written.error != 0) return written.error;
  if (const int synced = retry_interrupted([&] { return files.syncfs(fd.get()); }); synced < 0) return synced;
  return fd.close();
}

ClientResult<std::optional<Oid>> checked_oid(Oid oid, const std::string& path) {
  if (oid.size() == GIT_OID_HEXSZ && is_hex(oid)) return oid;
  return fail_with("RuntimeError",
                   fmt::format("ref store error: backend error: invalid oid in ref file: \"{}\" in {}", oid, path));
}

// `directory` need not exist yet.
bool open_objects(const std::string& directory, git_odb** objects) {
  constexpr int kDefaultCompression = -1;
  if (git_odb_new(objects) != 0) return false;
  git_odb_backend* loose = nullptr;
  git_odb_backend* packs = nullptr;
  return git_odb_backend_loose(&loose, directory.c_str(), kDefaultCompression, 0, 0, 0) == 0 &&
         git_odb_add_backend(*objects, loose, 1) == 0 && git_odb_backend_pack(&packs, directory.c_str()) == 0 &&
         git_odb_add_backend(*objects, packs, 1) == 0;
}

GitAuthor author_of(const git_signature& signature) { return {signature.name, signature.email, signature.when.time}; }

}  // namespace

GitStore::GitStore(std::string directory, PosixFiles& files, git_odb* objects, git_repository* repository)
    : directory_(std::move(directory)), files_(files), objects_(objects), repository_(repository) {}

// libgit2 takes global locks, so every method that calls it has a DeferFork.
GitStore::~GitStore() {
  const DeferFork defer_fork;
  git_repository_free(repository_);
  git_odb_free(objects_);
  git_libgit2_shutdown();
}

ClientResult<std::unique_ptr<GitStore>> GitStore::open(const std::string& base_dir, const std::string& account,
                                                       PosixFiles& files) {
  const DeferFork defer_fork;
  if (auto valid = check_account(account); !valid) return std::unexpected(std::move(valid.error()));
  const std::string directory = fmt::format("{}/{}", base_dir, account);
  git_libgit2_init();
  git_odb* objects = nullptr;
  git_repository* repository = nullptr;
  const bool opened =
      open_objects(directory + "/objects", &objects) && git_repository_wrap_odb(&repository, objects) == 0;
  std::unique_ptr<GitStore> store(new GitStore(directory, files, objects, repository));
  if (!opened) return store_error(directory);
  return store;
}

ClientResult<std::optional<Oid>> GitStore::branch(const std::string& name) const {
  const auto path = branch_file(directory_, name);
  if (!path) return std::unexpected(path.error());
  const auto text = read_ref_file(files_, *path);
  if (!text) return std::unexpected(text.error());
  if (!*text) return packed_branch(name);
  return checked_oid((*text)->substr(0, (*text)->find_first_of(" \r\n")), *path);
}

// `git gc` and `git pack-refs` move the branches into one file, with a line `OID refs/heads/NAME` for each.
ClientResult<std::optional<Oid>> GitStore::packed_branch(const std::string& name) const {
  const std::string path = directory_ + "/packed-refs";
  const auto text = read_ref_file(files_, path);
  if (!text) return std::unexpected(text.error());
  if (!*text) return std::nullopt;
  const size_t at = (*text)->find(fmt::format(" refs/heads/{}\n", name));
  if (at == std::string::npos) return std::nullopt;
  const size_t line = (*text)->rfind('\n', at) + 1;  // 0 in the first line
  return checked_oid((*text)->substr(line, at - line), path);
}

ClientResult<GitCommit> GitStore::head(const std::string& name) const {
  const auto oid = branch(name);
  if (!oid) return std::unexpected(oid.error());
  if (*oid) return commit(**oid);
  return fail_with("AGFSNotFoundError", fmt::format("ref store error: ref not found: refs/heads/{}", name));
}

ClientResult<void> GitStore::move_branch(const std::string& name, const std::optional<Oid>& before, const Oid& after) {
  const auto path = branch_file(directory_, name);
  if (!path) return std::unexpected(path.error());
  const auto failed = [&](const std::string& reason) {
    return fail_with("RuntimeError", fmt::format("ref store error: {}: {}", *path, reason));
  };
  std::error_code error;
  std::filesystem::create_directories(std::filesystem::path(*path).parent_path(), error);
  if (error) return failed(error.message());
  // An flock on the store's directory serializes branch updates. The kernel releases it if the process dies.
  std::optional<DeferFork> defer_fork(std::in_place);
  const OwnedFd lock(PosixFiles::system(), ::open(directory_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  const ForkGuard lock_guard = close_on_fork(lock.get());
  defer_fork.reset();
  if (!lock || ::flock(lock.get(), LOCK_EX) != 0) return failed("cannot lock the store");
  const auto current = branch(name);
  if (!current) return std::unexpected(current.error());
  if (*current != before) {
    return fail_with("GitConcurrentCommitError",
                     fmt::format("branch {} was concurrently moved to {}", name, current->value_or("nothing")));
  }
  const std::string staged = *path + ".lock";  // git treats this file as a lock on the ref
  if (const int done = write_synced(files_, staged, after + "\n"); done < 0) return ref_error(staged, done);
  std::filesystem::rename(staged, *path, error);
  if (error) return failed(error.message());
  if (const int synced = retry_interrupted([&] { return files_.syncfs(lock.get()); }); synced < 0) {
    return ref_error(*path, synced);
  }
  return {};
}

ClientResult<GitCommit> GitStore::commit(const Oid& oid) const {
  const DeferFork defer_fork;
  const git_oid id = oid_of(oid);
  git_commit* found = nullptr;
  if (git_commit_lookup(&found, repository_, &id) != 0) return object_not_found(oid);
  const Owned<git_commit, git_commit_free> owned(found);
  GitCommit commit{oid,
                   oid_text(*git_commit_tree_id(found)),
                   {},
                   author_of(*git_commit_author(found)),
                   author_of(*git_commit_committer(found)),
                   git_commit_message_raw(found)};
  for (unsigned i = 0; i < git_commit_parentcount(found); ++i) {
    commit.parents.push_back(oid_text(*git_commit_parent_id(found, i)));
  }
  return commit;
}

ClientResult<GitCommit> GitStore::resolve(const std::string& reference) const {
  const DeferFork defer_fork;
  if (reference.size() >= kMinOidPrefixDigits && is_hex(reference)) {
    if (reference.size() == GIT_OID_HEXSZ) return commit(reference);
    git_oid prefix{};
    git_commit* found = nullptr;
    if (reference.size() < GIT_OID_HEXSZ && git_oid_fromstrn(&prefix, reference.data(), reference.size()) == 0 &&
        git_commit_lookup_prefix(&found, repository_, &prefix, reference.size()) == 0) {
      const Owned<git_commit, git_commit_free> owned(found);
      return commit(oid_text(*git_commit_id(found)));
    }
    const auto same_name = branch(reference);
    if (same_name && *same_name) return commit(**same_name);
    return fail_with("AGFSNotFoundError", fmt::format("no commit found matching OID prefix {}", reference));
  }
  constexpr std::string_view kBranches = "refs/heads/";
  return head(reference.starts_with(kBranches) ? reference.substr(kBranches.size()) : reference);
}

ClientResult<Oid> GitStore::write_commit(const Oid& tree, const std::optional<Oid>& parent, const GitAuthor& author,
                                         const std::string& message) {
  const DeferFork defer_fork;
  for (const std::string& text : {author.name, author.email}) {
    if (text.find_first_of("<>\n") == std::string::npos) continue;
    return fail_with(
        "RuntimeError",
        "object store error: backend error: commit encode: Signature name or email must not contain '<', '>' "
        "or \\n");
  }
  const std::string signature = fmt::format("{} <{}> {} +0000", author.name, author.email, author.time_seconds);
  std::string text = fmt::format("tree {}\n", tree);
  if (parent) text += fmt::format("parent {}\n", *parent);
  text += fmt::format("author {}\ncommitter {}\n\n{}", signature, signature, message);
  git_oid oid{};
  if (git_odb_write(&oid, objects_, text.data(), text.size(), GIT_OBJECT_COMMIT) != 0) return store_error("commit");
  return oid_text(oid);
}

ClientResult<std::optional<GitStore::Entry>> GitStore::find(const Oid& tree, const std::string& path) const {
  const DeferFork defer_fork;
  const git_oid id = oid_of(tree);
  git_tree* root = nullptr;
  if (git_tree_lookup(&root, repository_, &id) != 0) return object_not_found(tree);
  const OwnedTree owned(root);
  if (path.empty()) return Entry{tree, true};
  git_tree_entry* found = nullptr;
  const int error = git_tree_entry_bypath(&found, root, path.c_str());
  if (error == GIT_ENOTFOUND) return std::nullopt;
  if (error != 0) return store_error(path);
  const Owned<git_tree_entry, git_tree_entry_free> entry(found);
  return Entry{oid_text(*git_tree_entry_id(found)), git_tree_entry_type(found) == GIT_OBJECT_TREE};
}

ClientResult<std::optional<GitFiles>> GitStore::files(const Oid& tree, const std::string& path) const {
  const DeferFork defer_fork;
  const auto found = find(tree, path);
  if (!found) return std::unexpected(found.error());
  if (!*found || !(*found)->is_dir) return std::nullopt;
  const git_oid id = oid_of((*found)->oid);
  git_tree* root = nullptr;
  if (git_tree_lookup(&root, repository_, &id) != 0) return object_not_found((*found)->oid);
  const OwnedTree owned(root);
  GitFiles files;
  const auto add = [](const char* directory, const git_tree_entry* entry, void* into) {
    if (git_tree_entry_type(entry) == GIT_OBJECT_BLOB) {
      static_cast<GitFiles*>(into)->emplace(std::string(directory) + git_tree_entry_name(entry),
                                            oid_text(*git_tree_entry_id(entry)));
    }
    return 0;
  };
  if (git_tree_walk(root, GIT_TREEWALK_PRE, add, &files) != 0) return store_error("tree");
  return files;
}

// Writes the tree of the files below `prefix`. `next` points to the first of them and is advanced past the last.
ClientResult<Oid> GitStore::write_directory(GitFiles::const_iterator& next, GitFiles::const_iterator end,
                                            const std::string& prefix) {
  const DeferFork defer_fork;
  // Encoded here because git_treebuilder rejects names such as ".git", which snapshots may contain.
  // Git's tree format: "MODE NAME\0OID" for each entry, sorted by name, with '/' appended to a directory's.
  std::map<std::string, std::string> entries;
  while (next != end && next->first.starts_with(prefix)) {
    const std::string rest = next->first.substr(prefix.size());
    const std::string name = rest.substr(0, rest.find('/'));
    const bool is_dir = name != rest;
    const ClientResult<Oid> child = is_dir ? write_directory(next, end, prefix + name + "/") : (next++)->second;
    if (!child) return child;
    const git_oid id = oid_of(*child);
    entries.erase(name);  // a directory replaces a file of the same name
    entries[is_dir ? name + "/" : name] = (is_dir ? "40000 " : "100644 ") + name + '\0' +
                                          std::string(reinterpret_cast<const char*>(id.id), GIT_OID_RAWSZ);
  }
  std::string tree;
  for (const auto& [sort_key, entry] : entries) tree += entry;
  git_oid oid{};
  if (git_odb_write(&oid, objects_, tree.data(), tree.size(), GIT_OBJECT_TREE) != 0) return store_error("tree");
  return oid_text(oid);
}

ClientResult<Oid> GitStore::advance(const std::string& name, const std::optional<Oid>& before, const GitFiles& files,
                                    const GitAuthor& author, const std::string& message) {
  auto next = files.begin();
  const auto tree = write_directory(next, files.end(), "");
  if (!tree) return tree;
  auto created = write_commit(*tree, before, author, message);
  if (!created) return created;
  if (auto moved = move_branch(name, before, *created); !moved) return std::unexpected(std::move(moved.error()));
  return created;
}

ClientResult<Oid> GitStore::hash(std::string_view content) {
  git_oid oid{};
  if (git_odb_hash(&oid, content.data(), content.size(), GIT_OBJECT_BLOB) != 0) return store_error("hash");
  return oid_text(oid);
}

ClientResult<Oid> GitStore::write_file(std::string_view content) {
  const DeferFork defer_fork;
  std::error_code error;
  std::filesystem::create_directories(directory_ + "/objects", error);
  if (error) return fail_with("RuntimeError", fmt::format("object store error: {}: {}", directory_, error.message()));
  git_oid oid{};
  if (git_odb_write(&oid, objects_, content.data(), content.size(), GIT_OBJECT_BLOB) != 0) return store_error("file");
  return oid_text(oid);
}

ClientResult<std::string> GitStore::read_file(const Oid& oid, std::optional<uint64_t> max_bytes) const {
  const DeferFork defer_fork;
  const git_oid id = oid_of(oid);
  size_t size = 0;
  git_object_t type{};
  if (git_odb_read_header(&size, &type, objects_, &id) != 0) return object_not_found(oid);
  if (max_bytes && size > *max_bytes) {
    return fail_with("AGFSResourceExhaustedError",
                     fmt::format("blob too large: {} bytes exceeds limit {} bytes", size, *max_bytes));
  }
  git_odb_object* found = nullptr;
  if (git_odb_read(&found, objects_, &id) != 0) return object_not_found(oid);
  const Owned<git_odb_object, git_odb_object_free> object(found);
  return std::string(static_cast<const char*>(git_odb_object_data(found)), git_odb_object_size(found));
}

ClientResult<void> check_git_path(const std::string& path, const std::string& prefix, const std::string& name) {
  const auto invalid = [&](const std::string& reason) {
    return fail_with("AGFSInvalidPathError", fmt::format("{}: {} {}", prefix, name, reason));
  };
  if (path.empty()) return invalid("must be non-empty");
  if (path.starts_with('/') || path.ends_with('/')) {
    return invalid(fmt::format("must not start or end with '/': \"{}\"", path));
  }
  for (size_t at = 0; at <= path.size();) {
    const size_t slash = std::min(path.find('/', at), path.size());
    const std::string_view part = std::string_view(path).substr(at, slash - at);
    if (part == "." || part == "..") return invalid(fmt::format("contains '.' or '..' segment: \"{}\"", path));
    if (part.empty()) return invalid(fmt::format("contains an empty segment: \"{}\"", path));
    at = slash + 1;
  }
  return {};
}

}  // namespace ragfs::openviking
