// Regression tests for bugs that similar systems have had, run on every backend.
#include <algorithm>

#include "tests/contract/backend_contract.h"

namespace ragfs::contract {
namespace {

RAGFS_BACKEND_SUITE(CaseA07);
RAGFS_BACKEND_SUITE(CaseA11);
RAGFS_BACKEND_SUITE(CaseA13);
RAGFS_BACKEND_SUITE(CaseA23);
RAGFS_BACKEND_SUITE(CaseA31);
RAGFS_BACKEND_SUITE(CaseA32);
RAGFS_BACKEND_SUITE(CaseA40);
RAGFS_BACKEND_SUITE(CaseA41);
RAGFS_BACKEND_SUITE(CaseB13);
RAGFS_BACKEND_SUITE(CaseB22);
RAGFS_BACKEND_SUITE(CaseD16);
RAGFS_BACKEND_SUITE(CaseD31);
RAGFS_BACKEND_SUITE(CaseD34);
RAGFS_BACKEND_SUITE(CaseD44);

// Reported: "parent directory does not exist", or an empty listing of the parent although the child was readable.
TEST_P(CaseA07, ParentsExistWhileAChildDoes) {
  ASSERT_EQ(kind(fs().ensure_parent_dirs(ctx, P("/a/b/c.md"), 0755)), "ok");
  put("/a/b/c.md", "x");
  EXPECT_TRUE(fs().stat(ctx, P("/a"))->is_dir());
  EXPECT_TRUE(fs().stat(ctx, P("/a/b"))->is_dir());
  EXPECT_EQ(names("/"), std::set<std::string>{"a"});
  EXPECT_EQ(names("/a"), std::set<std::string>{"b"});
  put("/a/b/d.md", "y");
  ASSERT_EQ(kind(fs().remove(ctx, P("/a/b/c.md"))), "ok");
  ASSERT_EQ(kind(fs().remove(ctx, P("/a/b/d.md"))), "ok");
  EXPECT_EQ(kind(fs().stat(ctx, P("/a/b"))), fs().traits().has_implicit_directories() ? "not_found" : "ok");
}

class CaseA08 : public BackendContract {
 protected:
  // Copies like `ragfs cp -r`, then checks that each copy contains "/from/" followed by its name.
  void copy_all(std::string_view from, std::string_view to, const std::set<std::string>& files) {
    std::vector<Path> sources;
    std::vector<Path> targets;
    for (const std::string& name : files) {
      sources.push_back(*Path::join(P(from), name));
      targets.push_back(*Path::join(P(to), name));
    }
    std::vector<CopyItem> items;
    for (size_t i = 0; i < sources.size(); ++i) items.push_back({sources[i], targets[i]});
    for (const Result<WriteResult>& copied : fs().copy_many(ctx, items)) ASSERT_EQ(kind(copied), "ok");
    const std::vector<PathView> paths(targets.begin(), targets.end());
    const std::vector<Result<Bytes>> contents = fs().read_many(ctx, paths);
    for (size_t i = 0; i < paths.size(); ++i) {
      ASSERT_EQ(contents[i]->str(), "/from/" + std::string(paths[i].name()));
    }
  }
};
// S3 takes several requests for each file.
INSTANTIATE_TEST_SUITE_P(Backends, CaseA08, ::testing::ValuesIn(all_backends()), [](const auto& info) {
  return info.param.name == "s3fs_INTEGRATION" ? info.param.name + "_FULL" : info.param.name;
});

// Reported: a move worked from a listing that was limited to 1,000 entries and lost the rest.
TEST_P(CaseA08, LargeDirectoriesAreMovedCopiedAndRemovedCompletely) {
  const auto glob = [&](std::string_view path, std::string_view pattern) {
    const auto page = fs().glob(ctx, P(path), pattern, {.show_hidden = true});
    std::set<std::string> found;
    for (const GlobEntry& entry : page->entries) found.insert(entry.name);
    return found;
  };
  for (const size_t count : {999, 1000, 1001, 2500}) {
    if (GetParam().remote && count != 1001 && std::getenv("RAGFS_TEST_FULL") == nullptr) continue;
    SCOPED_TRACE(count);
    make_dir("/from");
    std::set<std::string> expected;
    std::vector<std::string> paths;
    for (size_t i = 0; i < count; ++i) {
      const std::string name = (i % 10 == 0 ? ".hidden-" : "f-") + std::to_string(i);
      expected.insert(name);
      paths.push_back("/from/" + name);
    }
    std::vector<WriteItem> items;
    for (const std::string& path : paths) items.push_back({P(path), path});
    for (const Result<WriteResult>& written : fs().write_many(ctx, items)) ASSERT_EQ(kind(written), "ok");
    ASSERT_EQ(names("/from"), expected);
    ASSERT_EQ(kind(fs().rename(ctx, P("/from"), P("/to"))), "ok");
    EXPECT_EQ(kind(fs().stat(ctx, P("/from"))), "not_found");
    ASSERT_EQ(names("/to"), expected);
    EXPECT_EQ(fs().tree(ctx, P("/to"), {.show_hidden = true})->size(), count);
    EXPECT_EQ(glob("/to", "*"), expected);
    EXPECT_EQ(glob("/", "to/**/*"), expected);
    copy_all("/to", "/copy", expected);
    ASSERT_EQ(kind(fs().remove_all(ctx, P("/to"))), "ok");
    EXPECT_EQ(kind(fs().stat(ctx, P("/to"))), "not_found");
    EXPECT_EQ(names("/copy"), expected);
    ASSERT_EQ(kind(fs().remove_all(ctx, P("/copy"))), "ok");
  }
}

TEST_P(CaseA11, MkdirReportsErrors) {
  make_dir("/d");
  put("/f", "x");
  EXPECT_EQ(kind(fs().mkdir(ctx, P("/d"), 0755)), "already_exists");
  EXPECT_EQ(kind(fs().mkdir(ctx, P("/f"), 0755)), "already_exists");
  EXPECT_EQ(kind(fs().mkdir(ctx, P("/"), 0755)), "already_exists");
  EXPECT_EQ(kind(fs().mkdir(ctx, P("/no/d"), 0755)), missing_parent_result());
  EXPECT_EQ(kind(fs().mkdir(ctx, P("/f/d"), 0755)), "not_a_directory");
  EXPECT_EQ(kind(fs().mkdir(ctx, P("/f/d/e"), 0755)), "not_a_directory");
  EXPECT_EQ(get("/f"), "x");
}

// Paths are validated when they are parsed, so a backend never receives one that escapes its root.
TEST_P(CaseA13, RejectsPathsThatEscapeTheRoot) {
  put("/f", "x");
  for (const std::string_view raw : {"/..", "/../etc/passwd", "/a/../../etc", "..", "/f/..", "/./.."}) {
    EXPECT_EQ(kind(Path::parse(raw)), "invalid_path") << raw;
    EXPECT_FALSE(PathView::is_normal(raw)) << raw;
  }
  EXPECT_EQ(kind(Path::parse(std::string_view("/a\0b", 4))), "invalid_path");
  for (const std::string_view raw : {"//f", "/./f", "f", "/f/", "/f/."}) {
    EXPECT_EQ(fs().read(ctx, *Path::parse(raw), 0, 0)->view(), "x") << raw;
  }
  put("/..f", "dots are fine in names");
  EXPECT_EQ(get("/..f"), "dots are fine in names");
  EXPECT_EQ(get("/..."), "<not_found>");
}

TEST_P(CaseA23, BinaryContentRoundTrips) {
  std::string all_bytes;
  for (int byte = 0; byte < 256; ++byte) all_bytes += static_cast<char>(byte);
  const std::vector<std::string> contents = {std::string("\xff\x00\x80\x61", 4),
                                             "",
                                             "x",
                                             std::string(1, '\0'),
                                             "\xed\xa0\x80",
                                             "\xed\xbf\xbf",
                                             "line\r\nline\n\n",
                                             all_bytes};
  for (const std::string& content : contents) {
    put("/f", content);
    EXPECT_EQ(get("/f"), content);
    EXPECT_EQ(fs().read(ctx, P("/f"), 0, 0)->view(), content);
    EXPECT_EQ(fs().stat(ctx, P("/f"))->size, content.size());
    ASSERT_EQ(kind(fs().write(ctx, P("/f"), content, 0, WriteFlag::append)), "ok");
    EXPECT_EQ(get("/f"), content + content);
    ASSERT_EQ(kind(fs().copy(ctx, P("/f"), P("/g"))), "ok");
    EXPECT_EQ(get("/g"), content + content);
    ASSERT_TRUE(*fs().compare_and_write(ctx, P("/g"), content + content, content));
    EXPECT_EQ(get("/g"), content);
  }
}

// Reported: names derived from Chinese headings exceeded 255 bytes.
TEST_P(CaseA31, NamesOf255BytesWorkInEveryOperation) {
  const size_t longest = GetParam().max_name_bytes;
  std::string cjk;
  while (cjk.size() < longest) cjk += "\xe4\xb8\xad";  // 3 bytes per character
  for (const std::string& name : {std::string(longest, 'n'), cjk, std::string(longest - 5, 'n') + ".lock"}) {
    ASSERT_EQ(name.size(), longest);
    const std::string path = "/" + name;
    put(path, "one");
    put(path, "two");
    ASSERT_EQ(kind(fs().write(ctx, P(path), "3", 0, WriteFlag::append)), "ok");
    ASSERT_EQ(kind(fs().write(ctx, P(path), "four", 0, WriteFlag::truncate)), "ok");
    ASSERT_TRUE(*fs().compare_and_write(ctx, P(path), "four", "five"));
    EXPECT_EQ(get(path), "five");
    EXPECT_EQ(names("/"), std::set<std::string>{name});
    make_dir("/d");
    ASSERT_EQ(kind(fs().copy(ctx, P(path), P("/d" + path))), "ok");
    ASSERT_EQ(kind(fs().rename(ctx, P(path), P("/d" + path))), "ok");
    ASSERT_EQ(kind(fs().write(ctx, P("/d" + path), "x", 0, WriteFlag::create_new)), "already_exists");
    EXPECT_EQ(get("/d" + path), "five");
    ASSERT_EQ(kind(fs().remove_all(ctx, P("/d"))), "ok");
    make_dir("/e");  // with versioning, MinIO cannot give the name of a removed file to a directory
    make_dir("/e" + path);
    ASSERT_EQ(kind(fs().remove(ctx, P("/e" + path))), "ok");
    ASSERT_EQ(kind(fs().remove(ctx, P("/e"))), "ok");
  }
}

TEST_P(CaseA31, RejectsTooLongNamesAndPaths) {
  std::string cjk;
  for (int i = 0; i < 86; ++i) cjk += "\xe4\xb8\xad";
  EXPECT_EQ(kind(Path::parse("/" + cjk)), "invalid_path");
  EXPECT_EQ(kind(Path::parse("/" + std::string(256, 'n'))), "invalid_path");
  EXPECT_EQ(kind(Path::join(PathView(), std::string(256, 'n'))), "invalid_path");
  std::string deep;
  while (deep.size() + 2 <= 4095) deep += "/p";
  ASSERT_EQ(deep.size(), 4094U);
  EXPECT_EQ(kind(Path::parse(deep + "/p")), "invalid_path");
  if (GetParam().max_path_bytes < deep.size()) {
    EXPECT_EQ(kind(fs().write(ctx, P(deep), "x", 0, WriteFlag::create)), "invalid_path");
    EXPECT_TRUE(names("/").empty());
    deep.resize(GetParam().max_path_bytes);
  }
  // The longest allowed path works.
  const auto parents = fs().ensure_parent_dirs(ctx, P(deep), 0755);
  ASSERT_TRUE(parents.has_value()) << parents.error().text();
  put(deep, "deep");
  EXPECT_EQ(get(deep), "deep");
  ASSERT_EQ(kind(fs().remove_all(ctx, P("/p"))), "ok");
  EXPECT_TRUE(names("/").empty());
}

TEST_P(CaseA32, NamesAreBytes) {
  std::set<std::string> unusual = {
      "caf\xc3\xa9",   // NFC
      "cafe\xcc\x81",  // NFD of the same letter
      "\xff\xfe",
      "a\xff",
      " leading",
      "trailing ",
      "back\\slash",
      "new\nline",
      "tab\t",
      "*",
      "?",
      "[a]",
      "-rf",
      "~",
      "\xe4\xb8\xad\xe6\x96\x87 name.md",
      "...",
      ".ragfs-tmp-mine",
      ".ragfs-tmp-",
      "100%",
      "%41",
      "!41",
      "C++ & C#.md",
      "a+b",
      "a b",
      "what?#top",
      "README",
      "readme",
      "x_",
      "xy",
  };
  if (GetParam().utf8_names) {
    for (const std::string name : {"\xff\xfe", "a\xff"}) {
      EXPECT_EQ(kind(fs().create(ctx, P("/" + name))), "invalid_path");
      EXPECT_EQ(kind(fs().stat(ctx, P("/" + name))), "not_found");
      unusual.erase(name);
    }
  }
  for (const std::string& name : unusual) put("/" + name, "content of " + name);
  EXPECT_EQ(names("/"), unusual);
  for (const std::string& name : unusual) {
    EXPECT_EQ(get("/" + name), "content of " + name);
    EXPECT_EQ(fs().stat(ctx, P("/" + name))->name, name);
  }
  for (const std::string& name : unusual) EXPECT_EQ(kind(fs().remove(ctx, P("/" + name))), "ok");
  EXPECT_TRUE(names("/").empty());
}

// A delayed write into a removed tree must not recreate the tree.
TEST_P(CaseA40, WritesBelowARemovedTreeDoNotRecreateIt) {
  ASSERT_EQ(kind(fs().ensure_parent_dirs(ctx, P("/t/sub/f"), 0755)), "ok");
  put("/t/sub/f", "x");
  ASSERT_EQ(kind(fs().remove_all(ctx, P("/t"))), "ok");
  EXPECT_EQ(kind(fs().write(ctx, P("/t/sub/f"), "late", 0, WriteFlag::create)), missing_parent_result());
  if (GetParam().implicit_parents) return;  // a delayed write is indistinguishable from a new one
  EXPECT_EQ(kind(fs().write(ctx, P("/t/sub/f"), "late", 0, WriteFlag::append)), "not_found");
  EXPECT_EQ(kind(fs().create(ctx, P("/t/sub/g"))), "not_found");
  EXPECT_EQ(kind(fs().touch(ctx, P("/t/sub/g"))), "not_found");
  EXPECT_EQ(kind(fs().mkdir(ctx, P("/t/sub"), 0755)), "not_found");
  put("/other", "x");
  EXPECT_EQ(kind(fs().rename(ctx, P("/other"), P("/t/sub/g"))), "not_found");
  EXPECT_EQ(kind(fs().replace(ctx, P("/other"), P("/t/sub/g"))), "not_found");
  EXPECT_EQ(names("/"), std::set<std::string>{"other"});
}

TEST_P(CaseA41, FilesOfZeroToFourBytes) {
  for (size_t size = 0; size <= 4; ++size) {
    const std::string content = std::string("OVE1").substr(0, size);
    put("/f", content);
    EXPECT_EQ(get("/f"), content);
    EXPECT_EQ(fs().read(ctx, P("/f"), 0, 4)->view(), content);
    EXPECT_EQ(fs().read(ctx, P("/f"), 1, 4)->view(), size > 1 ? content.substr(1) : "");
    ASSERT_EQ(kind(fs().copy(ctx, P("/f"), P("/g"))), "ok");
    EXPECT_EQ(get("/g"), content);
  }
}

// Reported: sizes overflowed at 2 and 4 GiB.
TEST_P(CaseB13, SizesAndOffsetsPast32Bits) {
  put("/f", "start");
  constexpr uint64_t kGiB = 1ULL << 30;
  for (const uint64_t size : {2 * kGiB - 1, 2 * kGiB, 4 * kGiB + 1}) {
    SCOPED_TRACE(size);
    if (!GetParam().sparse_files) {
      EXPECT_EQ(kind(fs().truncate(ctx, P("/f"), 4 * kGiB + size)), GetParam().too_large_error);
      EXPECT_EQ(get("/f"), "start");
      continue;
    }
    ASSERT_EQ(kind(fs().truncate(ctx, P("/f"), 5)), "ok");
    ASSERT_EQ(kind(fs().truncate(ctx, P("/f"), size)), "ok");
    EXPECT_EQ(fs().stat(ctx, P("/f"))->size, size);
    auto written = fs().write(ctx, P("/f"), "END", size, WriteFlag::none);
    ASSERT_EQ(kind(written), "ok");
    EXPECT_EQ(written->meta.size, size + 3);
    EXPECT_EQ(fs().read(ctx, P("/f"), size - 1, 0)->view(), std::string("\0END", 4));
    EXPECT_EQ(fs().read(ctx, P("/f"), size + 1, 1)->view(), "N");
    EXPECT_EQ(fs().read(ctx, P("/f"), size + 3, 0)->view(), "");
    ASSERT_EQ(kind(fs().write(ctx, P("/f"), "!", 0, WriteFlag::append)), "ok");
    EXPECT_EQ(fs().read(ctx, P("/f"), size, 100)->view(), "END!");
    EXPECT_EQ(fs().read(ctx, P("/f"), 0, 6)->view(), std::string("start\0", 6));
  }
}

TEST_P(CaseB22, DistinguishesEmptyFileEmptyDirectoryAndMissingPath) {
  put("/empty", "");
  make_dir("/dir");
  EXPECT_EQ(get("/empty"), "");
  EXPECT_EQ(fs().stat(ctx, P("/empty"))->size, 0U);
  EXPECT_EQ(kind(fs().read_dir(ctx, P("/empty"))), "not_a_directory");
  EXPECT_EQ(get("/dir"), "<is_a_directory>");
  EXPECT_EQ(fs().read_dir(ctx, P("/dir"))->size(), 0U);
  EXPECT_EQ(get("/absent"), "<not_found>");
  EXPECT_EQ(kind(fs().read_dir(ctx, P("/absent"))), "not_found");
}

TEST_P(CaseD16, CreatedFileIsVisibleAfterAMiss) {
  EXPECT_FALSE(*fs().exists(ctx, P("/f")));
  EXPECT_EQ(kind(fs().stat(ctx, P("/f"))), "not_found");
  put("/f", "x");
  EXPECT_TRUE(*fs().exists(ctx, P("/f")));
  EXPECT_EQ(names("/"), std::set<std::string>{"f"});
  EXPECT_EQ(get("/f"), "x");
}

// Rename has the same semantics on every backend.
TEST_P(CaseD31, FilesReplaceFiles) {
  put("/a", "new");
  put("/b", "old");
  EXPECT_EQ(kind(fs().rename(ctx, P("/a"), P("/b"))), "ok");
  EXPECT_EQ(get("/a"), "<not_found>");
  EXPECT_EQ(get("/b"), "new");
  EXPECT_EQ(kind(fs().rename(ctx, P("/b"), P("/b"))), "ok");
  EXPECT_EQ(get("/b"), "new");
  EXPECT_EQ(kind(fs().rename(ctx, P("/no"), P("/b"))), "not_found");
  EXPECT_EQ(kind(fs().rename(ctx, P("/no"), P("/no"))), "not_found");
  if (!GetParam().implicit_parents) {
    EXPECT_EQ(kind(fs().rename(ctx, P("/b"), P("/no/b"))), "not_found");
  }
  EXPECT_EQ(kind(fs().rename(ctx, P("/b/below"), P("/c"))), "not_found");
  put("/c", "x");
  EXPECT_EQ(kind(fs().rename(ctx, P("/b"), P("/c/below"))), "not_a_directory");
  EXPECT_EQ(get("/b"), "new");
}

TEST_P(CaseD31, DirectoriesReplaceOnlyEmptyDirectories) {
  ASSERT_EQ(kind(fs().ensure_parent_dirs(ctx, P("/d/sub/f"), 0755)), "ok");
  put("/d/sub/f", "moved");
  make_dir("/empty");
  make_dir("/full");
  put("/full/f", "kept");
  EXPECT_EQ(kind(fs().rename(ctx, P("/d"), P("/full"))), "directory_not_empty");
  EXPECT_EQ(get("/full/f"), "kept");
  EXPECT_EQ(kind(fs().rename(ctx, P("/d"), P("/full/f"))), "not_a_directory");
  EXPECT_EQ(kind(fs().rename(ctx, P("/full/f"), P("/d"))), "is_a_directory");
  EXPECT_EQ(kind(fs().rename(ctx, P("/full/f"), P("/empty"))), "is_a_directory");
  EXPECT_EQ(kind(fs().rename(ctx, P("/d"), P("/empty"))), "ok");
  EXPECT_EQ(get("/empty/sub/f"), "moved");
  EXPECT_EQ(kind(fs().stat(ctx, P("/d"))), "not_found");
  EXPECT_EQ(kind(fs().rename(ctx, P("/empty"), P("/fresh"))), "ok");
  EXPECT_EQ(get("/fresh/sub/f"), "moved");
}

TEST_P(CaseD31, RejectsRenameIntoItselfOrOntoAnAncestor) {
  ASSERT_EQ(kind(fs().ensure_parent_dirs(ctx, P("/d/sub/f"), 0755)), "ok");
  put("/d/sub/f", "x");
  EXPECT_EQ(kind(fs().rename(ctx, P("/d"), P("/d"))), "ok");
  EXPECT_EQ(kind(fs().rename(ctx, P("/d"), P("/d/in"))), "invalid_operation");
  EXPECT_EQ(kind(fs().rename(ctx, P("/d"), P("/d/sub/in"))), "invalid_operation");
  EXPECT_EQ(kind(fs().rename(ctx, P("/d"), P("/d/sub"))), "invalid_operation");
  EXPECT_EQ(kind(fs().rename(ctx, P("/"), P("/d/in"))), "invalid_operation");
  EXPECT_EQ(kind(fs().rename(ctx, P("/"), P("/"))), "ok");
  EXPECT_EQ(kind(fs().rename(ctx, P("/d/sub"), P("/d"))), "directory_not_empty");
  EXPECT_EQ(kind(fs().rename(ctx, P("/d/sub/f"), P("/d"))), "directory_not_empty");
  EXPECT_EQ(kind(fs().rename(ctx, P("/d"), P("/"))), "directory_not_empty");
  EXPECT_EQ(get("/d/sub/f"), "x") << "nothing was lost";
  make_dir("/dd");
  EXPECT_EQ(kind(fs().rename(ctx, P("/d"), P("/dd/in"))), "ok") << "/dd is not within /d";
  EXPECT_EQ(get("/dd/in/sub/f"), "x");
}

TEST_P(CaseD34, RecreatedNamesAreListedOnce) {
  for (int i = 0; i < 20; ++i) {
    put("/f", "x");
    make_dir("/d");
    ASSERT_EQ(kind(fs().remove(ctx, P("/f"))), "ok");
    ASSERT_EQ(kind(fs().remove_all(ctx, P("/d"))), "ok");
  }
  put("/f", "x");
  put("/f", "y");
  make_dir("/d");
  EXPECT_EQ(names("/"), (std::set<std::string>{"d", "f"}));  // names() fails on duplicates
}

TEST_P(CaseD44, AllCallsReportTheSameMtime) {
  for (const WriteFlag flag : {WriteFlag::create, WriteFlag::append, WriteFlag::none, WriteFlag::truncate}) {
    auto written = fs().write(ctx, P("/f"), "content", 0, flag);
    ASSERT_EQ(kind(written), "ok");
    for (int i = 0; i < 3; ++i) {
      EXPECT_EQ(fs().stat(ctx, P("/f"))->mtime_ns, written->meta.mtime_ns);
      EXPECT_EQ(fs().read_file(ctx, P("/f"))->meta.mtime_ns, written->meta.mtime_ns);
      EXPECT_EQ(fs().read_dir(ctx, P("/"))->at(0).mtime_ns, written->meta.mtime_ns);
      EXPECT_EQ(*fs().version(ctx, P("/f")), written->meta.version);
    }
  }
}

}  // namespace
}  // namespace ragfs::contract
