// Compares TokenSet::parse with a second implementation of the grammar in docs/reference/http.md, based on RE2.
// Both must accept the same inputs and grant the same rights, and no other word of the input may authenticate.
#include <re2/re2.h>

#include <cstdlib>
#include <map>
#include <optional>
#include <sstream>
#include <string>
#include <vector>

#include "ragfs/server/dispatch/caller.h"

namespace {

using ragfs::server::Caller;
using ragfs::server::TokenSet;
using Callers = std::map<std::string, Caller>;

void require(bool condition) {
  if (!condition) std::abort();
}

std::vector<std::string> find_all(const std::string& text, const RE2& pattern) {
  std::vector<std::string> found;
  re2::StringPiece rest(text);
  for (std::string match; RE2::FindAndConsume(&rest, pattern, &match);) found.push_back(match);
  return found;
}

bool add_entry(const std::string& entry, Callers& callers) {
  static const RE2 kWord("([^ \t]+)", RE2::Latin1);
  static const RE2 kToken("[-._~+/A-Za-z0-9]{16,}=*", RE2::Latin1);
  static const RE2 kAlphanumeric("[A-Za-z0-9]", RE2::Latin1);
  static const RE2 kScope("(read|write|admin|metrics)", RE2::Latin1);
  static const RE2 kAttribute(
      "account=[-_.@A-Za-z0-9]+|root=/.*|scopes=(read|write|admin|metrics)(,(read|write|admin|metrics))*", RE2::Latin1);
  const std::vector<std::string> words = find_all(entry, kWord);
  if (words.empty() || !RE2::FullMatch(words[0], kToken) || !RE2::PartialMatch(words[0], kAlphanumeric)) return false;
  std::map<std::string, std::string> attributes;
  for (size_t i = 1; i < words.size(); ++i) {
    const std::string word = words[i] == "read-only" ? "scopes=read" : words[i];
    const size_t equals = word.find('=');
    if (!RE2::FullMatch(word, kAttribute)) return false;
    if (!attributes.emplace(word.substr(0, equals), word.substr(equals + 1)).second) return false;
  }
  if (attributes.contains("account") && !attributes.contains("root")) return false;
  const auto root = ragfs::Path::parse(attributes["root"]);
  if (!root) return false;
  attributes.emplace("scopes", root->text() == "/" ? "read" : "read,write");
  std::map<std::string, bool> has;
  for (const std::string& scope : find_all(attributes["scopes"], kScope)) {
    if (!has.emplace(scope, true).second) return false;
  }
  if ((has["admin"] || has["metrics"]) && (attributes.contains("account") || root->text() != "/")) return false;
  const Caller caller{
      attributes["account"], *root, {has["read"], has["write"], has["admin"], has["metrics"]}, callers.size() + 1};
  return callers.emplace(words[0], caller).second;
}

std::optional<Callers> expected_callers(const std::string& text, TokenSet::Source source) {
  static const RE2 kLine("([^\\x00-\\x08\\x0A-\\x1F\\x7F]*)\r?", RE2::Latin1);
  static const RE2 kComment("(^|[ \t;])#.*", RE2::Latin1);
  static const RE2 kBlank("[ \t]*", RE2::Latin1);
  Callers callers;
  std::istringstream lines(text);
  for (std::string raw, line; std::getline(lines, raw);) {
    if (!RE2::FullMatch(raw, kLine, &line)) return std::nullopt;
    RE2::Replace(&line, kComment, "\\1");
    if (source == TokenSet::Source::file && line.contains(';')) return std::nullopt;
    std::istringstream entries(line);
    for (std::string entry; std::getline(entries, entry, ';');) {
      if (entries.eof() && RE2::FullMatch(entry, kBlank)) break;
      if (!add_entry(entry, callers)) return std::nullopt;
    }
  }
  if (callers.empty() || callers.size() > TokenSet::kMaxTokens) return std::nullopt;
  return callers;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  static const RE2 kCandidate("([^ \t\r\n;#]+)", RE2::Latin1);
  const std::string text(reinterpret_cast<const char*>(data), size);
  for (const auto source : {TokenSet::Source::file, TokenSet::Source::environment}) {
    const auto parsed = TokenSet::parse(text, source);
    const auto expected = expected_callers(text, source);
    require(parsed.has_value() == expected.has_value());
    if (!parsed) continue;
    require(parsed->size() == expected->size() && parsed->find("") == nullptr);
    for (const auto& [token, caller] : *expected) {
      const Caller* const found = parsed->find(token);
      require(found != nullptr && found->account == caller.account && found->root == caller.root &&
              found->scopes == caller.scopes && found->id == caller.id);
    }
    for (const std::string& word : find_all(text, kCandidate)) {
      require((parsed->find(word) != nullptr) == expected->contains(word));
    }
  }
  return 0;
}
