#include "ragfs/server/dispatch/caller.h"

#include <fmt/format.h>
#include <openssl/crypto.h>
#include <openssl/sha.h>

#include <algorithm>
#include <cstdlib>
#include <optional>
#include <span>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/base/secret_file.h"
#include "ragfs/base/secret_text.h"

namespace ragfs::server {
namespace {

std::unexpected<Error> bad_entry(std::string message) { return fail(ErrorCode::config, std::move(message)); }

// Keeps empty parts.
std::vector<std::string_view> split_at(std::string_view text, std::string_view separators) {
  std::vector<std::string_view> parts;
  for (size_t end = 0; (end = text.find_first_of(separators)) != text.npos; text.remove_prefix(end + 1)) {
    parts.push_back(text.substr(0, end));
  }
  parts.push_back(text);
  return parts;
}

bool is_identifier(std::string_view text, std::string_view punctuation) {
  return !text.empty() && std::ranges::all_of(text, [&](char c) {
    return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || punctuation.contains(c);
  });
}

// A comment starts with a '#' at the start of a word. Cutting "root=/a#b" short would grant a different directory.
std::string_view without_comment(std::string_view line) {
  for (size_t at = line.find('#'); at != line.npos; at = line.find('#', at + 1)) {
    if (at == 0 || std::string_view(" \t;").contains(line[at - 1])) return line.substr(0, at);
  }
  return line;
}

// Returns false if the scope is unknown or was granted before.
bool grant_scope(Scopes& scopes, std::string_view name) {
  if (name == "read") return !std::exchange(scopes.read, true);
  if (name == "write") return !std::exchange(scopes.write, true);
  if (name == "admin") return !std::exchange(scopes.admin, true);
  if (name == "metrics") return !std::exchange(scopes.metrics, true);
  return false;
}

Result<Scopes> parse_scopes(std::string_view list) {
  Scopes scopes;
  for (const std::string_view name : split_at(list, ",")) {
    if (!grant_scope(scopes, name)) {
      return bad_entry("scopes= takes a comma-separated list of read, write, admin and metrics, each at most once");
    }
  }
  return scopes;
}

// The values of the words after a token, not yet validated.
struct TokenAttributes {
  std::optional<std::string_view> account;
  std::optional<std::string_view> root;
  std::optional<std::string_view> scopes;
};

Result<void> add_attribute(TokenAttributes& attributes, std::string_view word) {
  if (word == "read-only") word = "scopes=read";
  const std::string_view key = word.substr(0, word.find('=') + 1);  // includes the '='; empty if there is none
  const auto set_once = [&](std::optional<std::string_view>& value, std::string_view name) -> Result<void> {
    if (value) return bad_entry(fmt::format("{} is given twice", name));
    value = word.substr(key.size());
    return {};
  };
  if (key == "account=") return set_once(attributes.account, key);
  if (key == "root=") return set_once(attributes.root, key);
  if (key == "scopes=") return set_once(attributes.scopes, "scopes= or read-only");
  return bad_entry("unknown attribute; use account=NAME, root=/PATH, scopes=LIST or read-only");
}

Result<Caller> parse_attributes(std::span<const std::string_view> words) {
  TokenAttributes attributes;
  for (const std::string_view word : words) RAGFS_RETURN_IF_ERROR(add_attribute(attributes, word));
  const auto& [account, root, scopes] = attributes;

  Caller caller;
  if (account) {
    if (!is_identifier(*account, "-_.@")) return bad_entry("account= takes letters, digits and - _ . @");
    if (!root) return bad_entry("account= needs root=/PATH, the directory that this tenant may access");
    caller.account = *account;
  }
  if (root) {
    auto path = Path::parse(*root);
    if (!path || !root->starts_with('/')) return bad_entry("root= takes an absolute path in the tree, without '..'");
    caller.root = std::move(*path);
  }
  const bool confined = !caller.root.view().is_root();
  // By default, only a token that is confined to a subtree may write.
  RAGFS_ASSIGN_OR_RETURN(const auto granted, parse_scopes(scopes.value_or(confined ? "read,write" : "read")));
  caller.scopes = granted;
  if ((confined || account) && (granted.admin || granted.metrics)) {
    return bad_entry("the admin and metrics scopes cover all tenants; use a separate token without account= and root=");
  }
  return caller;
}

bool keeps_rights(const Caller& before, const Caller& after) {
  const Scopes& had = before.scopes;
  const Scopes& has = after.scopes;
  return before.account == after.account && before.root == after.root && (has.read || !had.read) &&
         (has.write || !had.write) && (has.admin || !had.admin) && (has.metrics || !had.metrics);
}

}  // namespace

TokenSet::Digest TokenSet::digest_of(std::string_view token) {
  Digest digest{};
  SHA256(reinterpret_cast<const unsigned char*>(token.data()), token.size(), digest.data());
  return digest;
}

Result<void> TokenSet::add(const std::vector<std::string_view>& words) {
  if (entries_.size() == kMaxTokens) return bad_entry(fmt::format("more than {} tokens", kMaxTokens));
  const std::string_view token = words.front();
  const std::string_view unpadded = token.substr(0, token.find_last_not_of('=') + 1);
  // RFC 6750's alphabet. It also keeps a stray attribute or e-mail address from becoming a token.
  if (!is_identifier(unpadded, "-._~+/") || unpadded.find_first_not_of("-._~+/") == unpadded.npos) {
    return bad_entry("a token consists of letters, digits and - . _ ~ + /, optionally followed by '=' padding");
  }
  if (unpadded.size() < kMinTokenBytes) {
    return bad_entry(fmt::format("the token is shorter than {} characters; generate one with `openssl rand -hex 16`",
                                 kMinTokenBytes));
  }
  if (find(token) != nullptr) return bad_entry("duplicate token");
  RAGFS_ASSIGN_OR_RETURN(auto caller, parse_attributes(std::span(words).subspan(1)));
  caller.id = caller.number = ++last_id_;
  entries_.push_back({digest_of(token), std::move(caller)});
  return {};
}

Result<TokenSet> TokenSet::parse(std::string_view text, Source source) {
  TokenSet set;
  size_t number = 0;
  for (std::string_view line : split_at(text, "\n")) {
    ++number;
    const auto bad_line = [&](std::string_view what) { return bad_entry(fmt::format("line {}: {}", number, what)); };
    if (line.ends_with('\r')) line.remove_suffix(1);
    // Comments are checked too: an editor may show a lone CR as a line break.
    if (std::ranges::any_of(line, [](unsigned char c) { return (c < ' ' && c != '\t') || c == 0x7F; })) {
      return bad_line("control character; use UTF-8 with LF or CRLF line endings");
    }
    const std::vector<std::string_view> entries = split_at(without_comment(line), ";");
    if (entries.size() > 1 && source == Source::file) {
      return bad_line("';' is not allowed in a file; put each token on its own line and start comments with '#'");
    }
    for (size_t i = 0; i < entries.size(); ++i) {
      std::vector<std::string_view> words = split_at(entries[i], " \t");
      std::erase(words, std::string_view());
      if (words.empty() && i + 1 < entries.size()) return bad_line("no token before ';'; comments start with '#'");
      if (words.empty()) continue;
      if (const auto added = set.add(words); !added) return bad_line(added.error().message);
    }
  }
  if (set.empty()) return bad_entry("contains no token");
  return set;
}

Result<TokenSet> TokenSet::load(const ServerConfig& config) {
  const auto with_origin = [](std::string_view origin, Result<TokenSet> set) {
    if (!set) set.error().message = fmt::format("{}: {}", origin, set.error().message);
    return set;
  };
  if (!config.tokens_env.empty()) {
    const std::string origin =
        fmt::format("server.tokens_env: environment variable {}", shown_variable(config.tokens_env));
    const char* const value = std::getenv(config.tokens_env.c_str());
    if (value == nullptr) return bad_entry(origin + " is not set");
    return with_origin(origin, parse(value, Source::environment));
  }
  if (config.tokens_file.empty()) return TokenSet();
  const auto text = read_secret_file(config.tokens_file);
  if (!text) return with_origin("server.tokens_file", std::unexpected(text.error()));
  return with_origin("server.tokens_file: " + config.tokens_file, parse(*text, Source::file));
}

std::vector<size_t> TokenSet::inherit_ids(const TokenSet& previous) {
  for (Entry& entry : entries_) entry.caller.id = 0;
  std::vector<size_t> revoked;
  for (const Entry& old : previous.entries_) {
    const auto same = std::ranges::find(entries_, old.digest, &Entry::digest);
    if (same != entries_.end() && keeps_rights(old.caller, same->caller)) {
      same->caller.id = old.caller.id;
    } else {
      revoked.push_back(old.caller.id);
    }
  }
  last_id_ = previous.last_id_;
  for (Entry& entry : entries_) {
    if (entry.caller.id == 0) entry.caller.id = ++last_id_;
  }
  std::ranges::sort(revoked);
  return revoked;
}

const Caller* TokenSet::find(std::string_view token) const {
  const Digest digest = digest_of(token);
  const Caller* found = nullptr;
  for (const Entry& entry : entries_) {  // no early exit: the time must not depend on the match
    if (CRYPTO_memcmp(entry.digest.data(), digest.data(), digest.size()) == 0) found = &entry.caller;
  }
  return found;
}

}  // namespace ragfs::server
