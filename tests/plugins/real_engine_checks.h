// Checks that every real engine must pass in addition to the provider contract.
//
// Thread safety: call them from the test's main thread.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "ragfs/providers/plugin/engine_provider.h"

namespace ragfs::engine_test {

using engine::EngineProvider;

// `writer` keeps overwriting a 256 KiB value while `reader`, with another host process, must see only complete values.
void expect_no_torn_reads(EngineProvider& writer, EngineProvider& reader);

// After `fail` suspends or kills the engine, a few calls time out, the breaker opens, and close() meets its deadline.
void expect_bounded_delay(const std::shared_ptr<EngineProvider>& provider, const std::function<void()>& fail);

// Uses 5,000 keys in one call. Every third key is absent, and some are duplicates.
void expect_large_batches(EngineProvider& provider);

// Reads must succeed while the engine is down, and must hit the cache after `start` has started it. `section` is the
// provider's configuration, such as "yuanrong: {port: 1}".
void expect_late_connection(const std::string& provider, const std::string& section,
                            const std::function<void()>& start);

// Uses keys of 255 characters, the limit of the plugin ABI. Cache keys are shorter.
void expect_long_keys(const engine::EngineConfig& config);

}  // namespace ragfs::engine_test
