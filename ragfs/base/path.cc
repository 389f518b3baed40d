#include "ragfs/path.h"

#include <fmt/format.h>

#include <algorithm>
#include <bit>
#include <cstdint>
#include <cstring>

#include "ragfs/base/check.h"
#include "ragfs/base/result_macros.h"

namespace ragfs {
namespace {

// Returns why `name` is not a valid path component, or "" if it is valid.
std::string_view component_error(std::string_view name) {
  if (name == "..") return "'..' is not allowed";
  if (name.size() > kMaxNameBytes) return "a name is longer than 255 bytes";
  if (std::memchr(name.data(), '\0', name.size()) != nullptr) return "NUL is not allowed";
  return {};
}

std::unexpected<Error> invalid_path_error(std::string_view raw, std::string_view reason) {
  constexpr size_t kMaxQuotedBytes = 300;  // keeps the message short for any input
  std::string quoted(raw.substr(0, kMaxQuotedBytes));
  std::ranges::replace(quoted, '\0', '?');
  if (raw.size() > kMaxQuotedBytes) quoted += "...";
  return fail(ErrorCode::invalid_path, fmt::format("{} ({})", quoted, reason));
}

// Loads eight bytes and returns a word with the high bit set in each byte that is a slash. The first byte is the least
// significant.
uint64_t slash_mask(const char* pos) noexcept {
  constexpr uint64_t kSevenBits = 0x7f7f7f7f7f7f7f7f;
  uint64_t word = 0;
  std::memcpy(&word, pos, sizeof word);
  const uint64_t zero_where_slash = word ^ 0x2f2f2f2f2f2f2f2f;  // 0x2f is '/'
  // Adding 0x7f to a byte's low seven bits sets its high bit unless they are all zero, and never carries into the next
  // byte. After the two ORs, only a zero byte differs from 0xff: it is 0x7f.
  return ~(((zero_where_slash & kSevenBits) + kSevenBits) | zero_where_slash | kSevenBits);
}
static_assert(std::endian::native == std::endian::little, "slash_mask() assumes little-endian byte order");

}  // namespace

bool PathView::is_normal(std::string_view text) noexcept {
  if (text.empty() || text.front() != '/' || text.size() > kMaxPathBytes) return false;
  if (text.size() == 1) return true;
  if (std::memchr(text.data(), '\0', text.size()) != nullptr) return false;
  const char* pos = text.data() + 1;
  const char* const end = text.data() + text.size();
  while (true) {
    const auto* slash = static_cast<const char*>(std::memchr(pos, '/', static_cast<size_t>(end - pos)));
    const char* const name_end = slash == nullptr ? end : slash;
    const size_t length = static_cast<size_t>(name_end - pos);
    if (length == 0 || length > kMaxNameBytes) return false;
    if (*pos == '.' && (length == 1 || (length == 2 && pos[1] == '.'))) return false;
    if (slash == nullptr) return true;
    pos = slash + 1;
  }
}

PathView PathView::from_normal(std::string_view text) noexcept {
  RAGFS_DCHECK(is_normal(text));
  return PathView(text);
}

std::string_view PathView::name() const noexcept {
  // This runs on every cache hit and most names are short, so search the last two 8-byte words first.
  constexpr size_t kWordBytes = sizeof(uint64_t);
  for (size_t from_end = kWordBytes; from_end <= 2 * kWordBytes && from_end <= text_.size(); from_end += kWordBytes) {
    const uint64_t slashes = slash_mask(text_.data() + text_.size() - from_end);
    // The mask has 8 leading zero bits for each byte after the word's last slash.
    if (slashes != 0) return text_.substr(text_.size() - from_end + kWordBytes - std::countl_zero(slashes) / 8);
  }
  const auto* slash = static_cast<const char*>(::memrchr(text_.data(), '/', text_.size()));
  return text_.substr(static_cast<size_t>(slash + 1 - text_.data()));
}

PathView PathView::parent() const noexcept {
  const size_t slash = text_.rfind('/');
  return slash == 0 ? PathView() : PathView(text_.substr(0, slash));
}

size_t PathView::depth() const noexcept {
  return is_root() ? 0 : static_cast<size_t>(std::count(text_.begin(), text_.end(), '/'));
}

size_t PathView::prefix_bytes(size_t components) const noexcept {
  if (components == 0) return 1;
  size_t remaining = components;  // slashes to skip; the next one ends the prefix
  size_t pos = 0;
  for (; pos + sizeof(uint64_t) <= text_.size(); pos += sizeof(uint64_t)) {
    for (uint64_t slashes = slash_mask(text_.data() + pos); slashes != 0; slashes &= slashes - 1) {
      if (remaining-- == 0) return pos + static_cast<size_t>(std::countr_zero(slashes)) / 8;
    }
  }
  for (; pos < text_.size(); ++pos) {
    if (text_[pos] == '/' && remaining-- == 0) return pos;
  }
  return text_.size();
}

bool PathView::is_within(PathView ancestor) const noexcept {
  if (ancestor.is_root()) return true;
  const std::string_view base = ancestor.text_;
  if (!text_.starts_with(base)) return false;
  return text_.size() == base.size() || text_[base.size()] == '/';
}

PathView PathView::relative_to(PathView ancestor) const noexcept {
  RAGFS_DCHECK(is_within(ancestor));
  if (ancestor.is_root()) return *this;
  if (text_.size() == ancestor.text_.size()) return {};
  return PathView(text_.substr(ancestor.text_.size()));
}

Result<Path> Path::parse(std::string_view raw) {
  if (PathView::is_normal(raw)) return Path(PathView::from_normal(raw));  // the usual case needs only one copy
  std::string text;
  text.reserve(raw.size() + 1);
  size_t pos = 0;
  while (pos <= raw.size()) {
    const size_t slash = std::min(raw.find('/', pos), raw.size());
    const std::string_view name = raw.substr(pos, slash - pos);
    pos = slash + 1;
    if (name.empty() || name == ".") continue;
    if (const std::string_view problem = component_error(name); !problem.empty()) {
      return invalid_path_error(raw, problem);
    }
    text += '/';
    text += name;
  }
  if (text.empty()) text = "/";
  if (text.size() > kMaxPathBytes) return invalid_path_error(raw, "the path is longer than 4095 bytes");
  return Path(std::move(text));
}

Result<Path> Path::join(PathView parent, std::string_view name) {
  if (name.empty() || name == "." || name.find('/') != std::string_view::npos) {
    return invalid_path_error(name, "not a single path component");
  }
  if (const std::string_view problem = component_error(name); !problem.empty()) {
    return invalid_path_error(name, problem);
  }
  std::string text;
  text.reserve(parent.text().size() + 1 + name.size());
  if (!parent.is_root()) text = parent.text();
  text += '/';
  text += name;
  if (text.size() > kMaxPathBytes) return invalid_path_error(text, "the path is longer than 4095 bytes");
  return Path(std::move(text));
}

Result<Path> Path::concat(PathView base, PathView below) {
  if (base.is_root()) return Path(below);
  std::string text(base.text());
  if (!below.is_root()) text += below.text();
  if (text.size() > kMaxPathBytes) return invalid_path_error(text, "the path is longer than 4095 bytes");
  return Path(std::move(text));
}

Result<PathArg> PathArg::parse(std::string_view raw) {
  PathArg arg;
  if (PathView::is_normal(raw)) {
    arg.raw_ = raw;
    return arg;
  }
  RAGFS_ASSIGN_OR_RETURN(auto path, Path::parse(raw));
  arg.owned_ = path.text();
  return arg;
}

}  // namespace ragfs
