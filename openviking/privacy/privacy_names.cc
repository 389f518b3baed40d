#include "openviking/privacy/privacy_names.h"

#include <array>

#include "openviking/privacy/privacy_extractor.h"

namespace ragfs::openviking {
namespace {

// Without separators. A name that is one of them, alone or after one of kOwners, is sensitive.
constexpr std::array<std::u32string_view, 30> kNames = {U"ak",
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
constexpr std::array<std::u32string_view, 6> kOwners = {U"anthropic", U"aws",  U"openai",
                                                        U"root",      U"volc", U"volcengine"};
// A name that ends with one of them is sensitive, whatever comes before.
constexpr std::array<std::u32string_view, 20> kEnds = {
    U"_passwd",         U"_password",       U"_pwd",           U"_access_key",
    U"_access_token",   U"_api_key",        U"_app_secret",    U"_auth_token",
    U"_bot_token",      U"_client_secret",  U"_private_key",   U"_refresh_token",
    U"_secret_key",     U"_security_token", U"_session_token", U"_signing_key",
    U"_signing_secret", U"_webhook_secret", U"_access_key_id", U"_access_key_secret"};

std::u32string without_separators(std::u32string_view name) {
  std::u32string out = lower(name);
  std::erase_if(out, [](char32_t c) { return c == ' ' || c == '-' || c == '_'; });
  return out;
}

bool is_known(std::u32string_view name) { return std::ranges::find(kNames, name) != kNames.end(); }

}  // namespace

bool is_sensitive_name(std::u32string_view name) {
  const std::u32string plain = without_separators(name);
  if (is_known(plain)) return true;
  const auto owned = [&](std::u32string_view owner) {
    return plain.starts_with(owner) && is_known(std::u32string_view(plain).substr(owner.size()));
  };
  if (std::ranges::any_of(kOwners, owned)) return true;
  std::u32string snake = lower(name);
  std::ranges::replace(snake, U'-', U'_');
  return std::ranges::any_of(kEnds, [&](std::u32string_view end) { return snake.ends_with(end); });
}

std::u32string shown_name(std::u32string_view name) {
  std::u32string out;
  char32_t before = 0;
  for (const char32_t c : name) {
    const bool begins_word = c >= 'A' && c <= 'Z' && ((before >= 'a' && before <= 'z') || is_digit(before));
    if (begins_word) out += U'_';
    out += c == ' ' || c == '-' ? U'_' : static_cast<char32_t>(Py_UNICODE_TOLOWER(c));
    before = c;
  }
  return out;
}

bool is_authorization(std::u32string_view name) {
  const std::u32string plain = without_separators(name);
  return plain == U"authorization" || plain == U"proxyauthorization";
}

}  // namespace ragfs::openviking
