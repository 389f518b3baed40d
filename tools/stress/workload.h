// Layout: the paths of a stress run. Workload: generates the random operations of one thread.
//
// Files are in /acct/resources/<scope>/<directory>/. Hot files are in two directories of one scope; cold files are
// spread over many directories and scopes. Operations use only these paths, which the oracle tracks. The seed
// determines the sequence of operations.
// Thread safety: Layout is immutable. A Workload belongs to one thread.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "tools/stress/oracle.h"
#include "tools/stress/random.h"

namespace ragfs::stress {

enum class OpKind : uint8_t {
  // Reads
  read,
  read_range,
  read_file,
  stat,
  exists,
  list,
  tree,
  glob,
  grep,
  read_many,
  stat_many,
  // Mutations of one path
  write,
  write_new,
  append,
  overwrite,
  truncate,
  create,
  touch,
  chmod,
  remove,
  compare_and_write,
  compare_and_remove,
  write_many,
  copy,
  replace,
  rename,
  mkdir,
  ensure_parents,
  // Mutations of subtrees
  remove_all,
  rename_directory,
  invalidate,
};
inline constexpr size_t kOpKindCount = static_cast<size_t>(OpKind::invalidate) + 1;
std::string_view op_name(OpKind kind);
std::optional<OpKind> find_op(std::string_view name);
// True if the operation uses Operation::other.
bool takes_two_paths(OpKind kind);
inline bool is_mutation(OpKind kind) { return kind >= OpKind::write; }

struct Operation {
  OpKind kind = OpKind::read;
  size_t path = 0;      // index in the oracle
  size_t other = 0;     // the target of a copy, replace or rename, or the second path of a batch
  uint64_t number = 0;  // random; selects the content to write and the variant of the call
  uint32_t mount = 0;
  bool bypass_cache = false;
};

struct WorkloadConfig {
  size_t hot_files = 8;
  size_t cold_files = 2000;
  uint32_t hot_per_mille = 500;  // share of operations on hot files
  uint32_t mutations_per_mille = 300;
  uint32_t subtrees_per_mille = 100;  // share of mutations that affect a directory
  uint32_t bypass_per_mille = 20;     // share of reads that bypass the cache
  uint32_t mounts = 1;

  // Errors: config, naming the invalid field.
  Result<void> validate() const;
};

class Layout {
 public:
  // Adds all paths to `oracle`. The accessors return their indexes.
  Layout(const WorkloadConfig& config, Oracle& oracle);

  const std::vector<size_t>& hot_files() const { return hot_files_; }
  const std::vector<size_t>& cold_files() const { return cold_files_; }
  const std::vector<size_t>& directories() const { return directories_; }
  const std::vector<size_t>& scopes() const { return scopes_; }

 private:
  void add_scope(std::string_view name, size_t directories, size_t files, size_t max_files, Oracle& oracle,
                 std::vector<size_t>& indexes);
  std::vector<size_t> hot_files_;
  std::vector<size_t> cold_files_;
  std::vector<size_t> directories_;
  std::vector<size_t> scopes_;
};

// Returns the content that a whole-file write with this Operation::number stores in `path`.
std::string content_of(std::string_view path, uint64_t number);

class Workload {
 public:
  Workload(const WorkloadConfig& config, const Layout& layout, uint64_t seed);
  Operation next();

 private:
  size_t file();
  size_t directory() { return layout_.directories()[random_.below(layout_.directories().size())]; }
  Operation read();
  Operation mutation();
  Operation subtree_mutation();

  const WorkloadConfig config_;
  const Layout& layout_;
  Random random_;
};

}  // namespace ragfs::stress
