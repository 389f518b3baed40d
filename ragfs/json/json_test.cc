#include "ragfs/json/json.h"

#include <gtest/gtest.h>

#include <nlohmann/json.hpp>
#include <utility>

namespace ragfs {
namespace {

TEST(JsonOutput, InvalidUtf8IsReplacedAndRepeatedInBase64) {
  Json json;
  add_name(json, "valid", "\xc3\xa9");
  add_name(json, "name", "x\xff");
  EXPECT_EQ(dump(json), "{\"valid\":\"\xc3\xa9\",\"name\":\"x\xef\xbf\xbd\",\"name_b64\":\"eP8=\"}");
}

TEST(JsonOutput, LongStringsAreEscapedLikeShortOnes) {
  std::string text = "\xff";
  for (int i = 0; i < 50'000; ++i) text.append(1, static_cast<char>(i % 128)).append("\xc3\xa9");
  std::string joined;
  EXPECT_TRUE(dump_in_pieces(Json(text), "", [&](std::string_view piece) {
    joined += piece;
    return true;
  }));
  EXPECT_TRUE(joined == dump(Json(text)));
}

TEST(JsonOutput, ArrayBufferFillsItsArrayOnly) {
  Json json = {{"path", "\"items\":[]"}, {"other_items", Json::array()}, {"items", Json::array()}, {"count", 2}};
  const std::string empty = dump(json);
  EXPECT_EQ(JsonArrayBuffer().insert_into(empty, "items"), empty);
  JsonArrayBuffer items;
  for (const Json& item : {Json{{"a", 1}}, Json("b")}) {
    items.add(dump(item));
    json["items"].push_back(item);
  }
  EXPECT_EQ(std::move(items).insert_into(empty, "items"), dump(json));
}

}  // namespace
}  // namespace ragfs
