#include "ragfs/fs/striped_snapshot.h"

#include <gtest/gtest.h>

#include <atomic>
#include <functional>
#include <thread>
#include <vector>

#include "tests/support/eventually.h"

namespace ragfs {
namespace {

// Counts live instances. `copy` differs from `value` after destruction, which exposes a use after free.
struct Tracked {
  explicit Tracked(std::atomic<int>& count, int number) : alive(count), value(number), copy(number) { ++alive; }
  ~Tracked() {
    copy = -1;
    --alive;
  }
  Tracked(const Tracked&) = delete;
  Tracked& operator=(const Tracked&) = delete;
  std::atomic<int>& alive;
  const int value;
  int copy;
};

TEST(StripedSnapshot, ValueIsDestroyedAfterItsLastPin) {
  std::atomic<int> alive{0};
  {
    StripedSnapshot<Tracked> snapshot(std::make_shared<const Tracked>(alive, 1));
    {
      const auto old = snapshot.pin();
      snapshot.replace(std::make_shared<const Tracked>(alive, 2));
      EXPECT_EQ(old->value, 1);
      EXPECT_EQ(snapshot.pin()->value, 2);
      EXPECT_EQ(alive, 2);
    }
    EXPECT_EQ(alive, 1);
  }
  EXPECT_EQ(alive, 0);
}

TEST(StripedSnapshot, ConcurrentReadersSeeIntactValuesInOrder) {
  std::atomic<int> alive{0};
  std::atomic<int> violations{0};
  std::atomic<bool> stop{false};
  std::atomic<int> changes_seen{0};
  {
    StripedSnapshot<Tracked> snapshot(std::make_shared<const Tracked>(alive, 0));
    std::vector<std::thread> readers;
    for (int i = 0; i < 6; ++i) {
      readers.emplace_back([&] {
        int last = 0;
        while (!stop) {
          const auto pin = snapshot.pin();
          if (pin->value != pin->copy || pin->value < last) ++violations;
          if (pin->value != last) ++changes_seen;
          last = pin->value;
        }
      });
    }
    for (int i = 1; i <= 500; ++i) {
      const int seen_before = changes_seen;
      snapshot.replace(std::make_shared<const Tracked>(alive, i));
      if (i % 100 == 1) {
        EXPECT_TRUE(eventually([&] { return changes_seen > seen_before; }));
      }
    }
    stop = true;
    for (std::thread& reader : readers) reader.join();
    EXPECT_EQ(snapshot.pin()->value, 500);
    EXPECT_EQ(alive, 1);
  }
  EXPECT_EQ(violations, 0);
  EXPECT_EQ(alive, 0);
}

TEST(StripedSnapshot, NestedPinsAllStayValid) {
  std::atomic<int> alive{0};
  StripedSnapshot<Tracked> snapshot(std::make_shared<const Tracked>(alive, 0));
  const std::function<void(int)> pin_nested = [&](int depth) {
    const auto pin = snapshot.pin();
    EXPECT_EQ(pin->value, depth);
    if (depth < 9) {
      snapshot.replace(std::make_shared<const Tracked>(alive, depth + 1));
      pin_nested(depth + 1);
    }
    EXPECT_EQ(pin->copy, depth);
  };
  pin_nested(0);
  EXPECT_EQ(alive, 1);
}

TEST(StripedSnapshot, SupportsMoreThreadsThanSlots) {
  std::atomic<int> alive{0};
  std::atomic<int> violations{0};
  {
    StripedSnapshot<Tracked> snapshot(std::make_shared<const Tracked>(alive, 0));
    std::vector<std::jthread> readers;
    for (size_t i = 0; i < kThreadSlots + 16; ++i) {
      readers.emplace_back([&] {
        for (int n = 0; n < 300; ++n) {
          const auto pin = snapshot.pin();
          std::this_thread::yield();
          if (pin->value != pin->copy) ++violations;
        }
      });
    }
    for (int i = 1; i <= 200; ++i) snapshot.replace(std::make_shared<const Tracked>(alive, i));
    readers.clear();
    EXPECT_EQ(alive, 1);
  }
  EXPECT_EQ(violations, 0);
  EXPECT_EQ(alive, 0);
}

}  // namespace
}  // namespace ragfs
