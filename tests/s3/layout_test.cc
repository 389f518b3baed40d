// Tests how s3fs maps paths to keys and how many requests its operations need.
#include <fmt/format.h>
#include <atomic>

#include "tests/s3/s3_fixture.h"

namespace ragfs::s3_test {
namespace {

class S3Layout : public S3Test {
 protected:
  std::string key(const std::string& name) const { return config.prefix + "/" + name; }
};

TEST_F(S3Layout, KeysMatchUpstream) {
  open();
  put("/a b/50%+x.md", "x");
  ASSERT_EQ(kind(fs->mkdir(ctx, P("/d"), 0755)), "ok");
  EXPECT_TRUE(server.has_object(key("a b/50!25!2Bx.md")));
  EXPECT_TRUE(server.has_object(key("d/")));
}

// Some stores ignore encoding-type=url.
TEST_F(S3Layout, UnencodedListingsAreNotDecoded) {
  config.normalize_encoding_chars = "";
  open();
  proxy.set_handler([&](const ProxyRequest& request) {
    if (!request.target.contains("list-type")) return ProxyAction();
    return ProxyAction::status(
        200, fmt::format("<ListBucketResult><IsTruncated>false</IsTruncated><Contents><Key>{}</Key><Size>1</"
                         "Size><ETag>e</ETag><LastModified>2020-01-01T00:00:00.000Z</LastModified></"
                         "Contents><CommonPrefixes><Prefix>{}</Prefix></CommonPrefixes></ListBucketResult>",
                         key("a+%41 &amp; b"), key("d+%42/")));
  });
  EXPECT_EQ(names("/"), (std::set<std::string>{"a+%41 & b", "d+%42"}));
}

using CaseA07 = S3Layout;
TEST_F(CaseA07, DirectoriesExistWithoutMarkers) {
  for (const std::string_view markers : {"none", "empty"}) {
    config.prefix += "x";
    config.directory_marker_mode = markers;
    open();
    server.put_objects({{key("a/b/c.md"), "x"}});
    EXPECT_TRUE(fs->stat(ctx, P("/a"))->is_dir());
    EXPECT_TRUE(fs->stat(ctx, P("/a/b"))->is_dir());
    EXPECT_EQ(names("/"), std::set<std::string>{"a"});
    EXPECT_EQ(names("/a"), std::set<std::string>{"b"});
    put("/a/b/d.md", "y");
    ASSERT_EQ(kind(fs->remove(ctx, P("/a/b/c.md"))), "ok");
    ASSERT_EQ(kind(fs->remove(ctx, P("/a/b/d.md"))), "ok");
    EXPECT_EQ(kind(fs->mkdir(ctx, P("/m"), 0755)), "ok");
    EXPECT_EQ(kind(fs->stat(ctx, P("/m"))), markers == "none" ? "not_found" : "ok");
  }
}

// Regression test: two mounts saw each other's files if one prefix started with the other.
using CaseA26 = S3Layout;
TEST_F(CaseA26, SimilarPrefixesAreIsolated) {
  open();
  const auto first = std::move(fs);
  config.prefix += "1";
  open();
  put("/f", "second mount");
  EXPECT_EQ(kind(first->stat(ctx, P("/f"))), "not_found");
  EXPECT_EQ(first->read_dir(ctx, P("/"))->size(), 0U);
  EXPECT_EQ(kind(first->remove_all(ctx, P("/"))), "ok");
  EXPECT_EQ(get("/f"), "second mount");
  EXPECT_NE(first->traits().identity, fs->traits().identity);
}

using CaseA34 = S3Layout;
TEST_F(CaseA34, DirectoryTimesAreConstantAndNeedNoRequests) {
  open();
  S3Server::Objects objects;
  for (int i = 0; i < 1'200; ++i) objects[key("dirs/d" + std::to_string(i) + "/f")] = "x";
  server.put_objects(objects);
  const FileInfo before = *fs->stat(ctx, P("/dirs"));
  std::vector<FileInfo> entries;
  const uint64_t requests = count_requests([&] { entries = *fs->read_dir(ctx, P("/dirs")); });
  EXPECT_EQ(entries.size(), 1'200U);
  EXPECT_EQ(requests, 3U) << "one per page, and the mount's only GetBucketVersioning";
  EXPECT_EQ(*fs->stat(ctx, P("/dirs")), before);
}

// Regression test: grep over 1,000 directories took a minute, because it sent one request per directory.
using CaseA35 = S3Layout;
TEST_F(CaseA35, WalksNeedOneRequestPerPage) {
  open();
  constexpr uint64_t kObjects = 2'100;  // not a multiple of the page size, or MinIO adds an empty page
  S3Server::Objects objects;
  for (uint64_t i = 0; i < kObjects; ++i) {
    objects[key("w/d" + std::to_string(i / 3) + "/f" + std::to_string(i) + ".md")] =
        i % 100 == 0 ? "a needle\n" : "hay\n";
  }
  server.put_objects(objects);
  proxy.set_handler([](const ProxyRequest&) { return ProxyAction{.delay_ms = 20}; });
  const uint64_t pages = (kObjects + 999) / 1000;
  ASSERT_TRUE(fs->read_dir(ctx, P("/")));  // includes the mount's only GetBucketVersioning
  std::vector<TreeEntry> tree;
  EXPECT_LE(count_requests([&] { tree = *fs->tree(ctx, P("/w"), {}); }), pages + 1);
  EXPECT_EQ(tree.size(), kObjects + kObjects / 3);
  EXPECT_LE(count_requests([&] { EXPECT_EQ(fs->glob(ctx, P("/"), "w/*/*.md", {})->entries.size(), kObjects); }),
            pages + 2);  // the pattern may select a small part, so / and /w are listed on their own
  EXPECT_LE(count_requests([&] { EXPECT_EQ(fs->glob(ctx, P("/w"), "*", {})->entries.size(), kObjects / 3); }), 3U);
  uint64_t found = 0;
  const uint64_t request_count = count_requests([&] {
    const auto done = fs->grep(ctx, P("/w"), {.pattern = "needle", .recursive = true}, [&](GrepMatch&&) {
      ++found;
      return true;
    });
    EXPECT_EQ(kind(done), "ok");
  });
  EXPECT_EQ(found, kObjects / 100);
  EXPECT_LE(request_count, kObjects + pages + 2);
  EXPECT_GE(proxy.peak_concurrency(), 8U) << "files are read in parallel";
  // A search that stops early does not read the remaining files.
  EXPECT_LT(count_requests([&] {
              const auto done =
                  fs->grep(ctx, P("/w"), {.pattern = "hay", .recursive = true}, [](GrepMatch&&) { return false; });
              EXPECT_EQ(kind(done), "ok");
            }),
            pages + 100);
}

// A HEAD finds the encryption of each source, which the copy must repeat. Listings check the targets.
TEST_F(S3Layout, BulkCopyAndRenameNeedTwoRequestsPerFile) {
  open();
  constexpr uint64_t kObjects = 1'200;
  constexpr uint64_t kPages = 2;
  std::vector<std::string> from;
  std::vector<std::string> to;
  S3Server::Objects objects;
  for (uint64_t i = 0; i < kObjects; ++i) {
    const std::string name = "/d" + std::to_string(i / 50) + "/f" + std::to_string(i);
    objects[key("w" + name)] = "x";
    from.push_back("/w" + name);
    to.push_back("/copy" + name);
  }
  server.put_objects(objects);
  std::vector<CopyItem> items;
  for (size_t i = 0; i < kObjects; ++i) items.push_back({P(from[i]), P(to[i])});
  const uint64_t copying = count_requests([&] {
    for (const auto& copied : fs->copy_many(ctx, items)) ASSERT_EQ(kind(copied), "ok");
  });
  EXPECT_GE(copying, kObjects);
  EXPECT_LE(copying, 2 * kObjects + kObjects / 50 + kPages + 1) << "and a lookup per new directory";
  EXPECT_EQ(get(to.back()), "x");
  // Besides the copies: two listings of the source, one of the target, the batch deletes, a probe of both paths, and
  // the creation and deletion of two move markers, one of which is updated once.
  const uint64_t renaming = count_requests([&] { ASSERT_EQ(kind(fs->rename(ctx, P("/copy"), P("/moved"))), "ok"); });
  EXPECT_GE(renaming, kObjects);
  EXPECT_LE(renaming, 2 * kObjects + 4 * kPages + 9);
  EXPECT_EQ(fs->glob(ctx, P("/moved"), "*/*", {})->entries.size(), kObjects);
  EXPECT_EQ(names("/"), (std::set<std::string>{"moved", "w"}));
}

TEST_F(S3Layout, ParallelRequestsReuseConnections) {
  config.max_parallel = 4;
  open();
  proxy.set_handler([](const ProxyRequest&) { return ProxyAction{.delay_ms = 5}; });
  std::vector<std::string> paths;
  for (int i = 0; i < 100; ++i) paths.push_back("/many/f" + std::to_string(i));
  std::vector<WriteItem> items;
  for (const std::string& path : paths) items.push_back({P(path), path});
  for (const auto& written : fs->write_many(ctx, items)) EXPECT_EQ(kind(written), "ok");
  std::vector<PathView> views;
  for (const std::string& path : paths) views.push_back(P(path));
  const auto contents = fs->read_many(ctx, views);
  for (size_t i = 0; i < paths.size(); ++i) EXPECT_EQ(contents[i]->str(), paths[i]);
  for (const std::string& path : paths) EXPECT_EQ(get(path), path);
  EXPECT_GE(proxy.requests(), 300U);  // a PUT and two GETs for each file
  EXPECT_EQ(proxy.peak_concurrency(), 4U);
  EXPECT_LE(proxy.connections(), 4U);
}

TEST_F(S3Layout, LargeFilesAreUploadedAndCopiedInParts) {
  config.part_bytes = 5 << 20;
  config.copy_part_bytes = 5 << 20;
  config.max_single_copy_bytes = 5 << 20;
  open();
  std::string data(12'000'000, '\0');
  for (size_t i = 0; i < data.size(); ++i) data[i] = static_cast<char>(i * 7 + i / 251);
  const auto written = fs->write(ctx, P("/large"), data, 0, WriteFlag::create);
  ASSERT_EQ(kind(written), "ok");
  EXPECT_EQ(written->meta.size, data.size());
  EXPECT_TRUE(written->meta.is_exact);
  EXPECT_EQ(fs->version(ctx, P("/large")).value(), written->meta.version);
  const auto copied = fs->copy(ctx, P("/large"), P("/copy"));
  ASSERT_EQ(kind(copied), "ok");
  EXPECT_TRUE(get("/copy") == data);
  EXPECT_EQ(fs->read(ctx, P("/copy"), 6'000'000, 100)->view(), std::string_view(data).substr(6'000'000, 100));
  EXPECT_EQ(kind(fs->write(ctx, P("/large"), data, 0, WriteFlag::create_new)), "already_exists");
  std::string lines = std::string(6 << 20, '\n') + "needle\n";
  put("/lines", lines);
  uint64_t line = 0;
  ASSERT_EQ(kind(fs->grep(ctx, P("/"), {.pattern = "needle", .recursive = true},
                          [&](GrepMatch&& match) {
                            line = match.line;
                            return true;
                          })),
            "ok");
  EXPECT_EQ(line, (6U << 20) + 1);
}

TEST_F(S3Layout, SortedPageOfAnUntestedStoreProvesNoAbsence) {
  const auto may_omit_keys = [&] {
    const auto backend = s3::S3Backend::open(config).value();
    return backend->services().key_lister->list_keys(ctx, "a").value().may_omit_keys;
  };
  EXPECT_FALSE(may_omit_keys());
  const std::string page =
      "<ListBucketResult><Contents><Key>" + config.prefix + "/b</Key></Contents></ListBucketResult>";
  proxy.set_handler([page](const ProxyRequest& request) {
    return request.target.contains("list-type") ? ProxyAction::status(200, page) : ProxyAction::status(403);
  });
  EXPECT_TRUE(may_omit_keys());
}

TEST_F(S3Layout, SupportsVirtualHostedStyle) {
  config.endpoint = "http://localhost:" + config.endpoint.substr(config.endpoint.rfind(':') + 1);
  config.use_path_style = false;
  open();
  std::string target;
  std::string head;
  proxy.set_handler([&](const ProxyRequest& request) {
    target = request.target;
    head = request.head;
    return ProxyAction::status(404, "<Error><Code>NoSuchKey</Code></Error>");
  });
  (void)fs->read(ctx, P("/a b"), 0, 0).has_value();
  EXPECT_NE(head.find("Host: test-bucket.localhost:"), std::string::npos) << head;
  EXPECT_EQ(target.substr(0, 2), "/?") << "a missing object is followed by a listing: " << target;
}

TEST_F(S3Layout, DeletesIndividuallyWithoutBatchDelete) {
  config.disable_batch_delete = true;
  open();
  for (int i = 0; i < 30; ++i) put("/d/f" + std::to_string(i), "x");
  std::atomic<bool> batch{false};
  proxy.set_handler([&](const ProxyRequest& request) {
    if (request.method == "POST") batch = true;
    return ProxyAction();
  });
  EXPECT_EQ(kind(fs->remove_all(ctx, P("/d"))), "ok");
  EXPECT_TRUE(names("/").empty());
  EXPECT_FALSE(batch);
}

TEST_F(S3Layout, DetectsContentTypeFromTheExtension) {
  config.auto_detect_content_type = true;
  open();
  std::string type;
  proxy.set_handler([&](const ProxyRequest& request) {
    const size_t at = request.head.find("content-type: ");
    if (request.method == "PUT") type = request.head.substr(at + 14, request.head.find("\r\n", at) - at - 14);
    return ProxyAction();
  });
  put("/a.md", "x");
  EXPECT_EQ(type, "text/markdown");
  put("/a", "x");
  EXPECT_EQ(type, "application/octet-stream");
}

}  // namespace
}  // namespace ragfs::s3_test
