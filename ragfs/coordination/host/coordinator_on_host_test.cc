#include <array>
#include <thread>

#include "ragfs/coordination/coordinator.h"
#include "ragfs/coordination/host/host_log_source.h"
#include "tests/support/eventually.h"
#include "tests/support/host_fixture.h"

namespace ragfs {
namespace {

// Real threads, a shared ring and presence locks.
class CoordinatorOnHostTest : public HostFixture {
 protected:
  static constexpr ObjectId kFile = 2;

  std::unique_ptr<Coordinator> join() const {
    const uint64_t hash = std::hash<std::string>()(base);
    HostTree tree{.tree_hash = hash, .identity_hash = hash, .directories = {{hash, base}}, .ring_directory = base};
    return std::make_unique<Coordinator>(make_host_log_source(std::move(tree)), CoordinatorOptions{.root = 1});
  }
  static bool serves(Coordinator& node, Stamp stamp) {
    return node.make_current({}) && node.view().check(kFile, stamp) == Validity::valid;
  }
  // Fills until an entry is served, and returns its stamp.
  static Stamp wait_for_hit(Coordinator& node) {
    Stamp stamp;
    EXPECT_TRUE(eventually([&] { return serves(node, stamp = node.view().now()); })) << node.status().reason;
    return stamp;
  }
};

TEST_F(CoordinatorOnHostTest, NoHitIsStaleWhileThreadsWriteAndTheRingIsRemoved) {
  const std::array nodes{join(), join()};
  std::atomic<int> backend{0};
  std::atomic<int> hits{0};
  std::atomic<bool> stop{false};
  const auto read = [&](Coordinator& node) {
    Stamp stamp;
    for (int cached = 0; !stop; std::this_thread::yield()) {
      const int oldest_allowed = backend;  // reads on one host are linearizable
      if (serves(node, stamp)) {
        ASSERT_GE(cached, oldest_allowed);
        ++hits;
      } else {
        stamp = node.view().now();
        cached = backend;
      }
    }
  };
  const std::array readers{std::jthread(read, std::ref(*nodes[0])), std::jthread(read, std::ref(*nodes[1]))};
  for (size_t round = 0; round < 2'000; ++round) {
    if (round == 1'000) {
      for (const auto& file : files()) std::filesystem::remove(file);
      EXPECT_TRUE(eventually([&] { return nodes[0]->status().epoch_changes + nodes[1]->status().epoch_changes > 0; }));
    }
    Coordinator& writer = *nodes[round % 2];
    Coordinator::Intent intent = writer.begin({kFile}, {kFile}, {}).value();
    ++backend;
    EXPECT_TRUE(writer.commit(std::move(intent), {}, 0));
  }
  for (const auto& node : nodes) wait_for_hit(*node);
  EXPECT_TRUE(eventually([&, before = hits.load()] { return hits > before; }));
  stop = true;
}

// ThreadSanitizer does not let a child of a multi-threaded process start a thread.
#if !defined(RAGFS_SANITIZED)
TEST_F(CoordinatorOnHostTest, AChildOfForkJoinsAsANewNode) {
  std::unique_ptr<Coordinator> parent = join();
  const Stamp old = wait_for_hit(*parent);
  const int exit_code = run_child([&] {
    parent->abandon_in_child();
    if (parent->make_current({})) return false;
    parent.reset();
    Coordinator* const child = join().release();
    return child->commit(child->begin({kFile}, {}, {}).value(), {}, 0).has_value();
  });
  EXPECT_EQ(exit_code, 0);
  EXPECT_FALSE(serves(*parent, old));
  wait_for_hit(*parent);
}
#endif

}  // namespace
}  // namespace ragfs
