#include "bench/agent_workload.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <filesystem>
#include <fstream>
#include <map>
#include <nlohmann/json.hpp>
#include <random>

#include "ragfs/base/hash.h"

namespace ragfs::bench {
namespace {

constexpr uint32_t kAbstractBytes = 320;
constexpr uint32_t kOverviewBytes = 2'200;
constexpr uint32_t kAppendedBytes = 600;
constexpr size_t kSiblings = 8;
constexpr uint64_t kSessions = 400;
// Intervals, in turns.
constexpr uint64_t kAppendEvery = 5;
constexpr uint64_t kRenameEvery = 500;
constexpr uint64_t kRemoveEvery = 400;
constexpr uint64_t kScanEvery = 300;

std::string initial_of(const std::string& name) {
  const char first = name.empty() ? '_' : static_cast<char>(std::tolower(static_cast<unsigned char>(name.front())));
  return std::string(1, std::isalnum(static_cast<unsigned char>(first)) != 0 ? first : '_');
}

using Pages = std::map<std::string, std::map<std::string, std::vector<std::pair<std::string, uint32_t>>>>;

Pages scan_pages(const std::string& folder) {
  Pages pages;
  for (const auto& entry : std::filesystem::recursive_directory_iterator(folder)) {
    if (!entry.is_regular_file()) continue;
    const std::string name = entry.path().filename().string();
    pages[entry.path().parent_path().filename().string()][initial_of(name)].emplace_back(
        name, static_cast<uint32_t>(entry.file_size()));
  }
  return pages;
}

Pages random_pages(uint64_t seed) {
  constexpr int kPages = 7'425;
  std::mt19937_64 random(seed);
  std::lognormal_distribution<double> size(6.0, 0.6);  // median 400 bytes
  Pages pages;
  for (int i = 0; i < kPages; ++i) {
    const std::string name = fmt::format("{}{}.md", static_cast<char>('a' + random() % 26), i);
    pages[fmt::format("project{:02}", random() % 13)][initial_of(name)].emplace_back(
        name, static_cast<uint32_t>(std::clamp(size(random), 40.0, 20'000.0)));
  }
  return pages;
}

class CallGenerator {
 public:
  CallGenerator(const Tree& tree, uint64_t seed) : tree_(tree), random_(seed) {}

  void add_turn(const Request& request, uint64_t number) {
    const uint64_t root = request.blocks.empty() ? number : request.blocks.front();
    const Directory& directory = pick_directory(root);
    list_ancestors(directory);
    read_siblings(directory);
    const size_t pages = 1 + random_() % 3;
    for (size_t i = 0; i < pages && i < request.blocks.size(); ++i) {
      const uint64_t block = request.blocks[request.blocks.size() - 1 - i];
      read(tree_.files[directory.pages[mix64(block) % directory.pages.size()]].path);
    }
    if (number % kAppendEvery == 0) append_to_session(mix64(root) % kSessions);
    if (number % kRenameEvery == kRenameEvery - 1) rename_random_directory();
    if (number % kRemoveEvery == kRemoveEvery - 1) remove_session(random_() % kSessions);
    if (number % kScanEvery == kScanEvery - 1) scan(directory.project);
  }
  std::vector<Call> take() && { return std::move(calls_); }

 private:
  // Squaring a uniform number skews the choice: the first tenth of the directories gets about a third of the turns.
  const Directory& pick_directory(uint64_t block) const {
    const double uniform = static_cast<double>(mix64(block) >> 11) / static_cast<double>(uint64_t{1} << 53);
    const auto index = static_cast<size_t>(uniform * uniform * static_cast<double>(tree_.directories.size()));
    return tree_.directories[std::min(index, tree_.directories.size() - 1)];
  }
  void list(std::string path) { calls_.push_back({CallKind::list, std::move(path), {}, 0}); }
  void read(const std::string& path) { calls_.push_back({CallKind::read, path, {}, 0}); }

  void list_ancestors(const Directory& directory) {
    list("/");
    for (size_t index = directory.path.find('/', 1); index != std::string::npos;
         index = directory.path.find('/', index + 1)) {
      list(directory.path.substr(0, index));
    }
    list(directory.path);
  }
  void read_siblings(const Directory& directory) {
    const std::vector<uint32_t>& siblings = tree_.projects[directory.project];
    const size_t first = static_cast<size_t>(&directory - tree_.directories.data()) % siblings.size();
    for (size_t i = 0; i < std::min(kSiblings, siblings.size()); ++i) {
      const Directory& sibling = tree_.directories[siblings[(first + i) % siblings.size()]];
      read(tree_.files[sibling.abstract_file].path);
      if (i < 2) read(tree_.files[sibling.overview_file].path);
    }
  }
  static std::string session(uint64_t number) { return fmt::format("/acct/session/s{:03}", number); }
  void append_to_session(uint64_t number) {
    const std::string session_dir = session(number);
    calls_.push_back({CallKind::append, session_dir + "/messages.md", {}, kAppendedBytes});
    calls_.push_back({CallKind::write, session_dir + "/.abstract.md", {}, kAbstractBytes});
    calls_.push_back({CallKind::write, session_dir + "/.overview.md", {}, kOverviewBytes});
    list(session_dir);
    read(session_dir + "/.abstract.md");
    read(session_dir + "/messages.md");
  }
  // Renames a directory and renames it back, so that the paths of later calls stay valid.
  void rename_random_directory() {
    const Directory& directory = tree_.directories[random_() % tree_.directories.size()];
    const std::string moved = directory.path + "-moved";
    calls_.push_back({CallKind::rename_directory, directory.path, moved, 0});
    list(moved);
    calls_.push_back({CallKind::rename_directory, moved, directory.path, 0});
  }
  void remove_session(uint64_t number) { calls_.push_back({CallKind::remove_all, session(number), {}, 0}); }
  void scan(uint32_t project) {
    for (const uint32_t index : tree_.projects[project]) {
      for (const uint32_t page : tree_.directories[index].pages) {
        calls_.push_back({CallKind::scan_read, tree_.files[page].path, {}, 0});
      }
    }
  }

  const Tree& tree_;
  std::mt19937_64 random_;
  std::vector<Call> calls_;
};

}  // namespace

Tree make_tree(const std::string& folder, uint64_t seed) {
  Tree tree;
  const auto add = [&](std::string path, uint32_t size) {
    tree.files.push_back({std::move(path), size});
    tree.bytes += size;
    return static_cast<uint32_t>(tree.files.size() - 1);
  };
  for (auto& [project, groups] : folder.empty() ? random_pages(seed) : scan_pages(folder)) {
    tree.projects.emplace_back();
    for (auto& [initial, pages] : groups) {
      Directory directory;
      directory.path = fmt::format("/acct/resources/{}/{}", project, initial);
      directory.project = static_cast<uint32_t>(tree.projects.size() - 1);
      directory.abstract_file = add(directory.path + "/.abstract.md", kAbstractBytes);
      directory.overview_file = add(directory.path + "/.overview.md", kOverviewBytes);
      std::ranges::sort(pages);
      for (const auto& [name, size] : pages) directory.pages.push_back(add(directory.path + "/" + name, size));
      tree.projects.back().push_back(static_cast<uint32_t>(tree.directories.size()));
      tree.directories.push_back(std::move(directory));
    }
  }
  return tree;
}

std::vector<Request> load_requests(const std::string& file, size_t max_requests, uint64_t seed) {
  std::vector<Request> requests;
  if (file.empty()) {
    // Fifty short conversations are open at a time. Each request adds one block to its conversation.
    std::mt19937_64 random(seed);
    std::vector<Request> open(50);
    for (uint64_t block = 1; requests.size() < max_requests; ++block) {
      Request& chain = open[random() % open.size()];
      if (random() % 6 == 0) chain.blocks.clear();
      chain.blocks.push_back(block);
      requests.push_back(chain);
    }
    return requests;
  }
  std::ifstream lines(file);
  for (std::string line; requests.size() < max_requests && std::getline(lines, line);) {
    const auto row = nlohmann::json::parse(line, nullptr, false);
    if (!row.contains("hash_ids")) continue;
    Request request;
    for (const auto& block : row["hash_ids"]) {
      if (block.is_number_unsigned() && block != 0) request.blocks.push_back(block.get<uint64_t>());
    }
    requests.push_back(std::move(request));
  }
  return requests;
}

std::vector<Call> generate_calls(const Tree& tree, const std::vector<Request>& requests, uint64_t seed) {
  CallGenerator generator(tree, seed);
  for (size_t i = 0; i < requests.size(); ++i) generator.add_turn(requests[i], i);
  return std::move(generator).take();
}

}  // namespace ragfs::bench
