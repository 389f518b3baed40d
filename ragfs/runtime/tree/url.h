// Url: the parts of a database or Redis URL on the command line. hide_passwords(): removes secrets from a message.
// Thread safety: value types and pure functions.
#pragma once

#include <map>
#include <string>
#include <string_view>

#include "ragfs/error.h"

namespace ragfs {

// SCHEME://[USER[:PASSWORD]@]HOST[:PORT][/PATH][?NAME=VALUE&...]. All parts are percent-decoded; a missing one is
// empty.
struct Url {
  std::string scheme;
  std::string user;
  std::string password;
  std::string host;  // an IPv6 address has no brackets
  std::string port;
  std::string path;  // without the leading '/'
  std::map<std::string, std::string> parameters;

  // A password may contain an unescaped '@', '/' or '#'.
  // Errors: invalid_argument. The message quotes no part of `text`, because any part of a malformed URL may be secret.
  static Result<Url> parse(std::string_view text);

  // Returns the URL without the password and without the parameter `password`.
  std::string without_password() const;
};

// Returns "s3" for "s3://bucket", and "" if `text` does not start with SCHEME://.
std::string_view url_scheme(std::string_view text);

// Replaces the user and password of a URL in `text`, and everything after a `password=` parameter, with "***". The URL
// may be malformed.
std::string hide_passwords(std::string_view text);

}  // namespace ragfs
