// Embeds RAGFS: opens a tree, writes a file, reads it back and lists the root.
//
// Usage: embed [CONFIG_FILE]. Without a file, the tree is in memory.
#include <ragfs/ragfs.h>

#include <iostream>

namespace {

int report(const ragfs::Error& error) {
  std::cerr << "embed: " << error.text() << '\n';
  return 1;
}

ragfs::Config in_memory_config() {
  ragfs::Config config;
  config.mounts.push_back({.path = "/", .type = "memfs"});
  return config;
}

}  // namespace

int main(int argc, char** argv) {
  const auto opened = argc > 1 ? ragfs::Ragfs::open_config_file(argv[1]) : ragfs::Ragfs::open(in_memory_config());
  if (!opened) return report(opened.error());
  ragfs::Ragfs& store = **opened;
  for (const std::string& warning : store.warnings()) std::cerr << "embed: warning: " << warning << '\n';

  ragfs::FileSystem& fs = store.fs();
  const ragfs::Context ctx{.deadline = ragfs::Deadline::in_ms(30'000)};
  const auto path = ragfs::Path::parse("/hello.md");
  if (!path) return report(path.error());

  const auto written = fs.write(ctx, *path, "Hello, RAGFS", /*offset=*/0, ragfs::WriteFlag::create);
  if (!written) return report(written.error());

  const auto data = fs.read(ctx, *path, /*offset=*/0, /*size=*/0);  // size 0 reads to the end
  if (!data) return report(data.error());
  std::cout << data->view() << '\n';

  const auto entries = fs.read_dir(ctx, path->view().parent());
  if (!entries) return report(entries.error());
  for (const ragfs::FileInfo& entry : *entries) std::cout << entry.name << ": " << entry.size << " bytes\n";

  const auto closed = store.close(ragfs::Deadline::in_ms(5'000));
  return closed ? 0 : report(closed.error());
}
