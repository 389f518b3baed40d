// Path and PathView: a normalized path in the virtual tree (not a path of the host). Path owns its text; PathView
// borrows it, like std::string_view.
//
// A normalized path starts with '/' and has no empty, "." or ".." component, no NUL and no trailing '/' except for the
// root. Its length is limited by kMaxNameBytes and kMaxPathBytes. Paths are compared byte by byte: they need not be
// UTF-8, and the NFC and NFD forms of a name are different paths. A path is validated once, when it is parsed.
// Thread safety: value types.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "ragfs/error.h"

namespace ragfs {

inline constexpr size_t kMaxNameBytes = 255;   // of one component
inline constexpr size_t kMaxPathBytes = 4095;  // of the normalized path, including its slashes

class PathView {
 public:
  // The root.
  constexpr PathView() = default;

  // Returns true if `text` is a normalized path. Does not allocate.
  static bool is_normal(std::string_view text) noexcept;
  // Borrows `text`, which must be normalized (asserted in debug builds) and must outlive the result.
  static PathView from_normal(std::string_view text) noexcept;

  constexpr std::string_view text() const noexcept { return text_; }
  constexpr bool is_root() const noexcept { return text_.size() == 1; }
  // Returns the last component; empty for the root.
  std::string_view name() const noexcept;
  // Returns the path without its last component. The parent of the root is the root.
  PathView parent() const noexcept;
  // Returns the number of components; 0 for the root.
  size_t depth() const noexcept;
  // Returns the length in bytes of the first `components` components, or of the whole path if it has no more.
  // For "/ab/c", 0 components give 1 ("/"), 1 gives 3 ("/ab"), and 2 or more give 5.
  size_t prefix_bytes(size_t components) const noexcept;
  // Returns true if this path is `ancestor` or lies below it. "/ab" is not within "/a".
  bool is_within(PathView ancestor) const noexcept;
  // Strips `ancestor`: "/a/b" relative to "/a" is "/b", and "/a" relative to "/a" is "/". Requires is_within(ancestor).
  PathView relative_to(PathView ancestor) const noexcept;

  friend bool operator==(PathView a, PathView b) noexcept { return a.text_ == b.text_; }
  friend auto operator<=>(PathView a, PathView b) noexcept { return a.text_ <=> b.text_; }

 private:
  friend class Path;
  constexpr explicit PathView(std::string_view text) : text_(text) {}
  std::string_view text_ = "/";
};

class Path {
 public:
  // The root.
  Path() : text_("/") {}
  explicit Path(PathView view) : text_(view.text()) {}

  // Normalizes `raw`: adds a leading '/', collapses "//" and "/./", and drops a trailing '/'. "" is the root.
  // Errors: invalid_path (a ".." component, NUL, or a name or path that is too long).
  static Result<Path> parse(std::string_view raw);
  // Returns the child `name` of `parent`.
  // Errors: invalid_path (`name` is empty, "." or "..", contains '/' or NUL, or it or the result is too long).
  static Result<Path> join(PathView parent, std::string_view name);
  // The inverse of relative_to(): ("/m", "/a") gives "/m/a". Errors: invalid_path (the result is too long).
  static Result<Path> concat(PathView base, PathView below);

  // The view is valid until this Path is modified, moved or destroyed.
  PathView view() const noexcept { return PathView(text_); }
  operator PathView() const noexcept { return view(); }  // NOLINT(google-explicit-constructor): a Path is a PathView
  const std::string& text() const noexcept { return text_; }

  friend bool operator==(const Path& a, const Path& b) noexcept { return a.text_ == b.text_; }
  friend auto operator<=>(const Path& a, const Path& b) noexcept { return a.text_ <=> b.text_; }

 private:
  explicit Path(std::string text) : text_(std::move(text)) {}
  std::string text_;
};

// A parsed path argument that avoids a copy if the caller's text is already normalized. That text must outlive it.
class PathArg {
 public:
  // Errors: as Path::parse().
  static Result<PathArg> parse(std::string_view raw);
  // The view is valid until this PathArg is modified, moved or destroyed.
  PathView view() const noexcept {
    return owned_.empty() ? PathView::from_normal(raw_) : PathView::from_normal(owned_);
  }
  operator PathView() const noexcept { return view(); }  // NOLINT(google-explicit-constructor)

 private:
  PathArg() = default;
  std::string_view raw_;  // the caller's text, if it was already normalized
  std::string owned_;     // otherwise its normalized copy, which is never empty
};

// Builds a failed Result whose message is the path: `return fail_at(ErrorCode::not_found, path);`.
inline std::unexpected<Error> fail_at(ErrorCode code, PathView path) { return fail(code, std::string(path.text())); }

}  // namespace ragfs
