// DirReader: iterates over the names in an open directory with getdents64.
//
// Uses a fixed-size buffer for directories of any size. Skips "." and "..". Names are raw bytes.
// Thread-safety: an object belongs to one thread.
#pragma once

#include <memory>

#include "ragfs/base/posix_files.h"

namespace ragfs {

class DirReader {
 public:
  // `dir_fd` must be open for reading and must outlive the object.
  DirReader(PosixFiles& files, int dir_fd);

  // Returns the next name, which is valid until the next call. Returns nullptr at the end or on failure; see error().
  const char* next();
  // The type (DT_REG, DT_DIR, ...) of the last name. DT_UNKNOWN if the file system does not report types.
  unsigned char type() const { return type_; }
  int error() const { return error_; }  // 0 or a negated errno

 private:
  PosixFiles& files_;
  const int dir_fd_;
  std::unique_ptr<char[]> buffer_;
  size_t filled_ = 0;
  size_t position_ = 0;
  unsigned char type_ = 0;
  int error_ = 0;
};

}  // namespace ragfs
