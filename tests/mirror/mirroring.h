// Mirroring: a test fixture with a primary and a backup in two local directories.
//
// Thread safety: the methods may be called concurrently while `config` is unchanged.
#pragma once

#include <map>
#include <string>

#include "ragfs/fs/reserved_paths.h"
#include "ragfs/mirror/mirror.h"
#include "ragfs/runtime/instance.h"
#include "tests/support/eventually.h"
#include "tests/support/local_tree.h"

namespace ragfs {

namespace host = std::filesystem;
using HostFiles = std::map<std::string, std::string>;

class Mirroring : public LocalTestTree {
 protected:
  void SetUp() override {
    LocalTestTree::SetUp();
    backup = base / "backup";
    host::create_directory(backup);
    config = Config::for_root(root);
    config.cache.enabled = false;
    config.log.level = "off";
    config.mounts[0].backups = {{.type = "localfs", .local_dir = backup, .name = "b"}};
  }

  static void plant(const host::path& dir, const HostFiles& contents) {
    for (const auto& [name, text] : contents) {
      host::create_directories((dir / name).parent_path());
      host_write(dir / name, text);
    }
  }
  static HostFiles files_in(const host::path& dir) {
    HostFiles found;
    for (const auto& entry : host::recursive_directory_iterator(dir)) {
      const std::string name = entry.path().lexically_relative(dir);
      if (entry.is_regular_file() && !is_reserved_path(P("/" + name))) found[name] = host_read(entry);
    }
    return found;
  }
  static Mirror& mirror_of(const Instance& instance) { return *instance.mirrors().at(0); }
  static bool catches_up(const Instance& instance) {
    return eventually([&] { return mirror_of(instance).status().pending == 0; });
  }
  static bool reports(const Instance& instance, std::string_view error) {
    return eventually([&] { return mirror_of(instance).status().error.contains(error); });
  }

  std::unique_ptr<Instance> server() { return Instance::open(config).value(); }
  std::unique_ptr<Instance> command() {
    Config short_lived = config;
    short_lived.is_long_running = false;
    return Instance::open(short_lived).value();
  }
  std::string repair(bool force = false) { return kind(mirror_of(*command()).synchronize(ctx, force)); }
  std::map<std::string, BackupProblem> problems() {
    std::map<std::string, BackupProblem> found;
    const auto add = [&](PathView path, BackupProblem problem) { found.emplace(path.text(), problem); };
    EXPECT_EQ(kind(mirror_of(*command()).verify(ctx, {.on_problem = add})), "ok");
    return found;
  }
  bool store(Instance& instance, std::string_view path, std::string_view text) {
    return instance.fs().ensure_parent_dirs(ctx, P(path), kDefaultDirMode) &&
           instance.fs().write(ctx, P(path), text, 0, WriteFlag::create);
  }

  host::path backup;
  Config config;
};

}  // namespace ragfs
