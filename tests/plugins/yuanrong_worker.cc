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

YuanrongWorker::YuanrongWorker(Options options)
    : options_(std::move(options)),
      port_(redis_test::free_port()),
      metadata_port_(options_.cluster_of == nullptr ? redis_test::free_port() : options_.cluster_of->metadata_port_),
      master_(options_.cluster_of == nullptr ? address() : options_.cluster_of->master_) {
  start();
}

YuanrongWorker::~YuanrongWorker() { kill(); }

void YuanrongWorker::start() {
  const std::string home = engine_packages() + "/yr/datasystem";
  const std::string ready = dir_ / "ready";
  std::filesystem::remove(ready);  // a killed worker leaves it behind
  std::filesystem::create_directories(dir_ / "rocks");
  const bool first = master_ == address();
  std::vector<std::string> command = options_.runner;
  const std::vector<std::string> worker = {
      "env", "LD_LIBRARY_PATH=" + home + "/lib", home + "/datasystem_worker", "--worker_address=" + address(),
      "--metastore_address=" + metadata_address(),
      std::string("--start_metastore_service=") + (first ? "true" : "false"), "--enable_distributed_master=false",
      "--master_address=" + master_, "--shared_memory_size_mb=" + std::to_string(options_.memory_mb),
      "--log_dir=" + (dir_ / "log"), "--unix_domain_socket_dir=" + socket_dir(), "--ready_check_path=" + ready,
      "--health_check_path=" + (dir_ / "healthy"), "--liveness_check_path=" + (dir_ / "live"),
      "--rocksdb_store_dir=" + (dir_ / "rocks"), "--rocksdb_write_mode=none",
      "--monitor_config_file=" + (dir_ / "ds.config"), "--log_monitor=false",
      // Use few threads, because the worker shares the CPUs with the tests.
      "--oc_thread_num=4", "--rpc_thread_num=4", "--sc_thread_num=1", "--master_sc_thread_num=1",
      "--sc_scan_thread_num=1", "--sc_regular_socket_num=0", "--sc_stream_socket_num=0", "--remote_send_thread_num=1",
      "--l2_cache_delete_thread_num=1", "--rocksdb_background_threads=1", "--spill_thread_num=1",
      "--pipeline_h2d_thread_num=1", "--etcd_meta_pool_size=1", "--sc_local_cache_memory_size_mb=16",
      "--zmq_client_io_context=1"};
  command.insert(command.end(), worker.begin(), worker.end());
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

engine::EngineConfig YuanrongWorker::config(bool in_process) const {
  static std::atomic<int> made{0};
  YuanrongSection section;
  section.port = port_;
  section.isolation = in_process ? "in_process" : "process";
  section.log_dir = dir_ / "client-log";
  engine::EngineConfig config = yuanrong_engine(section, {}).value();
  config.key_prefix = "t" + std::to_string(++made);
  config.start_wait_ms = 20'000;
  return config;
}

}  // namespace ragfs::engine_test
