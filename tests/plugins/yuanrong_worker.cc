#include "tests/plugins/yuanrong_worker.h"

#include <signal.h>

#include <atomic>
#include <filesystem>
#include <stdexcept>
#include <utility>

#include "ragfs/runtime/setup/engine_configs.h"
#include "tests/plugins/engine_fixture.h"
#include "tests/plugins/engine_packages.h"

namespace ragfs::engine_test {
namespace {

std::string yuanrong_home() { return engine_packages() + "/yr/datasystem"; }
bool has_coordinator() { return std::filesystem::exists(yuanrong_home() + "/datasystem_coordinator"); }

}  // namespace

YuanrongWorker::YuanrongWorker(Options options)
    : options_(std::move(options)),
      port_(redis_test::free_port()),
      metadata_port_(options_.cluster_of == nullptr ? redis_test::free_port() : options_.cluster_of->metadata_port_),
      master_(options_.cluster_of == nullptr ? address() : options_.cluster_of->master_) {
  if (has_coordinator() && options_.cluster_of == nullptr) {
    // A new coordinator waits for the workers of its predecessor. These timeouts shorten that from 10 s to 4 s.
    coordinator_ = redis_test::start_program(
        command_of("datasystem_coordinator", {"--coordinator_address=" + metadata_address(), "--node_timeout_s=3",
                                              "--node_dead_timeout_s=4", "--log_dir=" + (dir_ / "coordinator-log")}),
        dir_ / "coordinator");
  }
  start();
}

YuanrongWorker::~YuanrongWorker() {
  kill();
  redis_test::end_program(coordinator_);
}

std::vector<std::string> YuanrongWorker::command_of(const std::string& program,
                                                    const std::vector<std::string>& flags) const {
  // The program rejects a long HOME. The flags name all its files, so it gets a short one that it cannot write.
  std::vector<std::string> command = {"env", "--chdir=" + dir_.path(), "HOME=/proc",
                                      "LD_LIBRARY_PATH=" + yuanrong_home() + "/lib", yuanrong_home() + "/" + program};
  command.insert(command.end(), flags.begin(), flags.end());
  return command;
}

std::vector<std::string> YuanrongWorker::flags_of_version() const {
  if (has_coordinator()) {
    return {"--coordinator_address=" + metadata_address(), "--health_check_path=" + (dir_ / "ready"),
            "--brpc_server_num_threads=8"};
  }
  return {"--metastore_address=" + metadata_address(),
          std::string("--start_metastore_service=") + (master_ == address() ? "true" : "false"),
          "--enable_distributed_master=false",
          "--master_address=" + master_,
          "--ready_check_path=" + (dir_ / "ready"),
          "--health_check_path=" + (dir_ / "healthy"),
          "--liveness_check_path=" + (dir_ / "live"),
          "--rpc_thread_num=4",
          "--etcd_meta_pool_size=1",
          "--zmq_client_io_context=1"};
}

void YuanrongWorker::start() {
  const std::string ready = dir_ / "ready";
  std::filesystem::remove(ready);  // a killed worker leaves it behind
  std::filesystem::create_directories(dir_ / "rocks");
  std::vector<std::string> command = command_of("datasystem_worker", flags_of_version());
  const std::vector<std::string> common = {
      "--worker_address=" + address(), "--shared_memory_size_mb=" + std::to_string(options_.memory_mb),
      "--log_dir=" + (dir_ / "log"), "--unix_domain_socket_dir=" + socket_dir(),
      "--rocksdb_store_dir=" + (dir_ / "rocks"), "--rocksdb_write_mode=none",
      "--monitor_config_file=" + (dir_ / "ds.config"), "--log_monitor=false",
      // Use few threads, because the worker shares the CPUs with the tests.
      "--oc_thread_num=4", "--sc_thread_num=1", "--master_sc_thread_num=1", "--sc_scan_thread_num=1",
      "--sc_regular_socket_num=0", "--sc_stream_socket_num=0", "--remote_send_thread_num=1",
      "--l2_cache_delete_thread_num=1", "--rocksdb_background_threads=1", "--spill_thread_num=1",
      "--pipeline_h2d_thread_num=1", "--sc_local_cache_memory_size_mb=16"};
  command.insert(command.end(), common.begin(), common.end());
  command.insert(command.end(), options_.flags.begin(), options_.flags.end());
  pid_ = redis_test::start_program(command, dir_ / "out");
  if (eventually([&] { return std::filesystem::exists(ready); })) return;
  throw std::runtime_error("the openYuanrong worker did not start: " + redis_test::log_tail(dir_ / "out"));
}

void YuanrongWorker::kill() {
  redis_test::end_program(pid_);
  pid_ = 0;
}

void YuanrongWorker::pause() { redis_test::stop_program(pid_); }
void YuanrongWorker::resume() { ::kill(pid_, SIGCONT); }

YuanrongSection YuanrongWorker::section() const {
  YuanrongSection section;
  section.sdk_dir = yuanrong_home();
  section.port = port_;
  section.log_dir = dir_ / "client-log";
  section.request_timeout_ms = 5'000;  // On a busy machine, a healthy worker can miss the default of one second.
  return section;
}

engine::EngineConfig YuanrongWorker::config(bool in_process) const {
  static std::atomic<int> made{0};
  YuanrongSection section = this->section();
  section.isolation = in_process ? "in_process" : "process";
  engine::EngineConfig config = yuanrong_engine(section, {}).value();
  config.key_prefix = "t" + std::to_string(++made);
  config.start_wait_ms = 20'000;
  return config;
}

}  // namespace ragfs::engine_test
