// Mounts the backend of custom_backend.h behind the cache, then writes and searches a file.
#include "custom_backend.h"

#include <ragfs/ragfs.h>

#include <iostream>

namespace {

int report(const ragfs::Error& error) {
  std::cerr << "custom_backend: " << error.text() << '\n';
  return 1;
}

}  // namespace

int main() {
  ragfs::Config config;
  config.mounts.push_back(
      {.path = "/", .type = "custom", .custom_backend = std::make_shared<ragfs::example::MapBackend>()});
  const auto store = ragfs::Ragfs::open(config);
  if (!store) return report(store.error());
  ragfs::FileSystem& fs = (*store)->fs();
  const ragfs::Context ctx;

  const auto path = ragfs::PathView::from_normal("/note.md");
  const auto written = fs.write(ctx, path, "first line\nsecond line\n", /*offset=*/0, ragfs::WriteFlag::create);
  if (!written) return report(written.error());
  const auto searched =
      fs.grep(ctx, path.parent(), {.pattern = "second", .recursive = true}, [](ragfs::GrepMatch&& match) {
        std::cout << match.file << ':' << match.line << ':' << match.content << '\n';
        return true;
      });
  if (!searched) return report(searched.error());

  const auto closed = (*store)->close(ragfs::Deadline::in_ms(5'000));
  return closed ? 0 : report(closed.error());
}
