#include "ragfs/backends/local/path_resolver.h"

#include <unistd.h>

#include <climits>
#include <string>

#include "ragfs/backends/local/local_paths.h"

namespace ragfs {
namespace {

constexpr int kMaxSymlinks = 40;          // the kernel's limit
constexpr int kMaxResolveSteps = 65'536;  // each ".." starts again at the top, so links could cause millions

// Opens one name. Returns -ELOOP if it is a symlink, or if it may have been one a moment ago.
OwnedFd open_component(PosixFiles& files, int dir_fd, const std::string& name, int flags) {
  const auto open = [&](int how) {
    return OwnedFd(files, retry_interrupted([&] { return files.openat(dir_fd, name.c_str(), how | O_NOFOLLOW, 0); }));
  };
  OwnedFd fd = open(flags);
  // O_DIRECTORY reports a symlink as ENOTDIR, and O_PATH alone opens the link itself.
  const bool not_a_directory = fd.get() == -ENOTDIR;
  if (not_a_directory) {
    fd = open(O_PATH | O_CLOEXEC);
  } else if ((flags & (O_PATH | O_DIRECTORY)) != O_PATH) {
    return fd;
  }
  if (!fd) return fd;
  struct stat status = {};
  if (const int result = stat_fd(files, fd.get(), status); result < 0) return {files, result};
  if (S_ISLNK(status.st_mode)) return {files, -ELOOP};
  // If the name is a directory now, it was replaced between the two opens. ELOOP makes a caller that follows symlinks
  // try it again.
  if (not_a_directory) return {files, S_ISDIR(status.st_mode) ? -ELOOP : -ENOTDIR};
  return fd;
}

// Stores the text of the symlink `name` in `target`, or `name` itself if the link has been replaced, so that the caller
// tries again. Returns 0 or a negated errno.
int read_symlink_target(PosixFiles& files, int dir_fd, const std::string& name, std::string& target) {
  const OwnedFd link(
      files, retry_interrupted([&] { return files.openat(dir_fd, name.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC, 0); }));
  struct stat status = {};
  struct stat dir = {};
  int result = link ? stat_fd(files, link.get(), status) : link.get();
  if (result == 0) result = stat_fd(files, dir_fd, dir);
  target = name;
  if (result < 0 || !S_ISLNK(status.st_mode)) return result;
  // The kernel's rule fs.protected_symlinks: do not follow another user's link in a directory such as /tmp.
  const bool is_public = (dir.st_mode & (S_ISVTX | S_IWOTH)) == (S_ISVTX | S_IWOTH);
  if (is_public && status.st_uid != ::geteuid() && status.st_uid != dir.st_uid) return -EACCES;
  target.resize(PATH_MAX);
  const ssize_t size = retry_interrupted([&] { return files.readlinkat(link.get(), "", target.data(), PATH_MAX); });
  if (size < 0) return static_cast<int>(size);
  target.resize(static_cast<size_t>(size));
  return target.starts_with('/') ? -EXDEV : 0;
}

// The position of a lookup in its path.
class PathCursor {
 public:
  PathCursor(int top_fd, std::string_view path) : top_fd_(top_fd), rest_(path) {}

  int dir_fd() const { return current_ ? current_.get() : top_fd_; }
  // Whether take_name() has returned the last name of the path.
  bool at_end() const { return at_end_; }

  std::string take_name() {
    const size_t slash = rest_.find('/');
    at_end_ = slash == std::string::npos;
    std::string name = rest_.substr(0, slash);
    rest_.erase(0, at_end_ ? slash : slash + 1);
    if (name.empty()) name = ".";
    return name;
  }

  void descend(const std::string& name, OwnedFd dir) {
    current_ = std::move(dir);
    if (name != ".") resolved_ += name + '/';
  }

  // Returns false at the top. Opening ".." could leave the tree after a concurrent rename, so this starts again at the
  // top, with the resolved path minus its last name.
  bool ascend() {
    if (resolved_.empty()) return false;
    resolved_.pop_back();
    rest_.insert(0, resolved_, 0, resolved_.rfind('/') + 1);  // npos + 1 is 0
    resolved_.clear();
    current_.close();
    return true;
  }

  // Continues with `target` in place of the name that was taken last.
  void follow_link(const std::string& target) { rest_.insert(0, at_end_ ? target : target + '/'); }

 private:
  const int top_fd_;
  OwnedFd current_;       // empty while at the top
  std::string resolved_;  // the path from the top to current_, with a '/' after each name
  std::string rest_;      // the path from current_ to the file
  bool at_end_ = false;
};

}  // namespace

int resolve_without_openat2(PosixFiles& files, int dir_fd, std::string_view path, int flags, Symlinks symlinks) {
  PathCursor cursor(dir_fd, path);
  int links_left = symlinks == Symlinks::beneath ? kMaxSymlinks : 0;
  for (int step = 0; step < kMaxResolveSteps; ++step) {
    const std::string name = cursor.take_name();
    if (name == "..") {
      if (!cursor.ascend()) return -EXDEV;
      continue;
    }
    const int open_flags = cursor.at_end() ? flags : O_PATH | O_DIRECTORY | O_CLOEXEC;
    OwnedFd next = open_component(files, cursor.dir_fd(), name, open_flags);
    if (next.get() == -ELOOP && links_left > 0) {
      --links_left;
      std::string target;
      if (const int result = read_symlink_target(files, cursor.dir_fd(), name, target); result < 0) return result;
      cursor.follow_link(target);
      continue;
    }
    if (!next || cursor.at_end()) return next.release();
    cursor.descend(name, std::move(next));
  }
  return -ELOOP;
}

}  // namespace ragfs
