#include "ragfs/config/schema.h"

#include <gtest/gtest.h>

#include <fstream>
#include <nlohmann/json.hpp>
#include <sstream>

#include "ragfs/config.h"
#include "ragfs/config/field_text.h"
#include "ragfs/config/fields.h"
#include "tests/support/build_paths.h"

namespace ragfs {
namespace {

std::string read_source_file(const std::string& name) {
  std::ifstream in(source_file(name));
  std::stringstream out;
  out << in.rdbuf();
  return out.str();
}

TEST(ConfigSchema, CheckedInSchemaIsUpToDate) {
  EXPECT_TRUE(read_source_file("ragfs/config/schema.json") == config_schema_json())
      << "run: build/debug/ragfs config schema > ragfs/config/schema.json";
}

TEST(ConfigSchema, HasExactlyTheKeysOfTheParser) {
  const auto schema = nlohmann::json::parse(config_schema_json());
  Config config;
  config.mounts.emplace_back().backups.emplace_back();
  size_t fields = 0;
  visit_fields(config_section(), &config, "", [&](const std::string& path, const Field&, const void*) {
    const nlohmann::json* current = &schema;
    std::stringstream parts(path);
    for (std::string part; std::getline(parts, part, '.');) {
      const bool list = part.ends_with("[0]");
      if (list) part.resize(part.size() - 3);
      EXPECT_FALSE(current->value("additionalProperties", true)) << path;
      ASSERT_TRUE(current->at("properties").contains(part)) << path;
      current = &current->at("properties").at(part);
      if (list) current = &current->at("items");
    }
    EXPECT_TRUE(current->contains("description")) << path;
    ++fields;
  });
  size_t leaves = 0;
  const std::function<void(const nlohmann::json&)> count_leaves = [&](const nlohmann::json& node) {
    if (node.contains("items") && node["items"].contains("properties")) return count_leaves(node["items"]);
    if (!node.contains("properties")) return void(++leaves);
    for (const auto& child : node["properties"]) count_leaves(child);
  };
  count_leaves(schema);
  EXPECT_EQ(leaves, fields);
}

TEST(ConfigPage, CheckedInPageIsUpToDate) {
  const std::string page = read_source_file("docs/reference/config.md");
  const std::string marker = "<!-- keys: made by `ragfs config keys` -->\n";
  const size_t pos = page.find(marker);
  ASSERT_NE(pos, std::string::npos);
  EXPECT_TRUE(page.substr(pos + marker.size()) == config_as_markdown())
      << "replace the text after the marker with the output of: build/debug/ragfs config keys";
}

}  // namespace
}  // namespace ragfs
