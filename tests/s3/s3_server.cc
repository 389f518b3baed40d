#include "tests/s3/s3_server.h"

#include <fmt/format.h>

#include <atomic>
#include <cstdlib>
#include <filesystem>
#include <memory>
#include <set>
#include <stdexcept>
#include <thread>
#include <vector>

#include "ragfs/backends/s3/requests/request_group.h"
#include "ragfs/base/random.h"
#include "ragfs/base/sync.h"

namespace ragfs::s3_test {
namespace {

// Sends the requests in parallel and returns the last response. Every error status is a failure, except 404 for HEAD.
Result<s3::S3Response> send_requests(s3::S3Config config, const std::vector<s3::S3Request>& requests) {
  config.region = "us-east-1";
  config.attempts = 1;
  const char* const ca_file = std::getenv("AWS_CA_BUNDLE");  // for an external store with TLS
  const s3::Credentials keys{config.access_key_id, config.secret_access_key.value(), ""};
  s3::Endpoint endpoint(config, std::make_unique<s3::CredentialSource>(keys),
                        {.ca_file = ca_file == nullptr ? "" : ca_file});
  const Context context;
  s3::RequestGroup group = s3::RequestGroup::begin(endpoint, context).value();
  s3::S3Response last;
  const auto on_response = [&](size_t i, Result<s3::S3Response> response) -> Result<void> {
    if (!response) return std::unexpected(response.error());
    last = *std::move(response);
    if (last.ok() || (last.status == 404 && requests[i].method == "HEAD")) return {};
    return std::unexpected(s3::error_of(last, requests[i].method + " " + requests[i].key, config));
  };
  const Result<void> done =
      s3::run_requests(group, requests.size(), [&](size_t i) { return requests[i]; }, on_response);
  if (!done) return std::unexpected(done.error());
  return last;
}

s3::S3Response send_or_throw(const S3Server& server, const std::vector<s3::S3Request>& requests) {
  Result<s3::S3Response> response = send_requests(server.fresh_config(), requests);
  if (!response) throw std::runtime_error(response.error().text());
  return *std::move(response);
}

// "/bucket/a%20b?query" -> "a b"
std::string object_key(const std::string& target) {
  std::string key;
  for (size_t i = target.find('/', 1) + 1; i < target.size() && target[i] != '?'; ++i) {
    if (target[i] == '%') {
      key += static_cast<char>(std::stoi(target.substr(i + 1, 2), nullptr, 16));
      i += 2;
    } else {
      key += target[i];
    }
  }
  return key;
}

// tests/storage_matrix runs the contract on its own stores, which the AWS variables describe.
const char* external_bucket() { return std::getenv("RAGFS_TEST_S3_BUCKET"); }

// The data is in memory if there is room, which halves the time of MinIO's writes.
std::filesystem::path s3_data_parent() {
  constexpr uintmax_t kMinFreeBytes = uintmax_t{4} << 30;
  const bool is_long_run = std::getenv("RAGFS_TEST_FULL") != nullptr;
  if (!is_long_run && std::filesystem::space("/dev/shm").available >= kMinFreeBytes) return "/dev/shm";
  return std::filesystem::temp_directory_path();
}

}  // namespace

S3Server::S3Server(Kind kind) : kind_(kind), dir_(s3_data_parent()), port_(redis_test::free_port()) {
  if (external_bucket() != nullptr) return;
  std::filesystem::create_directory(dir_ / "data");
  std::vector<std::string> arguments = command();
  // Both settings of Go save CPU time.
  arguments.insert(arguments.begin(),
                   {"env", "-i", "HOME=" + dir_.path(), "TMPDIR=" + dir_.path(), "GOGC=400", "GOMAXPROCS=1"});
  pid_ = redis_test::start_program(arguments, dir_ / "log");
  const Deadline deadline = Deadline::in_ms(60'000);
  while (true) {
    const auto bucket = send_requests(fresh_config(), {{.method = "PUT"}});
    if (bucket) return;
    if (deadline.expired() || redis_test::has_exited(pid_)) {
      stop();
      throw std::runtime_error(fmt::format("the S3 server did not start: {}\n{}", bucket.error().text(),
                                           redis_test::log_tail(dir_ / "log")));
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(20));
  }
}

S3Server::~S3Server() { stop(); }

S3Server& S3Server::shared(Kind kind) {
  static std::map<Kind, S3Server> servers;
  return servers.try_emplace(kind, kind).first->second;
}

// Environment variables, followed by the program and its arguments.
std::vector<std::string> S3Server::command() {
  const std::string address = fmt::format("127.0.0.1:{}", port_);
  const std::string data = dir_ / "data";
  const std::string key = kAccessKey;
  const std::string secret = kSecretKey;
  if (kind_ == Kind::minio) {
    return {"MINIO_ROOT_USER=" + key,
            "MINIO_ROOT_PASSWORD=" + secret,
            "MINIO_BROWSER=off",
            "MINIO_UPDATE=off",
            "MINIO_CI_CD=on",
            "MINIO_API_ODIRECT=off",
            redis_test::test_tool("servers/bin/minio"),
            "server",
            "--address=" + address,
            data};
  }
  std::vector<std::string> weed = {"AWS_ACCESS_KEY_ID=" + key,
                                   "AWS_SECRET_ACCESS_KEY=" + secret,
                                   "WEED_MASTER_VOLUME_GROWTH_COPY_1=1",
                                   redis_test::test_tool("servers/bin/weed"),
                                   "server",
                                   "-dir=" + data,
                                   "-ip=127.0.0.1",
                                   "-ip.bind=127.0.0.1",
                                   "-master.peers=none",
                                   "-master.telemetry=false",
                                   "-master.volumeSizeLimitMB=64",
                                   "-s3",
                                   "-s3.port.iceberg=0"};
  for (const std::string_view service : {"master", "volume", "filer", "s3"}) {
    const int port = service == "s3" ? port_ : redis_test::free_port();
    weed.push_back(fmt::format("-{}.port={}", service, port));
    // SeaweedFS ignores TMPDIR for its sockets.
    sockets_.push_back(fmt::format("/tmp/seaweedfs-{}-{}.sock", service, port));
    sockets_.push_back(fmt::format("/tmp/seaweedfs-{}-grpc-{}.sock", service, port + 10'000));
  }
  return weed;
}

void S3Server::stop() {
  if (pid_ != 0) redis_test::end_program(pid_);
  std::error_code ignored;
  for (const std::string& socket : sockets_) std::filesystem::remove(socket, ignored);
}

void S3Server::put_objects(const Objects& objects) const {
  std::vector<s3::S3Request> requests;
  for (const auto& [key, data] : objects) requests.push_back({.method = "PUT", .key = key, .body = data});
  send_or_throw(*this, requests);
}

bool S3Server::has_object(const std::string& key) const {
  return send_or_throw(*this, {{.method = "HEAD", .key = key}}).ok();
}

void S3Server::remove_object(const std::string& key) const { send_or_throw(*this, {{.method = "DELETE", .key = key}}); }

void S3Server::backdate_object(const std::string& key) const {
  const s3::S3Response object = send_or_throw(*this, {{.key = key}});
  const s3::Pairs headers = {{"x-minio-source-mtime", "2020-01-01T00:00:00Z"}};
  send_or_throw(*this, {{.method = "PUT", .key = key, .headers = headers, .body = object.http.body}});
}

std::unique_ptr<proxy_test::HttpProxy> S3Server::hierarchical_proxy() const {
  using proxy_test::ProxyAction;
  struct Written {
    Mutex mutex;
    std::set<std::string> keys RAGFS_GUARDED_BY(mutex);  // includes deleted keys
  };
  auto proxy = std::make_unique<proxy_test::HttpProxy>(port_);
  proxy->set_handler([this, written = std::make_shared<Written>()](const proxy_test::ProxyRequest& request) {
    if (request.method != "PUT") return ProxyAction();
    const auto conflict = [](const std::string& code) {
      return ProxyAction::status(409, "<Error><Code>" + code + "</Code></Error>");
    };
    const std::string key = object_key(request.target);
    const MutexLock lock(written->mutex);
    std::set<std::string>& keys = written->keys;
    for (size_t slash = key.find('/'); slash != std::string::npos; slash = key.find('/', slash + 1)) {
      const std::string parent = key.substr(0, slash);
      if (keys.contains(parent) && has_object(parent)) return conflict("ObjectParentIsFile");
    }
    for (auto child = keys.lower_bound(key + "/"); child != keys.end() && child->starts_with(key + "/"); ++child) {
      if (has_object(*child)) return conflict("ExistingObjectIsDirectory");
    }
    keys.insert(key);
    return ProxyAction();
  });
  return proxy;
}

s3::S3Config S3Server::fresh_config() const {
  static std::atomic<int> next{0};
  s3::S3Config config;
  if (external_bucket() != nullptr) {
    config.endpoint = std::getenv("AWS_ENDPOINT_URL");
    config.access_key_id = std::getenv("AWS_ACCESS_KEY_ID");
    config.secret_access_key = std::getenv("AWS_SECRET_ACCESS_KEY");
    config.bucket = external_bucket();
    config.prefix = random_uuid().substr(0, 8);
    return config;
  }
  config.endpoint = endpoint();
  config.bucket = kBucket;
  config.access_key_id = kAccessKey;
  config.secret_access_key = kSecretKey;
  config.prefix = fmt::format("part-{}", ++next);
  return config;
}

s3::S3Config S3Server::versioned_config() const {
  s3::S3Config config = fresh_config();
  config.bucket = "versioned-bucket";
  (void)send_requests(config, {{.method = "PUT"}});  // fails if the bucket exists
  const std::string_view body = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
  const auto enabled = send_requests(config, {{.method = "PUT",
                                               .query = {{"versioning", ""}},
                                               .headers = {{"content-type", "application/xml"}},
                                               .body = body}});
  if (!enabled) throw std::runtime_error(enabled.error().text());
  return config;
}

}  // namespace ragfs::s3_test
