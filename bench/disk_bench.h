// Helpers for the disk tier benchmarks: a scratch directory, keys, and a function that fills a tier.
//
// Thread-safety: none.
#pragma once

#include <fmt/format.h>

#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "bench/support.h"
#include "ragfs/base/hash.h"
#include "ragfs/store/disk/disk_tier.h"

namespace ragfs::bench {

inline constexpr size_t kKeyBytes = 57;

[[noreturn]] inline void die(std::string_view what) {
  fmt::print(stderr, "{}\n", what);
  std::exit(1);
}

// A new directory below RAGFS_BENCH_DIR or the temporary directory. The destructor removes it.
class ScratchDirectory {
 public:
  ScratchDirectory() {
    const char* wanted = std::getenv("RAGFS_BENCH_DIR");
    std::string name = (wanted == nullptr ? std::filesystem::temp_directory_path() : std::filesystem::path(wanted)) /
                       "ragfs_bench_XXXXXX";
    if (::mkdtemp(name.data()) == nullptr) die("cannot create directory " + name);
    path_ = name;
  }
  ~ScratchDirectory() { std::filesystem::remove_all(path_); }
  std::string sub(const std::string& name) const {
    std::filesystem::create_directories(path_ / name);
    return path_ / name;
  }

 private:
  std::filesystem::path path_;
};

inline std::string key_of(uint64_t i) {
  std::string key = fmt::format("{:016x}", mix64(i));
  return std::string(kKeyBytes - key.size(), 'k') + key;
}

inline std::unique_ptr<DiskTier> open_tier(const std::string& directory, uint64_t bucket_bytes = uint64_t{32} << 20,
                                           bool direct = true) {
  auto opened = DiskTier::open({.directory = directory,
                                .capacity_bytes = uint64_t{4} << 30,
                                .bucket_bytes = bucket_bytes,
                                .min_free_bytes = 0,
                                .direct_io = direct},
                               {});
  if (!opened) die(opened.error().text());
  return std::move(*opened);
}

// Writes the objects [from, to) in full buckets. Returns the elapsed seconds.
inline double fill(DiskTier& tier, uint64_t from, uint64_t to, const Bytes& value) {
  const int64_t start = now_ns();
  const uint64_t limit = tier.max_record_bytes();
  std::vector<DiskRecord> batch;
  uint64_t bytes = 0;
  const auto write = [&] {
    if (!batch.empty() && !tier.write(batch, [](const DiskRecord&) { return true; })) die("a write failed");
    batch.clear();
    bytes = 0;
  };
  for (uint64_t i = from; i < to; ++i) {
    DiskRecord record;
    record.key = key_of(i);
    record.hash = hash64(record.key);
    record.generation = tier.index().next_generation();
    record.value = value;
    const uint64_t more = round_up(record.disk_bytes(), 8);
    if (bytes + more > limit) write();
    bytes += more;
    batch.push_back(std::move(record));
  }
  write();
  return static_cast<double>(now_ns() - start) / 1e9;
}

}  // namespace ragfs::bench
