#include "ragfs/cli/admin/path_mapping.h"

#include <utility>

namespace ragfs::cli {

PathMapping PathMapping::identity() {
  PathMapping mapping;
  mapping.add(Path(), Path());
  return mapping;
}

void PathMapping::add(Path own, Path remote) { pairs_.push_back({std::move(own), std::move(remote)}); }

std::optional<Path> PathMapping::translate(PathView path, Path Pair::* from, Path Pair::* to) const {
  const Pair* innermost = nullptr;
  for (const Pair& pair : pairs_) {
    if (!path.is_within(pair.*from)) continue;
    if (innermost == nullptr || (pair.*from).view().depth() > (innermost->*from).view().depth()) innermost = &pair;
  }
  if (innermost == nullptr) return std::nullopt;
  Result<Path> translated = Path::concat(innermost->*to, path.relative_to(innermost->*from));
  return translated ? std::optional<Path>(*std::move(translated)) : std::nullopt;
}

std::optional<Path> PathMapping::to_remote(PathView own) const {
  std::optional<Path> remote = translate(own, &Pair::own, &Pair::remote);
  for (const Pair& pair : pairs_) {
    if (pair.own.view() == own && remote) continue;
    if (!pair.own.view().is_within(own)) continue;
    if (!remote) remote = pair.remote;
    while (!pair.remote.view().is_within(*remote)) remote = Path(remote->view().parent());
  }
  return remote;
}

std::optional<Path> PathMapping::from_remote(PathView remote) const {
  return translate(remote, &Pair::remote, &Pair::own);
}

}  // namespace ragfs::cli
