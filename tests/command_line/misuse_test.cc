// Calls every command with invalid arguments. Each call must exit with code 2, print nothing to standard output, name
// the problem and --help in its error, and change no files.
#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "tests/command_line/program.h"

namespace ragfs::test {
namespace {

using Arguments = std::vector<std::string>;

// A command, its shortest valid argument list, and its maximum number of positional arguments.
struct CommandShape {
  Arguments name;
  Arguments required_args;
  size_t max_positionals = 0;
};

const std::vector<CommandShape>& shapes() {
  constexpr size_t kUnlimited = 99;
  static const std::vector<CommandShape> all = {
      {{"ls"}, {}, 1},
      {{"tree"}, {}, 1},
      {{"stat"}, {"/f.md"}, kUnlimited},
      {{"glob"}, {"*.md"}, 2},
      {{"cat"}, {"/f.md"}, kUnlimited},
      {{"grep"}, {"x"}, 2},
      {{"write"}, {"/f.md"}, 2},
      {{"mkdir"}, {"/new"}, kUnlimited},
      {{"touch"}, {"/new"}, kUnlimited},
      {{"rm"}, {"/f.md"}, kUnlimited},
      {{"mv"}, {"/f.md", "/new"}, 2},
      {{"cp"}, {"/f.md", "/new"}, 2},
      {{"stats"}, {}, 0},
      {{"locks"}, {}, 1},
      {{"monitoring", "alerts"}, {}, 0},
      {{"monitoring", "dashboard"}, {}, 0},
      {{"cache", "stats"}, {}, 0},
      {{"cache", "on"}, {}, 0},
      {{"cache", "off"}, {}, 0},
      {{"cache", "flush"}, {}, 0},
      {{"cache", "invalidate"}, {"/f.md"}, 1},
      {{"cache", "verify"}, {}, 1},
      {{"cache", "top"}, {}, 1},
      {{"cache", "warm"}, {}, 1},
      {{"cache", "purge"}, {"--account", "x"}, 0},
      {{"disk", "list"}, {}, 0},
      {{"disk", "drain"}, {"/d"}, 1},
      {{"disk", "attach"}, {"/d"}, 1},
      {{"config", "check"}, {}, 1},
      {{"config", "schema"}, {}, 0},
      {{"config", "keys"}, {}, 0},
      {{"mount"}, {"/new"}, 1},
      {{"serve"}, {}, 0},
      {{"config", "show"}, {}, 0},
      {{"doctor"}, {}, 0},
      {{"tour"}, {}, 0},
      {{"shell"}, {}, 0},
      {{"version"}, {}, 0},
      {{"completion"}, {"bash"}, 1},
  };
  return all;
}

class Misuse : public CommandLineTest {
 protected:
  void SetUp() override { dir_.write("f.md", "kept\n"); }

  void expect_usage_error(Arguments arguments, const std::string& part) {
    std::string command_line;
    for (const std::string& argument : arguments) command_line += argument + " ";
    const Outcome outcome = ragfs(arguments);
    EXPECT_EQ(outcome.code, 2) << command_line << outcome.out << outcome.err;
    EXPECT_EQ(outcome.out, "") << command_line;
    EXPECT_TRUE(contains(outcome.err, part)) << command_line << outcome.err;
    EXPECT_TRUE(contains(outcome.err, "--help")) << command_line << outcome.err;
    arguments.emplace_back("--json");
    const auto error = nlohmann::json::parse(ragfs(arguments).err, nullptr, false);
    ASSERT_FALSE(error.is_discarded()) << command_line << "the error is not JSON";
    EXPECT_EQ(error["error"]["exit_code"], 2) << command_line;
    EXPECT_EQ(dir_.read("f.md"), "kept\n") << command_line;
    EXPECT_FALSE(std::filesystem::exists(dir_.file("new"))) << command_line;
  }
  static Arguments concat(Arguments first, const Arguments& second) {
    first.insert(first.end(), second.begin(), second.end());
    return first;
  }
};

TEST_F(Misuse, ReportsUnknownOption) {
  for (const CommandShape& shape : shapes()) {
    expect_usage_error(concat(concat(shape.name, shape.required_args), {"--no-such-option"}), "--no-such-option");
  }
}

TEST_F(Misuse, ReportsMissingArgument) {
  for (const CommandShape& shape : shapes()) {
    if (shape.required_args.empty()) continue;
    Arguments too_few = shape.name;
    if (!shape.required_args[0].starts_with("--")) {
      too_few.insert(too_few.end(), shape.required_args.begin(), shape.required_args.end() - 1);
    }
    expect_usage_error(too_few, "is required");
  }
}

TEST_F(Misuse, ReportsFirstExtraArgument) {
  for (const CommandShape& shape : shapes()) {
    if (shape.max_positionals > 9) continue;
    Arguments too_many = concat(shape.name, shape.required_args);
    while (too_many.size() < shape.name.size() + shape.max_positionals) too_many.emplace_back("/f.md");
    too_many.emplace_back("one_too_many");
    expect_usage_error(too_many, "one_too_many");
  }
}

TEST_F(Misuse, ReportsInvalidNumber) {
  for (const Arguments& command : std::vector<Arguments>{{"tree", "--levels"},
                                                         {"tree", "--limit"},
                                                         {"glob", "*", "--limit"},
                                                         {"grep", "x", "--limit"},
                                                         {"grep", "x", "--after"},
                                                         {"cat", "/f.md", "--size"},
                                                         {"tour", "--max-files"}}) {
    for (const char* number : {"many", "-1", "1.5", ""}) {
      expect_usage_error(concat(command, {number}), command[command.size() - 1]);
    }
  }
}

TEST_F(Misuse, ReportsInvalidPattern) {
  const Outcome outcome = ragfs({"grep", "(", "/"});
  EXPECT_EQ(outcome.code, 2) << outcome.err;
  EXPECT_TRUE(contains(outcome.err, "(")) << outcome.err;
  EXPECT_EQ(outcome.out, "");
}

}  // namespace
}  // namespace ragfs::test
