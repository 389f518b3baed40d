#include "openviking/privacy/privacy_names.h"

#include <array>

#include "openviking/privacy/privacy_extractor.h"

namespace ragfs::openviking {
namespace {

// Sensitive names, without separators. They match alone or after one of kVendorPrefixes.
constexpr std::array<std::u32string_view, 30> kSensitiveNames = {U"ak",
                                                                 U"authorization",
                                                                 U"credential",
                                                                 U"credentials",
                                                                 U"passwd",
                                                                 U"password",
                                                                 U"pwd",
                                                                 U"secret",
                                                                 U"sk",
                                                                 U"token",
                                                                 U"accesskey",
                                                                 U"accesstoken",
                                                                 U"apikey",
                                                                 U"appsecret",
                                                                 U"authtoken",
                                                                 U"bottoken",
                                                                 U"clientsecret",
                                                                 U"privatekey",
                                                                 U"refreshtoken",
                                                                 U"secretkey",
                                                                 U"securitytoken",
                                                                 U"sessiontoken",
                                                                 U"signingkey",
                                                                 U"signingsecret",
                                                                 U"xapikey",
                                                                 U"webhooksecret",
                                                                 U"accesskeyid",
                                                                 U"accesskeysecret",
                                                                 U"secretaccesskey",
                                                                 U"proxyauthorization"};
constexpr std::array<std::u32string_view, 6> kVendorPrefixes = {U"anthropic", U"aws",  U"openai",
                                                                U"root",      U"volc", U"volcengine"};
// Endings that make any name sensitive, as in "db_password". "_token", "_key" and "_secret" alone are not among them.
constexpr std::array<std::u32string_view, 20> kSensitiveSuffixes = {
    U"_passwd",         U"_password",       U"_pwd",           U"_access_key",
    U"_access_token",   U"_api_key",        U"_app_secret",    U"_auth_token",
    U"_bot_token",      U"_client_secret",  U"_private_key",   U"_refresh_token",
    U"_secret_key",     U"_security_token", U"_session_token", U"_signing_key",
    U"_signing_secret", U"_webhook_secret", U"_access_key_id", U"_access_key_secret"};

bool is_known(std::u32string_view name) { return std::ranges::find(kSensitiveNames, name) != kSensitiveNames.end(); }

}  // namespace

std::u32string lower(std::u32string_view text) {
  std::u32string out;
  out.reserve(text.size());
  for (const char32_t c : text) {
    out += c < 0x80 ? static_cast<char32_t>(Py_TOLOWER(c)) : static_cast<char32_t>(Py_UNICODE_TOLOWER(c));
    if (c == U'\u0130') out += U'\u0307';  // the only letter whose lower case has two characters
  }
  return out;
}

std::u32string without_separators(std::u32string_view name) {
  std::u32string out = lower(name);
  std::erase_if(out, [](char32_t c) { return c == ' ' || c == '-' || c == '_'; });
  return out;
}

// Declared in privacy_extractor.h. Case is ignored. A name is sensitive in three cases:
// 1. Without separators, it is in kSensitiveNames: "API-Key".
// 2. Without separators, it is a vendor prefix followed by such a name: "openaiApiKey".
// 3. With '-' read as '_', it ends with one of kSensitiveSuffixes: "DB-Password".
// Case 3 does not use to_snake_case(), so "dbPassword" and "db password" do not match. The lists and rules reproduce
// upstream's behavior, including these gaps; tests/python/privacy_test.py compares the results.
bool is_sensitive_name(std::u32string_view name) {
  const std::u32string plain = without_separators(name);
  if (is_known(plain)) return true;
  const auto has_vendor_prefix = [&](std::u32string_view prefix) {
    return plain.starts_with(prefix) && is_known(std::u32string_view(plain).substr(prefix.size()));
  };
  if (std::ranges::any_of(kVendorPrefixes, has_vendor_prefix)) return true;
  if (name.find_first_of(U"-_") == name.npos) return false;  // each suffix has a separator
  std::u32string snake = lower(name);
  std::ranges::replace(snake, U'-', U'_');
  return std::ranges::any_of(kSensitiveSuffixes, [&](std::u32string_view suffix) { return snake.ends_with(suffix); });
}

std::u32string to_snake_case(std::u32string_view name) {
  std::u32string out;
  out.reserve(name.size());
  char32_t previous = 0;
  for (const char32_t c : name) {
    const bool begins_word = c >= 'A' && c <= 'Z' && ((previous >= 'a' && previous <= 'z') || is_digit(previous));
    if (begins_word) out += U'_';
    out += c == ' ' || c == '-' ? U'_' : c;
    previous = c;
  }
  return lower(out);
}

bool is_authorization(std::u32string_view name) {
  const std::u32string plain = without_separators(name);
  return plain == U"authorization" || plain == U"proxyauthorization";
}

}  // namespace ragfs::openviking
