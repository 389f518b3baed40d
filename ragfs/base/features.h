// The optional features, and whether this build includes them (docs/getting-started/install.md).
//
// Guard calls into an optional library with `if constexpr (feature::kName.built)`. The compiler checks the discarded
// branch, but the linker does not need its symbols. Use `#if` only where a third-party header may be absent.
// Thread-safety: immutable.
#pragma once

#include <array>
#include <string>

#include "ragfs/build_config.h"
#include "ragfs/error.h"

namespace ragfs::feature {

struct Feature {
  const char* name;    // as listed by `ragfs version`
  const char* option;  // the CMake option
  bool built;

  std::string missing_message() const {
    return std::string("RAGFS was built without ") + name + " support; rebuild with -D" + option + "=ON";
  }
  // A configuration error, so that `failure_mode: bypass` does not hide it.
  std::unexpected<Error> missing() const { return fail(ErrorCode::config, missing_message()); }
};

inline constexpr Feature kRedis{"redis", "RAGFS_WITH_REDIS", RAGFS_WITH_REDIS != 0};
inline constexpr Feature kS3{"s3", "RAGFS_WITH_S3", RAGFS_WITH_S3 != 0};
inline constexpr Feature kPostgres{"postgres", "RAGFS_WITH_POSTGRES", RAGFS_WITH_POSTGRES != 0};
inline constexpr Feature kMariadb{"mariadb", "RAGFS_WITH_MARIADB", RAGFS_WITH_MARIADB != 0};
inline constexpr Feature kUring{"uring", "RAGFS_WITH_URING", RAGFS_WITH_URING != 0};
inline constexpr Feature kServer{"server", "RAGFS_WITH_SERVER", RAGFS_WITH_SERVER != 0};
inline constexpr Feature kFuse{"fuse", "RAGFS_WITH_FUSE", RAGFS_WITH_FUSE != 0};
inline constexpr std::array kAll{kRedis, kS3, kPostgres, kMariadb, kUring, kServer, kFuse};

}  // namespace ragfs::feature
