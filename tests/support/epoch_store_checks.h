// Checks that every EpochStore must pass, and helpers for the tests of the epoch record.
// Thread safety: the functions keep no state.
#pragma once

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <atomic>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "ragfs/base/random.h"
#include "ragfs/coordination/epoch/record_log_source.h"

namespace ragfs::epoch_test {

inline Deadline in_a_minute() { return Deadline::in_ms(60'000); }

// Options for a node without Redis. `ring_directory` stands for its host.
inline RecordLogOptions node_options(std::shared_ptr<EpochStore> store, const std::string& ring_directory) {
  return {.store = std::move(store),
          .tree = {.tree_hash = 7, .identity_hash = random_u64(), .ring_directory = ring_directory}};
}

// The stores are clients of one backend that has no record yet. They race to create the record, and then to replace it.
inline void check_concurrent_swaps(const std::vector<std::shared_ptr<EpochStore>>& stores) {
  EpochStore& first = *stores.front();
  std::vector<EpochVersion> old_versions;
  for (int round = 0; round < 6; ++round) {
    const Result<StoredEpoch> before = first.read_epoch(in_a_minute());
    ASSERT_TRUE(before) << before.error().text();
    ASSERT_EQ(before->version.exists, round != 0);
    const auto content = [&](size_t i) { return fmt::format("{} {} {}\n", round, i, std::string(200, 'x')); };
    std::vector<Result<EpochStore::Swap>> swapped(stores.size());
    {
      std::vector<std::jthread> threads;
      for (size_t i = 0; i < stores.size(); ++i) {
        threads.emplace_back(
            [&, i] { swapped[i] = stores[i]->swap_epoch(before->version, content(i), in_a_minute()); });
      }
    }
    std::vector<std::string> winners;
    for (size_t i = 0; i < stores.size(); ++i) {
      ASSERT_TRUE(swapped[i]) << swapped[i].error().text();
      if (*swapped[i] == EpochStore::Swap::written) winners.push_back(content(i));
    }
    ASSERT_EQ(winners.size(), 1U) << "round " << round;
    old_versions.push_back(before->version);
    for (const EpochVersion& version : old_versions) {
      EXPECT_EQ(first.swap_epoch(version, "late", in_a_minute()).value(), EpochStore::Swap::conflict);
    }
    for (const auto& store : stores) EXPECT_EQ(store->read_epoch(in_a_minute()).value().bytes, winners.front());
  }
}

// `reader` may not write, and the backend has no record yet.
inline void check_read_only_node(const std::shared_ptr<EpochStore>& reader, const std::shared_ptr<EpochStore>& writer,
                                 const std::string& ring_directory) {
  const auto source = make_record_log_source(node_options(reader, ring_directory));
  const LogGrant alone = source->acquire(LogNeed::read, 0, in_a_minute()).value();
  EXPECT_EQ(alone.mode, CoordinationMode::revalidate);
  EXPECT_TRUE(alone.reason.contains("single_host: true")) << alone.reason;

  const auto other = make_record_log_source(node_options(writer, ring_directory));
  const LogGrant created = other->acquire(LogNeed::write, 0, in_a_minute()).value();
  const LogGrant joined = source->acquire(LogNeed::read, 0, in_a_minute()).value();
  EXPECT_EQ(joined.mode, CoordinationMode::host) << joined.reason;
  EXPECT_EQ(joined.epoch, created.epoch);
}

}  // namespace ragfs::epoch_test
