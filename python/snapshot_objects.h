// Reads loose Git objects, and checks those of a local repository, which a power cut may have truncated or lost.
//
// A `name` is the path of an object in its repository, such as objects/ab/cdef.... Errors have a `sys_errno`.
// Thread safety: the functions have no state, and do not need the GIL.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/error.h"

namespace ragfs::python {

struct GitObject {
  std::string inflated;  // the kind, a space, the size, a null byte, and the content

  std::string_view kind() const { return std::string_view(inflated).substr(0, inflated.find(' ')); }
  std::string_view content() const { return std::string_view(inflated).substr(inflated.find('\0') + 1); }
};

// Returns nullopt if `oid` is not a SHA-1 in hex digits.
std::optional<std::string> object_name(std::string_view oid);

// Returns nullopt unless `stored` is a complete object with the hash that `name` has.
std::optional<GitObject> parse_object(std::string_view stored, std::string_view name);

// Like parse_object(). Also returns nullopt if the file is missing.
Result<std::optional<GitObject>> read_object(int repository_fd, const std::string& name);

enum class ObjectCondition : uint8_t {
  sound,    // or removed by the garbage collection of OpenViking's module
  damaged,  // holds only a part of a Git object, or zeros
  unknown,  // any other content, which may be a later format
};

Result<ObjectCondition> condition_of(int repository_fd, const std::string& name);

// Returns the names of the objects that were stored at or after that time.
Result<std::vector<std::string>> objects_since(int repository_fd, int64_t since_ns);

}  // namespace ragfs::python
