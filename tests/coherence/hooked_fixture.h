// HookedFixture: a CacheFixture whose backend is a HookedFileSystem, for tests that count or disturb backend calls.
//
// Thread-safety: as CacheFixture.
#pragma once

#include <memory>
#include <utility>

#include "tests/coherence/fixture.h"
#include "tests/coherence/hooked_file_system.h"
#include "tests/support/as_file_system.h"

namespace ragfs {

class HookedFixture : public CacheFixture {
 protected:
  void SetUp() override { open_hooked({}, {}); }

  void open_hooked(CacheCoreConfig config, MountCacheConfig mount, const Clock& clock = Clock::system()) {
    cached.reset();
    core.reset();
    auto memory = as_file_system(MemBackend::open({}));
    ASSERT_TRUE(memory);
    hooked = std::make_shared<HookedFileSystem>(std::shared_ptr<FileSystem>(*std::move(memory)));
    // The identity seeds the hashes of paths. With a random one, a rare collision would change the counts of hits.
    hooked->mutable_traits().identity = "mem:hooked";
    backend = hooked;
    provider = std::make_shared<ScriptedProvider>(clock);
    open_over(std::move(config), std::move(mount), clock);
  }

  // Makes all calls of `operation` fail with `code`, until the `before` hook is replaced.
  void fail_operation(std::string_view operation, ErrorCode code) {
    hooked->set_before([operation = std::string(operation), code](std::string_view called, PathView path) {
      return called == operation ? std::optional(Error{code, std::string(path.text())}) : std::nullopt;
    });
  }

  std::shared_ptr<HookedFileSystem> hooked;
};

}  // namespace ragfs
