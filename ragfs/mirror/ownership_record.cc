#include "ragfs/mirror/ownership_record.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

#include "ragfs/base/hash.h"

namespace ragfs {
namespace {

constexpr std::string_view kOwnershipHeader = "ragfs-mirror 1 ";  // increase the number if the format changes
constexpr size_t kHexLineBytes = 17;

}  // namespace

std::string OwnershipRecord::encode() const {
  std::string bytes = fmt::format("{}{:016x}\n", kOwnershipHeader, primary_id_);
  for (const auto& [path, owned] : rules_) bytes += fmt::format("{}{}{}", owned ? '+' : '-', path, '\0');
  return bytes + fmt::format("{:016x}\n", hash64(bytes));
}

Result<OwnershipRecord> OwnershipRecord::decode(std::string_view bytes) {
  const auto damaged = [] { return fail(ErrorCode::invalid_data, "is damaged, or was written by a later release"); };
  if (bytes.size() < kOwnershipHeader.size() + 2 * kHexLineBytes || bytes.size() > kMaxBytes) return damaged();
  OwnershipRecord record;
  std::string_view rest = bytes.substr(kOwnershipHeader.size());
  (void)std::from_chars(rest.data(), rest.data() + kHexLineBytes, record.primary_id_, 16);
  rest.remove_prefix(kHexLineBytes);
  for (size_t end = 0; (end = rest.find('\0', 1)) != std::string_view::npos; rest.remove_prefix(end + 1)) {
    const std::string_view path = rest.substr(1, end - 1);
    if (!PathView::is_normal(path) || path == "/") return damaged();
    record.rules_.emplace(path, rest.front() == '+');
  }
  if (record.encode() != bytes) return damaged();  // checks the header, the order and the checksum
  return record;
}

PathView OwnershipRecord::boundary(PathView path) const {
  while (!path.parent().is_root() && !rules_.contains(path.text())) path = path.parent();
  return path;
}

bool OwnershipRecord::owns(PathView path) const {
  const auto rule = rules_.find(boundary(path).text());
  return rule != rules_.end() && rule->second;
}

bool OwnershipRecord::owns_subtree(PathView path) const {
  const std::string prefix = fmt::format("{}/", path.text());
  const auto below = rules_.lower_bound(prefix);
  return owns(path) && (below == rules_.end() || !below->first.starts_with(prefix));
}

std::vector<Path> OwnershipRecord::owned_roots() const {
  std::vector<Path> roots;
  for (const auto& [path, owned] : rules_) {
    if (owned && path.rfind('/') == 0) roots.emplace_back(PathView::from_normal(path));
  }
  return roots;
}

void OwnershipRecord::set_owned(PathView path, bool owned) {
  const std::string text(path.text());
  rules_.erase(text);
  rules_.erase(rules_.lower_bound(text + '/'), rules_.lower_bound(text + '0'));  // '0' is the character after '/'
  if (owns(path) != owned) rules_.emplace(text, owned);
}

}  // namespace ragfs
