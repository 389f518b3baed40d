#include "ragfs/backends/local/silly_rename.h"

#include <fmt/format.h>

#include <cstdio>
#include <string>

#include "ragfs/base/file_io.h"
#include "ragfs/base/random.h"

namespace ragfs {
namespace {

constexpr std::string_view kSmbPrefix = ".__smb";  // recent versions of Linux use it too

std::string new_silly_name() { return fmt::format("{}{:016x}", kSmbPrefix, random_u64()); }

int rename_in_directory(PosixFiles& files, int dir_fd, const char* from, const char* to, unsigned flags) {
  return retry_interrupted([&] { return files.renameat2(dir_fd, from, dir_fd, to, flags); });
}

int move_file_aside(PosixFiles& files, int dir_fd, const char* name, const std::string& aside) {
  struct stat status = {};
  const int found = retry_interrupted([&] { return files.fstatat(dir_fd, name, &status, AT_SYMLINK_NOFOLLOW); });
  if (found < 0) return found;
  if (S_ISDIR(status.st_mode)) return -EISDIR;
  return rename_in_directory(files, dir_fd, name, aside.c_str(), 0);
}

void move_file_back(PosixFiles& files, int dir_fd, const char* name, const std::string& aside) {
  if (rename_in_directory(files, dir_fd, aside.c_str(), name, RENAME_NOREPLACE) != -EINVAL) return;
  (void)rename_in_directory(files, dir_fd, aside.c_str(), name, 0);
}

}  // namespace

bool is_silly_rename(std::string_view name) {
  const auto has_form = [&](std::string_view prefix, size_t min_digits) {
    return name.starts_with(prefix) && name.size() >= prefix.size() + min_digits &&
           name.find_first_not_of("0123456789abcdefABCDEF", prefix.size()) == std::string_view::npos;
  };
  return has_form(".nfs", 24) || has_form(".fuse_hidden", 16) || has_form(kSmbPrefix, 4);
}

int unlink_file(PosixFiles& files, FileSystemKind kind, int dir_fd, const char* name) {
  const auto unlink = [&](const char* file) {
    return retry_interrupted([&] { return files.unlinkat(dir_fd, file, 0); });
  };
  if (kind != FileSystemKind::smb) return unlink(name);
  // The rename also makes other clients close the handles that they keep for some seconds after a read.
  const std::string aside = new_silly_name();
  if (move_file_aside(files, dir_fd, name, aside) < 0) return unlink(name);  // a full disk may refuse the rename
  const int result = unlink(aside.c_str());
  if (result == 0 || result == -ENOENT) return 0;
  move_file_back(files, dir_fd, name, aside);
  return result;
}

int replace_in_steps(PosixFiles& files, int dir_fd, const char* name, const std::function<int()>& rename) {
  const std::string aside = new_silly_name();
  const int moved = move_file_aside(files, dir_fd, name, aside);
  if (moved == -ENOENT) return rename();
  if (moved < 0) return moved;
  const int result = rename();
  if (result == 0) {
    (void)files.unlinkat(dir_fd, aside.c_str(), 0);
  } else {
    move_file_back(files, dir_fd, name, aside);
  }
  return result;
}

}  // namespace ragfs
