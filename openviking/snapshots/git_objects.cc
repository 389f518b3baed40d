#include "openviking/snapshots/git_objects.h"

#include <fmt/format.h>
#include <git2/sys/mempack.h>
#include <zlib.h>

#include <algorithm>
#include <cctype>
#include <charconv>
#include <utility>

#include "openviking/snapshots/libgit2.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/utf8.h"

namespace ragfs::openviking {
namespace {

constexpr size_t kMaxLooseHeaderBytes = 32;
constexpr uint64_t kMaxCompressionRatio = 1'032;  // the limit of the deflate format

// Decompresses the start of `stored` into `out`, and shortens `out` if there is less. Returns zlib's status.
int inflate_into(std::string& out, std::string_view stored) {
  uLongf size = out.size();
  const int status = ::uncompress(reinterpret_cast<Bytef*>(out.data()), &size,
                                  reinterpret_cast<const Bytef*>(stored.data()), stored.size());
  out.resize(size);
  return status;
}

// Parses `object` with libgit2, and returns the result of `convert` for it. libgit2 parses only the objects of a
// repository, so this uses a temporary one in memory.
template <typename T, typename Convert>
ClientResult<T> parse_with_libgit2(const GitObject& object, const std::string& expected_type, const Convert& convert) {
  if (object.type != expected_type) {
    std::string actual = object.type;
    actual[0] = static_cast<char>(std::toupper(actual[0]));  // upstream's spelling
    return fail_with("RuntimeError", fmt::format("expected {} object, got {}", expected_type, actual));
  }
  const Libgit2Scope scope;
  const git_object_t type = git_object_string2type(object.type.c_str());
  git_odb* database = nullptr;
  git_odb_backend* memory = nullptr;  // owned by `database`
  git_repository* repository = nullptr;
  git_oid oid{};
  git_object* parsed = nullptr;
  const bool is_parsed = git_odb_new(&database) == 0 && git_mempack_new(&memory) == 0 &&
                         git_odb_add_backend(database, memory, 1) == 0 &&
                         git_repository_wrap_odb(&repository, database) == 0 &&
                         git_odb_write(&oid, database, object.data.data(), object.data.size(), type) == 0 &&
                         git_object_lookup(&parsed, repository, &oid, type) == 0;
  const Libgit2Ptr<git_odb, git_odb_free> owned_database(database);
  const Libgit2Ptr<git_repository, git_repository_free> owned_repository(repository);
  const Libgit2Ptr<git_object, git_object_free> owned_object(parsed);
  if (!is_parsed) return object_store_error(fmt::format("invalid {}: {}", object.type, libgit2_message()));
  return convert(parsed);
}

// libgit2 trims punctuation from names, as in "Jr.", so the name is taken from the header line `field`.
GitAuthor author_of(const git_signature& signature, std::string_view commit, std::string_view field) {
  const size_t start = commit.find(field) + field.size();
  std::string_view name = commit.substr(start, commit.find('<', start) - start);
  if (name.ends_with(' ')) name.remove_suffix(1);
  return {std::string(name), signature.email, signature.when.time, int64_t{signature.when.offset} * 60};
}

}  // namespace

bool is_hex(std::string_view text) { return text.find_first_not_of("0123456789abcdefABCDEF") == std::string::npos; }

std::unexpected<ClientError> object_store_error(std::string_view text) {
  return fail_with("RuntimeError", fmt::format("object store error: {}", text));
}

ClientResult<Oid> hash_object(std::string_view type, std::string_view data) {
  const Libgit2Scope scope;
  git_oid oid{};
  const char* const start = data.empty() ? "" : data.data();
  if (git_odb_hash(&oid, start, data.size(), git_object_string2type(std::string(type).c_str())) != 0) {
    return object_store_error(libgit2_message());
  }
  return oid_text(oid);
}

ClientResult<std::string> encode_loose_object(std::string_view type, std::string_view data) {
  std::string plain = fmt::format("{} {}", type, data.size());
  plain.append(1, '\0').append(data);
  uLongf size = ::compressBound(plain.size());
  std::string stored(size, '\0');
  const int status = ::compress2(reinterpret_cast<Bytef*>(stored.data()), &size,
                                 reinterpret_cast<const Bytef*>(plain.data()), plain.size(), Z_BEST_SPEED);
  if (status != Z_OK) return object_store_error(fmt::format("zlib error: {}", ::zError(status)));
  stored.resize(size);
  return stored;
}

ClientResult<GitObject> decode_loose_object(const Oid& oid, std::string_view stored, uint64_t max_bytes) {
  const auto corrupt = [&](std::string_view reason) {
    return object_store_error(fmt::format("object {} is corrupt: {}; restore it from a backup", oid, reason));
  };
  std::string header(kMaxLooseHeaderBytes, '\0');
  (void)inflate_into(header, stored);  // damage is detected below
  const size_t space = header.find(' ');
  const size_t end = header.find('\0');
  uint64_t size = 0;
  if (end == std::string::npos || space > end ||
      std::from_chars(header.data() + space + 1, header.data() + end, size).ptr != header.data() + end ||
      size / kMaxCompressionRatio > stored.size()) {
    return corrupt("invalid header");
  }
  RAGFS_RETURN_IF_ERROR(check_object_size(size, max_bytes));
  GitObject object{header.substr(0, space), std::string(end + 1 + size, '\0')};
  if (inflate_into(object.data, stored) != Z_OK) return corrupt("invalid compressed data");
  object.data.erase(0, end + 1);
  if (hash_object(object.type, object.data).value_or("") != oid) return corrupt("the content has another ID");
  return object;
}

ClientResult<void> check_object_size(uint64_t size_bytes, uint64_t max_bytes) {
  if (size_bytes <= max_bytes) return {};
  return fail_with("AGFSResourceExhaustedError",
                   fmt::format("blob too large: {} bytes exceeds limit {} bytes", size_bytes, max_bytes));
}

ClientResult<GitCommit> parse_commit(const GitObject& object) {
  return parse_with_libgit2<GitCommit>(object, "commit", [&](git_object* parsed) {
    const auto* const commit = reinterpret_cast<git_commit*>(parsed);
    const size_t blank_line = object.data.find("\n\n");  // libgit2's copy of the message would end at a NUL
    GitCommit out{.oid = oid_text(*git_commit_id(commit)),
                  .tree = oid_text(*git_commit_tree_id(commit)),
                  .author = author_of(*git_commit_author(commit), object.data, "\nauthor "),
                  .committer = author_of(*git_commit_committer(commit), object.data, "\ncommitter "),
                  .message = blank_line == std::string::npos ? "" : object.data.substr(blank_line + 2)};
    for (unsigned i = 0; i < git_commit_parentcount(commit); ++i) {
      out.parents.push_back(oid_text(*git_commit_parent_id(commit, i)));
    }
    return out;
  });
}

ClientResult<std::string> encode_commit(const Oid& tree, const std::optional<Oid>& parent, const GitAuthor& author,
                                        const std::string& message) {
  if ((author.name + author.email).find_first_of("<>\n") != std::string::npos) {
    return object_store_error("backend error: commit encode: Signature name or email must not contain '<', '>' or \\n");
  }
  const std::string signature = fmt::format("{} <{}> {} +0000", author.name, author.email, author.time_seconds);
  std::string text = fmt::format("tree {}\n", tree);
  if (parent) text += fmt::format("parent {}\n", *parent);
  return text + fmt::format("author {}\ncommitter {}\n\n{}", signature, signature, message);
}

ClientResult<GitTree> parse_tree(const GitObject& object) {
  return parse_with_libgit2<GitTree>(object, "tree", [](git_object* parsed) {
    const auto* const tree = reinterpret_cast<git_tree*>(parsed);
    GitTree out;
    for (size_t i = 0; i < git_tree_entrycount(tree); ++i) {
      const git_tree_entry* const entry = git_tree_entry_byindex(tree, i);
      out[git_tree_entry_name(entry)] = {oid_text(*git_tree_entry_id(entry)),
                                         static_cast<uint32_t>(git_tree_entry_filemode(entry))};
    }
    return out;
  });
}

// Does not use git_treebuilder, which rejects names such as ".git" that snapshots may contain.
ClientResult<std::string> encode_tree(const GitTree& tree) {
  // The format is "MODE NAME\0OID" for each entry, sorted by name, with '/' appended to a directory's.
  std::map<std::string, std::string> sorted;
  for (const auto& [name, entry] : tree) {
    if (name.contains('\n')) {  // Git allows this, but upstream cannot serialize such a tree
      // fmt 9 aborts if it has to escape invalid UTF-8.
      return fail_with("RuntimeError",
                       fmt::format("tree serialization: Newlines are invalid in file paths: {:?}", lossy_utf8(name)));
    }
    const git_oid oid = oid_of(entry.oid);
    sorted[entry.is_dir() ? name + "/" : name] = fmt::format("{:o} {}", entry.mode, name)
                                                     .append(1, '\0')
                                                     .append(reinterpret_cast<const char*>(oid.id), GIT_OID_RAWSZ);
  }
  std::string data;
  for (const auto& [sort_key, entry] : sorted) data += entry;
  return data;
}

}  // namespace ragfs::openviking
