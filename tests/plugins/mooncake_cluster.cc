#include "tests/plugins/mooncake_cluster.h"

#include <fmt/format.h>
#include <signal.h>
#include <unistd.h>

#include <atomic>
#include <filesystem>
#include <fstream>
#include <stdexcept>

#include "ragfs/runtime/setup/engine_configs.h"
#include "tests/plugins/engine_fixture.h"
#include "tests/plugins/engine_packages.h"
#include "tests/support/build_paths.h"

namespace ragfs::engine_test {

namespace {

// With an HTTP or etcd metadata server, clients need a non-loopback address.
constexpr std::string_view kNetwork =
    "ip link set lo up && ip link add v0 type veth peer name v1 && ip address add 10.0.0.1/24 dev v0 && "
    "ip link set v0 up && ip link set v1 up && ";

}  // namespace

MooncakeCluster::MooncakeCluster(bool offload, int lease_ttl_s) : offload_(offload), lease_ttl_s_(lease_ttl_s) {
  const std::string ready = dir_ / "ready";
  // Without root, a user namespace grants the right to create a network namespace.
  const std::string kinds = ::geteuid() == 0 ? "-n" : "-rn";
  namespace_ = redis_test::start_program(
      {"unshare", kinds, "sh", "-c", std::string(kNetwork) + "touch \"$0\" && exec sleep infinity", ready},
      dir_ / "out");
  if (!eventually([&] { return std::filesystem::exists(ready); })) {
    throw std::runtime_error("no network namespace for Mooncake: " + redis_test::log_tail(dir_ / "out"));
  }
  start();
}

MooncakeCluster::~MooncakeCluster() {
  redis_test::end_program(owner_);
  redis_test::end_program(etcd_);
  kill();
  redis_test::end_program(namespace_);
}

std::vector<std::string> MooncakeCluster::inside(const std::vector<std::string>& command) const {
  std::vector<std::string> out = {"nsenter", "-t", std::to_string(namespace_), "-n"};
  if (::geteuid() != 0) out.insert(out.end(), {"-U", "--preserve-credentials"});
  out.push_back("--");
  out.insert(out.end(), command.begin(), command.end());
  return out;
}

std::string MooncakeCluster::python() const {
  const std::string script = dir_ / "python";
  std::ofstream out(script);
  out << "#!/bin/sh\nexec";
  for (const std::string& word : inside({engine_python()})) out << " '" << word << "'";
  out << " \"$@\"\n";
  out.close();
  std::filesystem::permissions(script, std::filesystem::perms::owner_all);
  return script;
}

void MooncakeCluster::start() {
  std::vector<std::string> command = {engine_packages() + "/mooncake/mooncake_master",
                                      "--rpc_address=127.0.0.1",
                                      "--rpc_port=50051",
                                      "--metrics_host=127.0.0.1",
                                      "--metrics_port=9003",
                                      "--enable_http_metadata_server=true",
                                      "--http_metadata_server_host=127.0.0.1",
                                      "--http_metadata_server_port=8080",
                                      "--default_kv_lease_ttl=" + std::to_string(lease_ttl_s_) + "s",
                                      "--logtostderr"};
  if (offload_) command.emplace_back("--enable_offload=true");
  master_ = redis_test::start_program(inside(command), dir_ / "master");
  if (eventually([&] { return is_listening(50051); })) return;
  throw std::runtime_error("the Mooncake master did not start: " + redis_test::log_tail(dir_ / "master"));
}

bool MooncakeCluster::is_listening(uint16_t port) const {
  std::ifstream in("/proc/" + std::to_string(namespace_) + "/net/tcp");
  std::string sockets;
  std::getline(in, sockets, '\0');
  return sockets.contains(fmt::format(":{:04X} 00000000:0000 0A", port));  // 0A is the state LISTEN
}

void MooncakeCluster::add_etcd() {
  const std::string unpacked = source_file("build/etcd/usr/bin/etcd");  // absent if etcd is on the PATH
  const std::string url = "http://127.0.0.1:2379";
  etcd_ =
      redis_test::start_program(inside({std::filesystem::exists(unpacked) ? unpacked : "etcd",
                                        "--data-dir=" + (dir_ / "etcd-data"), "--listen-client-urls=" + url,
                                        "--advertise-client-urls=" + url, "--listen-peer-urls=http://127.0.0.1:2380"}),
                                dir_ / "etcd");
  if (eventually([&] { return is_listening(2379); })) return;
  throw std::runtime_error("etcd did not start: " + redis_test::log_tail(dir_ / "etcd"));
}

void MooncakeCluster::add_owner() {
  owner_ = redis_test::start_program(
      inside({engine_packages() + "/mooncake/mooncake_client", "--host=127.0.0.1", "--global_segment_size=64 MB",
              "--master_server_address=127.0.0.1:50051", "--metadata_server=P2PHANDSHAKE"}),
      dir_ / "owner");
}

void MooncakeCluster::kill() {
  redis_test::end_program(master_);
  master_ = 0;
}

void MooncakeCluster::pause() { redis_test::stop_program(master_); }
void MooncakeCluster::resume() { ::kill(master_, SIGCONT); }

namespace {

MooncakeSection section_for(uint64_t segment_bytes) {
  MooncakeSection section;
  section.python = engine_python();
  section.global_segment_size = segment_bytes;
  return section;
}

}  // namespace

engine::EngineConfig MooncakeCluster::config_of(const MooncakeSection& section) const {
  static std::atomic<int> made{0};
  engine::EngineConfig config = mooncake_engine(section).value();
  config.command = inside(config.command);
  config.key_prefix = "t" + std::to_string(++made);
  config.start_wait_ms = 20'000;
  return config;
}

engine::EngineConfig MooncakeCluster::config(uint64_t segment_bytes) const {
  return config_of(section_for(segment_bytes));
}

engine::EngineConfig MooncakeCluster::library_config(bool in_process, uint64_t segment_bytes) const {
  engine::EngineConfig config = this->config(segment_bytes);
  std::string host;
  for (const std::string& word : config.command) host += (host.empty() ? "" : "\n") + word;
  config.in_process = in_process;
  config.erases_prefixes = false;
  config.plugin = built("libragfs_engine_mooncake_tested.so");
  config.command = {"env", "RAGFS_TEST_MOONCAKE_HOST=" + host, built("ragfs-engine-host"), config.plugin};
  if (in_process) ::setenv("RAGFS_TEST_MOONCAKE_HOST", host.c_str(), 1);
  return config;
}

engine::EngineConfig MooncakeCluster::config_with_ssd(const std::string& directory, int interval_s) const {
  MooncakeSection section = section_for(uint64_t{16} << 20);
  section.ssd_dir = directory.empty() ? dir_ / "ssd" : directory;
  if (directory.empty()) std::filesystem::create_directories(section.ssd_dir);
  if (interval_s != 1) {  // the product's own interval
    section.environment = {"MOONCAKE_OFFLOAD_HEARTBEAT_INTERVAL_SECONDS=" + std::to_string(interval_s)};
  }
  return config_of(section);
}

}  // namespace ragfs::engine_test
