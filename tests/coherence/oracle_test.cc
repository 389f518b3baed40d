// Tests what the oracle reports about a wrong read. The simulation uses the report to accept reads of overdue writes.
#include "tools/stress/oracle.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <vector>

namespace ragfs::stress {
namespace {

TEST(OracleReport, ListsEachChangeThatAStaleReadMissed) {
  Oracle oracle;
  const size_t file = oracle.add(Path::parse("/file").value());
  uint64_t end = 0;
  for (const char content : {'a', 'b', 'a', 'c', 'd', 'e'}) {  // the changes end at 10, 20, ..., 60
    end += 10;
    const MutexLock lock(oracle.change_mutex());
    oracle.record(file, Aspect::content, {static_cast<uint64_t>(content), true, {}}, end - 1, end);
  }
  const auto check = [&](uint64_t content) { return oracle.check(file, Aspect::content, {content, true, {}}, 54, 55); };

  EXPECT_FALSE(check('d'));
  EXPECT_EQ(check('c').value().missed, (std::vector<uint64_t>{50}));
  EXPECT_EQ(check('a').value().missed, (std::vector<uint64_t>{40, 50}));
  EXPECT_EQ(check('a').value().kind, "stale");
  EXPECT_TRUE(check('e').value().missed.empty());
  EXPECT_EQ(check('e').value().kind, "from the future");
  EXPECT_EQ(check('x').value().kind, "unknown version");
}

}  // namespace
}  // namespace ragfs::stress
