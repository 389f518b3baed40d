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

}  // namespace

int resolve_without_openat2(PosixFiles& files, int dir_fd, std::string_view path, int flags, Symlinks symlinks) {
  OwnedFd current;         // empty while at `dir_fd`
  std::string resolved;    // the path from `dir_fd` to `current`, with a '/' after each name
  std::string rest(path);  // the path from `current` to the file
  int links = 0;
  for (int step = 0; step < kMaxResolveSteps; ++step) {
    const size_t slash = rest.find('/');
    const bool is_last = slash == std::string::npos;
    std::string name = rest.substr(0, slash);
    rest.erase(0, is_last ? slash : slash + 1);
    if (name.empty()) name = ".";
    if (name == "..") {
      // Instead of opening "..", start again at `dir_fd` with the resolved path, minus its last name, before `rest`.
      if (resolved.empty()) return -EXDEV;
      resolved.pop_back();
      rest.insert(0, resolved, 0, resolved.rfind('/') + 1);  // npos + 1 is 0
      resolved.clear();
      current.close();
      continue;
    }
    const int parent = current ? current.get() : dir_fd;
    OwnedFd next = open_component(files, parent, name, is_last ? flags : O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (next.get() == -ELOOP && symlinks == Symlinks::beneath && ++links <= kMaxSymlinks) {
      std::string target;
      if (const int result = read_symlink_target(files, parent, name, target); result < 0) return result;
      rest.insert(0, is_last ? target : target + '/');
      continue;
    }
    if (!next || is_last) return next.release();
    current = std::move(next);
    if (name != ".") resolved += name + '/';
  }
  return -ELOOP;
}

}  // namespace ragfs
