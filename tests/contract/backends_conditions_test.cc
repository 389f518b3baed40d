// A backend either checks a VersionCondition or refuses it. It never ignores one.
#include "ragfs/fs/data_source.h"
#include "tests/contract/backend_contract.h"

namespace ragfs::contract {
namespace {

// A mutation of the file /f, which contains "current".
struct ConditionalCall {
  std::string name;
  bool is_declared = false;
  std::function<std::string(const VersionCondition&)> run;
};

std::vector<ConditionalCall> conditional_calls(FileSystem& fs) {
  const bool files = fs.traits().guarantees.checks_file_conditions();
  const bool trees = fs.traits().guarantees.checks_tree_conditions();
  const auto write = [&fs](WriteFlag flag) {
    return [&fs, flag](auto& c) { return kind(fs.write({}, P("/f"), "x", 0, flag, {.condition = c})); };
  };
  const auto stream = [&fs](auto& c) {
    return kind(fs.write_from({}, P("/f"), source_of(std::string_view("x")), WriteFlag::create, {.condition = c}));
  };
  return {
      {"create or replace", files, write(WriteFlag::create)},
      {"replace", files, write(WriteFlag::truncate)},
      {"append", files, write(WriteFlag::append)},
      {"offset write", files, write(WriteFlag::none)},
      {"write_from", files, stream},
      {"truncate", files, [&fs](auto& c) { return kind(fs.truncate({}, P("/f"), 1, c)); }},
      {"swap", files, [&fs](auto& c) { return kind(fs.compare_and_write({}, P("/f"), "current", "x", c)); }},
      {"compare_and_remove", files, [&fs](auto& c) { return kind(fs.compare_and_remove({}, P("/f"), "current", c)); }},
      {"remove", files, [&fs](auto& c) { return kind(fs.remove({}, P("/f"), c)); }},
      {"remove_all", trees, [&fs](auto& c) { return kind(fs.remove_all({}, P("/f"), c)); }},
      {"rename", trees, [&fs](auto& c) { return kind(fs.rename({}, P("/f"), P("/g"), c)); }},
  };
}

RAGFS_BACKEND_SUITE(VersionConditions);

TEST_P(VersionConditions, AreCheckedOrRefused) {
  put("/f", "old");
  const auto outdated = VersionCondition::equals(fs().version(ctx, P("/f")).value());
  for (const ConditionalCall& call : conditional_calls(fs())) {
    SCOPED_TRACE(call.name);
    put("/f", "current");
    for (const VersionCondition& condition : {outdated, VersionCondition::no_file(), VersionCondition::equals("")}) {
      EXPECT_EQ(call.run(condition), call.is_declared ? "stale_handle" : "not_supported");
      ASSERT_EQ(get("/f"), "current");
    }
    const auto current = VersionCondition::equals(fs().version(ctx, P("/f")).value());
    EXPECT_EQ(call.run(current), call.is_declared ? "ok" : "not_supported");
    EXPECT_EQ(get("/f") != "current", call.is_declared);
  }
}

TEST_P(VersionConditions, ARemovedFileIsNotCreatedAgain) {
  put("/f", "old");
  const WriteOptions options{.condition = VersionCondition::equals(fs().version(ctx, P("/f")).value())};
  ASSERT_EQ(kind(fs().remove(ctx, P("/f"))), "ok");
  EXPECT_EQ(kind(fs().write(ctx, P("/f"), "x", 0, WriteFlag::create, options)),
            fs().traits().guarantees.checks_file_conditions() ? "stale_handle" : "not_supported");
  EXPECT_EQ(get("/f"), "<not_found>");
}

}  // namespace
}  // namespace ragfs::contract
