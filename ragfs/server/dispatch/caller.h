// Caller and TokenSet: the identity behind a request, and the bearer tokens that establish it.
//
// Only the SHA-256 of a token is kept, and a lookup compares all digests in constant time. docs/reference/http.md
// defines the token syntax.
// Thread-safety: const methods may be called from any thread.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/config.h"
#include "ragfs/error.h"
#include "ragfs/path.h"

namespace ragfs::server {

// The permissions of a token (unrelated to the subtrees that the cache calls scopes). None implies another.
struct Scopes {
  bool read = false;
  bool write = false;
  bool admin = false;
  bool metrics = false;

  bool operator==(const Scopes&) const = default;
};

// A default-constructed Caller is anonymous and has no rights.
struct Caller {
  std::string account;  // tenant, for Context::account and the access log
  Path root;            // paths and symlinks must stay within it
  Scopes scopes;
  size_t id = 0;           // identifies the token, also across reloads, and is never reused; 0 = no token
  size_t number = 0;       // position of the token in its source, from 1, for logs; 0 = no token
  size_t max_handles = 0;  // this token's share of the server's open file handles; set by the Dispatcher

  // Whether replies may contain host paths, server addresses and backend error messages. This requires a token: a
  // server without tokens gives all scopes to every caller that it admits.
  bool sees_host_details() const { return id != 0 && (scopes.admin || scopes.metrics); }
};

class TokenSet {
 public:
  static constexpr size_t kMinTokenBytes = 16;
  static constexpr size_t kMaxTokens = 1024;

  // Only an environment variable may separate entries with ';'. In a file it could be mistaken for a comment marker.
  enum class Source : uint8_t { file, environment };

  // Parses lines of "TOKEN [account=NAME] [root=/PATH] [scopes=LIST | read-only] [# comment]".
  // Errors: config, for any malformed line or if there is no token. The message never quotes the input.
  static Result<TokenSet> parse(std::string_view text, Source source = Source::file);
  // Loads server.tokens_env or server.tokens_file. The set is empty only if neither is configured. Errors: config.
  static Result<TokenSet> load(const ServerConfig& config);

  // Makes this set the successor of `previous`. A token keeps its ID unless its account or root has changed or it has
  // lost a scope. Returns the IDs that are revoked, in ascending order.
  std::vector<size_t> inherit_ids(const TokenSet& previous);

  bool empty() const { return entries_.empty(); }
  size_t size() const { return entries_.size(); }
  // Returns nullptr for an unknown token. The result is valid as long as the set.
  const Caller* find(std::string_view token) const;

 private:
  using Digest = std::array<unsigned char, 32>;
  struct Entry {
    Digest digest;
    Caller caller;
  };
  static Digest digest_of(std::string_view token);
  // `words` is the token followed by its attributes.
  Result<void> add(const std::vector<std::string_view>& words);

  std::vector<Entry> entries_;
  size_t last_id_ = 0;
};

}  // namespace ragfs::server
