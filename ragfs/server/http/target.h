// Target: the decoded path and query parameters of an HTTP request target.
//
// Percent-encoding is decoded once, here. In the query, '+' is a space, as HTML forms and pyagfs send it. Ambiguous
// targets are rejected: an invalid escape, a repeated parameter or an absolute URL. File paths in parameters are
// validated later, by Path::parse().
// Thread-safety: immutable after parsing.
#pragma once

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/error.h"

namespace ragfs::server {

class Target {
 public:
  static constexpr size_t kMaxParameters = 32;

  // Errors: invalid_argument.
  static Result<Target> parse(std::string_view text);

  const std::string& path() const { return path_; }
  // Returns nullptr if the parameter is absent.
  const std::string* parameter(std::string_view name) const;
  const std::vector<std::pair<std::string, std::string>>& parameters() const { return parameters_; }

 private:
  std::string path_;
  std::vector<std::pair<std::string, std::string>> parameters_;
};

}  // namespace ragfs::server
