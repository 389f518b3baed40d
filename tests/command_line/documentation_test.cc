// Tests the generated documentation, help texts, JSON output, exit codes and shell completion. The list of commands
// comes from the program, so a new command is covered automatically.
#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <nlohmann/json.hpp>
#include <set>

#include "tests/support/build_paths.h"

#include "tests/command_line/program.h"

namespace ragfs::test {
namespace {

using nlohmann::json;
using Words = std::vector<std::string>;

std::string generate_page(const char* format) {
  const Outcome outcome = run({"page", format});
  EXPECT_EQ(outcome.code, 0) << outcome.err;
  return outcome.out;
}

std::string read_source_file(const std::string& name) {
  std::ifstream in(source_file(name));
  std::stringstream text;
  text << in.rdbuf();
  return text.str();
}

// Returns the names of all commands, such as "cache stats", from the headings of the Markdown page.
std::vector<std::string> all_commands() {
  std::vector<std::string> names;
  std::stringstream lines(generate_page("markdown"));
  std::string line;
  while (std::getline(lines, line)) {
    if (line.starts_with("## ragfs ")) names.push_back(line.substr(9));
  }
  return names;
}

Words split(const std::string& text) {
  Words words;
  std::stringstream in(text);
  std::string word;
  while (in >> word) words.push_back(word);
  return words;
}

TEST(CommandPages, CheckedInPagesAreUpToDate) {
  const std::string checked_in = read_source_file("docs/reference/cli.md");
  const std::string marker = "<!-- commands: made by `ragfs page markdown` -->\n";
  const size_t pos = checked_in.find(marker);
  ASSERT_NE(pos, std::string::npos);
  EXPECT_TRUE(checked_in.substr(pos + marker.size()) == generate_page("markdown"))
      << "replace the text after the marker in docs/reference/cli.md with the output of: build/debug/ragfs page "
         "markdown";
  EXPECT_TRUE(read_source_file("docs/reference/ragfs.1") == generate_page("man"))
      << "run: build/debug/ragfs page man > docs/reference/ragfs.1";
}

TEST(CommandPages, EveryCommandHasHelpWithExamples) {
  const std::vector<std::string> names = all_commands();
  ASSERT_GT(names.size(), 25U);
  for (const std::string& name : names) {
    Words command = split(name);
    command.emplace_back("--help");
    const Outcome outcome = run(command);
    EXPECT_EQ(outcome.code, 0) << name;
    EXPECT_EQ(outcome.err, "") << name;
    EXPECT_TRUE(contains(outcome.out, "examples") && contains(outcome.out, "\n  ")) << name << "\n" << outcome.out;
    Words help_command = split(name);
    help_command.insert(help_command.begin(), "help");
    EXPECT_EQ(run(help_command).out, outcome.out) << "help " << name;
  }
  EXPECT_EQ(run({"help"}).out, run({"--help"}).out);
  for (const char* group : {"cache", "disk", "config"}) EXPECT_EQ(run({group, "--help"}).code, 0) << group;
}

class CommandJson : public CommandLineTest {
 protected:
  void SetUp() override {
    dir_.write("d/f.md", "content\n");
    dir_.write("d/g.md", "more\n");
  }
};

// Sample arguments for each command. tests/http checks the JSON of `serve` and of `disk`, which needs a server.
// tests/fuse checks that of `mount`.
const std::map<std::string, std::string>& sample_arguments() {
  static const std::map<std::string, std::string> all = {
      {"ls", "/d"},
      {"tree", "/"},
      {"stat", "/d/f.md"},
      {"glob", "**/*.md"},
      {"cat", "/d/f.md"},
      {"grep", "content"},
      {"write", "/w.md text"},
      {"mkdir", "/new"},
      {"touch", "/t.md"},
      {"rm", "/d/g.md"},
      {"mv", "/d/f.md /moved.md"},
      {"cp", "/d/f.md /copy.md"},
      {"import", ". /imported"},
      {"export", "/d ."},
      {"stats", ""},
      {"locks", "/d"},
      {"monitoring alerts", ""},
      {"monitoring dashboard", ""},
      {"cache stats", ""},
      {"cache off", ""},
      {"cache on", ""},
      {"cache flush", ""},
      {"cache invalidate", "/d"},
      {"cache verify", ""},
      {"cache top", ""},
      {"cache warm", ""},
      {"cache purge", "--account d"},
      {"disk list", ""},
      {"disk drain", ""},
      {"disk attach", ""},
      {"backup verify", ""},
      {"backup restore", ""},
      {"backup take-over", ""},
      {"backup empty-trash", ""},
      {"config check", ""},
      {"config show", ""},
      {"config schema", ""},
      {"config keys", ""},
      {"mount", ""},
      {"serve", ""},
      {"doctor", ""},
      {"tour", ""},
      {"shell", ""},
      {"version", ""},
      {"completion", "fish"},
  };
  return all;
}

TEST_F(CommandJson, EveryCommandPrintsOneJsonDocument) {
  const std::vector<std::string> names = all_commands();
  const TempDir outside;
  EXPECT_EQ(std::set<std::string>(names.begin(), names.end()).size(), sample_arguments().size());
  for (const std::string& name : names) {
    if (name == "serve" || name == "mount" || name.starts_with("disk ")) continue;
    if (name.starts_with("backup ") && name != "backup empty-trash") continue;  // see tests/mirror
    const auto arguments = sample_arguments().find(name);
    ASSERT_NE(arguments, sample_arguments().end()) << name << " has no example in this test";
    std::filesystem::remove_all(dir_.file("new"));
    SetUp();
    Words command = split(name + " " + arguments->second);
    std::ranges::replace(command, std::string("."), outside.path());
    command.emplace_back("--json");
    const bool needs_process = name == "stats" || name.starts_with("cache ");
    const Outcome outcome = needs_process ? shell(name + " " + arguments->second + " --json\n")
                                          : ragfs(command, {.input = name == "shell" ? "stat /d\n" : ""});
    EXPECT_EQ(outcome.code, 0) << name << ": " << outcome.err;
    EXPECT_FALSE(json::parse(outcome.out, nullptr, false).is_discarded()) << name << ": " << outcome.out;
  }
}

class ExitCodes : public CommandLineTest {
 protected:
  std::string config_with(const std::string& cache) {
    dir_.write("tree/f.md", "content\n");
    dir_.write("other/g.md", "content\n");
    dir_.write("ragfs.yaml",
               "storage:\n  agfs:\n    mounts:\n      - {path: /a, type: localfs, local_dir: tree}\n"
               "      - {path: /b, type: localfs, local_dir: other}\n    cache: " +
                   cache + "\n");
    return dir_.file("ragfs.yaml");
  }
};

TEST_F(ExitCodes, EveryDocumentedCodeIsReturned) {
  const std::string good = config_with("{provider: embedded}");
  dir_.write("denied", "secret\n");
  ASSERT_EQ(::chmod(dir_.file("denied").c_str(), 0), 0);
  std::map<int, Outcome> seen;
  const auto expect_code = [&](int code, const Outcome& outcome) {
    EXPECT_EQ(outcome.code, code) << outcome.out << outcome.err;
    if (code > 0) {
      EXPECT_TRUE(outcome.err.starts_with("ragfs: ")) << code << ": " << outcome.err;
    }
    seen[outcome.code] = outcome;
  };
  expect_code(0, run({"-c", good, "ls", "/a"}));
  expect_code(1, run({"-c", good, "cat", "/a/absent.md"}));
  expect_code(2, run({"-c", good, "cat"}));
  expect_code(4, ragfs({"cat", "/denied"}, {.as_nobody = true}));
  expect_code(5, run({"-c", good, "write", "/a/x.md", "--from", "/nowhere"}));
  expect_code(7, ragfs({"--timeout", "0.000001", "tree"}));
  expect_code(8, run({"-c", good, "mkdir", "/a"}));
  expect_code(9, run({"-c", config_with("{enabled: false}"), "cache", "verify"}));
  expect_code(3, run({"-c", config_with("{provider: memcached}"), "ls"}));
  expect_code(
      6,
      run({"-c", config_with("{provider: redis, failure_mode: strict, redis: {endpoints: [\"redis://127.0.0.1:1\"]}}"),
           "cat", "/a/f.md"}));
  // The documented table has exactly these codes.
  for (int code = 0; code < 10; ++code) {
    EXPECT_TRUE(seen.contains(code)) << code;
    EXPECT_TRUE(contains(generate_page("markdown"), "\n| " + std::to_string(code) + " | ")) << code;
  }
  EXPECT_FALSE(contains(generate_page("markdown"), "\n| 10 | "));
}

class Completion : public CommandLineTest {
 protected:
  void SetUp() override {
    dir_.write("docs/one.md", "one\n");
    dir_.write("docs/two.md", "two\n");
    dir_.write("data.md", "x\n");
  }
  // Returns the completions that bash offers for the last word of `line`.
  std::set<std::string> completions(const std::string& line) const {
    std::string words;
    for (const std::string& word : split(line)) words += "'" + word + "' ";
    if (line.ends_with(' ')) words += "''";
    const std::string script = "ragfs() { \"$RAGFS\" \"$@\"; }; source <(ragfs completion bash)\nCOMP_WORDS=(" + words +
                               ")\nCOMP_CWORD=$((${#COMP_WORDS[@]} - 1))\n"
                               "compopt() { :; }\n_ragfs\nprintf '%s\\n' \"${COMPREPLY[@]}\"\n";
    dir_.write("script.sh", script);
    const std::string command = "cd '" + dir_.path() + "' && RAGFS='" + built_program("ragfs") + "' bash script.sh";
    FILE* pipe = ::popen(command.c_str(), "r");
    std::set<std::string> out;
    std::array<char, 4096> buffer{};
    while (::fgets(buffer.data(), buffer.size(), pipe) != nullptr) {
      std::string text = buffer.data();
      text.pop_back();
      if (!text.empty()) out.insert(text);
    }
    EXPECT_EQ(::pclose(pipe), 0);
    return out;
  }
};

TEST_F(Completion, QuotesStoredNames) {
  dir_.write("odd/a b;c", "x\n");
  EXPECT_EQ(completions("ragfs --root . cat /odd/a"), std::set<std::string>{R"(/odd/a\ b\;c)"});
}

TEST_F(Completion, CompletesCommandsOptionsAndPaths) {
  const std::set<std::string> first = completions("ragfs ");
  for (const std::string& name : all_commands()) {
    const Words words = split(name);
    EXPECT_TRUE(first.contains(words[0])) << name;
    if (words.size() > 1) {
      EXPECT_TRUE(completions("ragfs " + words[0] + " ").contains(words[1])) << name;
    }
  }
  EXPECT_TRUE(completions("ragfs --ro").contains("--root"));
  EXPECT_EQ(completions("ragfs --durability none "), first);
  EXPECT_TRUE(completions("ragfs tree --le").contains("--levels"));
  EXPECT_TRUE(completions("ragfs cache purge --ac").contains("--account"));
  EXPECT_TRUE(completions("ragfs cache top --nu").contains("--number"));
  const std::string root = "ragfs --root " + dir_.path() + " ";
  EXPECT_EQ(completions(root + "cat /d"), (std::set<std::string>{"/data.md", "/docs/"}));
  EXPECT_EQ(completions(root + "cat /docs/"), (std::set<std::string>{"/docs/one.md", "/docs/two.md"}));
  EXPECT_EQ(completions(root + "cat /nowhere/"), std::set<std::string>());
  EXPECT_EQ(completions("ragfs config check da"), std::set<std::string>{"data.md"});
  EXPECT_EQ(completions("ragfs completion "), (std::set<std::string>{"bash", "fish", "zsh"}));
}

TEST_F(Completion, NamesEveryCommandInEveryShell) {
  for (const char* shell : {"bash", "zsh", "fish"}) {
    const std::string script = run({"completion", shell}).out;
    for (const std::string& name : all_commands()) EXPECT_TRUE(contains(script, split(name).back())) << shell << name;
  }
}

}  // namespace
}  // namespace ragfs::test
