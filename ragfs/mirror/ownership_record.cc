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
    if (!record.is_shared(PathView::from_normal(path).parent())) return damaged();
    record.rules_.emplace(path, rest.front() == '+');
  }
  if (record.encode() != bytes) return damaged();  // checks the header, the order and the checksum
  return record;
}

PathView OwnershipRecord::boundary(PathView path) const {
  while (!is_shared(path.parent())) path = path.parent();
  return path;
}

bool OwnershipRecord::owns(PathView path) const {
  const auto rule = rules_.find(boundary(path).text());
  return rule != rules_.end() && rule->second;
}

bool OwnershipRecord::is_shared(PathView path) const {
  const auto rule = rules_.find(path.text());
  return path.is_root() || (rule != rules_.end() && !rule->second);
}

std::vector<Path> OwnershipRecord::owned_roots(PathView dir) const {
  const std::string prefix = dir.is_root() ? "/" : fmt::format("{}/", dir.text());
  std::vector<Path> roots;
  for (auto rule = rules_.lower_bound(prefix); rule != rules_.end() && rule->first.starts_with(prefix); ++rule) {
    if (rule->second) roots.emplace_back(PathView::from_normal(rule->first));
  }
  return roots;
}

bool OwnershipRecord::erase_rules(PathView path) {
  if (path.is_root() || !is_shared(path.parent())) return false;
  const std::string text(path.text());
  rules_.erase(text);
  rules_.erase(rules_.lower_bound(text + '/'), rules_.lower_bound(text + '0'));  // '0' is the character after '/'
  return true;
}

void OwnershipRecord::set_owned(PathView path, bool owned) {
  if (erase_rules(path) && owned) rules_.emplace(path.text(), true);
}

void OwnershipRecord::set_shared(PathView path) {
  if (erase_rules(path)) rules_.emplace(path.text(), false);
}

}  // namespace ragfs
