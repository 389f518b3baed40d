#include "ragfs/server/http/target.h"

#include <algorithm>

#include "ragfs/base/encoding.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::server {
namespace {

Result<std::string> percent_decode(std::string_view text, bool plus_is_space) {
  std::string out;
  out.reserve(text.size());
  for (size_t i = 0; i < text.size(); ++i) {
    const char c = text[i];
    if (c == '%') {
      const auto byte = i + 2 < text.size() ? from_hex(text.substr(i + 1, 2)) : std::nullopt;
      if (!byte) return fail(ErrorCode::invalid_argument, "'%' must be followed by two hexadecimal digits");
      out += *byte;
      i += 2;
    } else {
      out += c == '+' && plus_is_space ? ' ' : c;
    }
  }
  return out;
}

}  // namespace

Result<Target> Target::parse(std::string_view text) {
  if (text.empty() || text.front() != '/') {
    return fail(ErrorCode::invalid_argument, "the request target must start with '/'");
  }
  if (text.contains('#')) return fail(ErrorCode::invalid_argument, "a '#' in a target must be written as %23");
  const size_t query_start = text.find('?');
  Target target;
  RAGFS_ASSIGN_OR_RETURN(auto path, percent_decode(text.substr(0, query_start), false));
  target.path_ = std::move(path);
  if (query_start == std::string_view::npos) return target;
  std::string_view rest = text.substr(query_start + 1);
  while (!rest.empty()) {
    const std::string_view pair = rest.substr(0, rest.find('&'));
    rest.remove_prefix(std::min(rest.size(), pair.size() + 1));
    if (pair.empty()) continue;
    const size_t equals = pair.find('=');
    auto name = percent_decode(pair.substr(0, equals), true);
    auto value = percent_decode(equals == std::string_view::npos ? "" : pair.substr(equals + 1), true);
    RAGFS_RETURN_IF_ERROR(name);
    RAGFS_RETURN_IF_ERROR(value);
    if (target.parameter(*name) != nullptr) {
      return fail(ErrorCode::invalid_argument, "parameter \"" + *name + "\" is given twice");
    }
    if (target.parameters_.size() >= kMaxParameters) return fail(ErrorCode::invalid_argument, "too many parameters");
    target.parameters_.emplace_back(std::move(*name), std::move(*value));
  }
  return target;
}

const std::string* Target::parameter(std::string_view name) const {
  const auto found = std::ranges::find(parameters_, name, &std::pair<std::string, std::string>::first);
  return found == parameters_.end() ? nullptr : &found->second;
}

}  // namespace ragfs::server
