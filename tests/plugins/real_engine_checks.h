// What is asked of every real engine beyond the contract of all providers.
//
// Thread-safety: functions of a test's own thread.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "ragfs/providers/plugin/engine_provider.h"

namespace ragfs::engine_test {

using engine::EngineProvider;

// One provider overwrites a value of 256 KiB in place, another one in another process reads it: never a byte of two.
void expect_whole_values(EngineProvider& writer, EngineProvider& reader);

// An engine that `fail` has stopped or ended costs callers a few deadlines, then nothing, and closing ends by its own.
void expect_bounded_harm(const std::shared_ptr<EngineProvider>& provider, const std::function<void()>& fail);

// 5,000 keys in one call, every third of them absent and some named twice.
void expect_large_batches(EngineProvider& provider);

// Files are served while the engine is down, and from the cache once `start` has started it. `section` is the
// configuration of the provider, as in "yuanrong: {port: 1}".
void expect_late_join(const std::string& provider, const std::string& section, const std::function<void()>& start);

// The longest keys of the engines' interface, which are longer than the cache's own.
void expect_long_keys(const engine::EngineConfig& config);

}  // namespace ragfs::engine_test
