#include "tests/model/state.h"

#include <cstring>
#include <utility>

#include "tests/model/breadth_first_search.h"

namespace ragfs::model {

State initial_state(const Scenario& scenario, bool cached) {
  State state{};
  state.process = Process::kUp;
  state.epoch = state.run_id = state.last_writer = 1;
  state.pointer = {1, 1};
  state.crashes = static_cast<Byte>(scenario.crashes);
  state.closes = static_cast<Byte>(scenario.closes);
  state.failovers = static_cast<Byte>(scenario.failovers);
  state.folds = static_cast<Byte>(scenario.folds);
  state.edits = static_cast<Byte>(scenario.edits);
  for (int k = 0; k < scenario.keys; ++k) {
    Key& key = state.keys[k];
    key.version = key.min_version = scenario.initial_version;
    const Byte metadata = scenario.versioned() ? scenario.initial_version : 0;
    const Entry entry{1, scenario.initial_version, 0, 1, 0, metadata};
    if (!cached) continue;
    if (scenario.kinds[k] == KeyKind::kEntry) key.stored = entry;
    if (scenario.kinds[k] == KeyKind::kNegative && scenario.initial_version % 2 == 0) key.near = entry;
  }
  for (size_t m = scenario.mutations.size(); m < kMaxMutations; ++m) state.writers[m].pc = WritePc::kDone;
  return state;
}

uint64_t fingerprint(const Scenario& scenario, const State& state) {
  const bool symmetric = scenario.requests[0] == scenario.requests[1];
  if (!symmetric || std::memcmp(&state.readers[0], &state.readers[1], sizeof(Reader)) <= 0)
    return hash_bytes(state) | 1;
  State swapped = state;
  std::swap(swapped.readers[0], swapped.readers[1]);
  for (Key& key : swapped.keys) {
    if (key.leader != 0) key.leader = static_cast<Byte>(3 - key.leader);
  }
  return hash_bytes(swapped) | 1;  // 0 marks an empty slot in the visited set
}

}  // namespace ragfs::model
