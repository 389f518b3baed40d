#include "tests/sql/sql_server.h"

#include <fmt/format.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <filesystem>
#include <fstream>
#include <stdexcept>
#include <thread>

#include "ragfs/clients/sql/mariadb_connection.h"
#include "ragfs/clients/sql/postgres_connection.h"
#include "tests/support/build_paths.h"

namespace ragfs::sql_test {
namespace {

using Database = SqlConfig::Database;
using Arguments = std::vector<std::string>;

constexpr const char* kUser = "ragfs";
constexpr const char* kPassword = "test password";
constexpr int kTemplateVersion = 1;  // increment when initialise() changes

void run_or_throw(const Arguments& arguments) {
  std::string out;
  if (redis_test::run_program(arguments, &out) != 0) throw std::runtime_error(arguments.front() + ": " + out);
}

// PostgreSQL refuses to run as root.
Arguments as_postgres(const Arguments& arguments) {
  if (::geteuid() != 0) return arguments;
  Arguments out = {"setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", "--pdeathsig=KILL"};
  out.insert(out.end(), arguments.begin(), arguments.end());
  return out;
}

// Searches the PATH and /usr/sbin, which a normal user's PATH lacks.
std::string system_program(const std::string& name) {
  std::string path;
  if (redis_test::run_program({"sh", "-c", "PATH=$PATH:/usr/sbin; command -v " + name}, &path) != 0) {
    throw std::runtime_error(name + " is missing. Run `./test --integration` to install it.");
  }
  return path.substr(0, path.find('\n'));
}

std::string postgres_program(const std::string& name) {
  std::string newest;
  std::error_code ignored;
  for (const auto& version : std::filesystem::directory_iterator("/usr/lib/postgresql", ignored)) {
    const std::string program = version.path() / "bin" / name;
    if (std::filesystem::exists(program)) newest = std::max(newest, program);
  }
  return newest.empty() ? system_program(name) : newest;
}

std::string server_program(Database kind) {
  return kind == Database::postgresql ? postgres_program("postgres") : system_program("mariadbd");
}

// Small files keep the data directory cheap to copy.
Arguments mariadb_command(const std::string& program, const std::string& data, const Arguments& more) {
  Arguments out = {program,
                   "--no-defaults",
                   "--datadir=" + data,
                   "--innodb-buffer-pool-size=32M",
                   "--innodb-log-file-size=16M",
                   "--innodb-undo-tablespaces=0",
                   "--innodb-use-native-aio=0",
                   "--debug-no-sync"};
  if (::geteuid() == 0) out.emplace_back("--user=root");
  out.insert(out.end(), more.begin(), more.end());
  return out;
}

Result<std::unique_ptr<sql::Connection>> connect(const SqlConfig& config) {
  const auto open =
      config.database == Database::postgresql ? sql::PostgresConnection::open : sql::MariadbConnection::open;
  return open(config.server, Deadline::in_ms(10'000));
}

}  // namespace

SqlServer::SqlServer(Database kind) : kind_(kind), port_(redis_test::free_port()) {
  prepare_data();
  start();
  if (kind_ == Database::mariadb) {
    run(administrator(), fmt::format("CREATE USER {}@'127.0.0.1' IDENTIFIED BY '{}'", kUser, kPassword));
    run(administrator(), fmt::format("GRANT ALL ON *.* TO {}@'127.0.0.1'", kUser));
  }
}

SqlServer::~SqlServer() { kill(); }

SqlServer& SqlServer::shared(Database kind) {
  if (kind == Database::postgresql) {
    static SqlServer server(Database::postgresql);
    return server;
  }
  static SqlServer server(Database::mariadb);
  return server;
}

void SqlServer::prepare_data() {
  namespace fs = std::filesystem;
  const fs::path program = server_program(kind_);
  if (kind_ == Database::postgresql && ::geteuid() == 0) run_or_throw({"chown", "postgres:", dir_.path()});
  const fs::path cached = built_program(
      fmt::format("sql_templates/{}-v{}-{}-{:x}", program.filename().string(), kTemplateVersion, ::geteuid(),
                  static_cast<uint64_t>(fs::last_write_time(program).time_since_epoch().count())));
  if (fs::exists(cached)) return run_or_throw({"cp", "-a", cached, dir_ / "data"});

  initialise();
  // The rename publishes a complete template. It fails harmlessly if another process was first.
  const std::string staged = fmt::format("{}.{}", cached.string(), ::getpid());
  std::error_code ignored;
  fs::create_directories(cached.parent_path(), ignored);
  if (redis_test::run_program({"cp", "-aT", "--sparse=always", dir_ / "data", staged}) == 0)
    fs::rename(staged, cached, ignored);
  fs::remove_all(staged, ignored);
}

void SqlServer::initialise() {
  if (kind_ == Database::mariadb) {
    run_or_throw(mariadb_command(system_program("mariadb-install-db"), dir_ / "data",
                                 {"--auth-root-authentication-method=normal", "--skip-test-db"}));
    std::filesystem::remove_all(dir_ / "data/sys");  // a hundred diagnostic views
    return;
  }
  std::ofstream(dir_ / "password") << kPassword << '\n';
  if (::geteuid() == 0) run_or_throw({"chown", "postgres:", dir_ / "password"});
  run_or_throw(
      as_postgres({postgres_program("initdb"), "-D", dir_ / "data", "-A", "scram-sha-256", "-U", kUser,
                   "--pwfile=" + (dir_ / "password"), "-E", "UTF8", "--locale=C.UTF-8", "--wal-segsize=1", "-N"}));
}

void SqlServer::start() {
  const std::string port = "--port=" + std::to_string(port_);
  const std::string program = server_program(kind_);
  Arguments command;
  if (kind_ == Database::postgresql) {
    command = as_postgres({program, "-D", dir_ / "data", port,
                           "--unix_socket_directories=", "--listen_addresses=127.0.0.1", "--fsync=off",
                           "--max_connections=200", "--shared_buffers=32MB", "--dynamic_shared_memory_type=mmap"});
  } else {
    command = mariadb_command(program, dir_ / "data",
                              {port, "--socket=" + (dir_ / "s"), "--bind-address=127.0.0.1",
                               "--innodb-flush-log-at-trx-commit=2", "--aria-pagecache-buffer-size=4M",
                               "--key-buffer-size=1M", "--skip-log-bin", "--skip-name-resolve", "--skip-ssl"});
  }
  pid_ = redis_test::start_program(command, dir_ / "log");
  const Deadline deadline = Deadline::in_ms(60'000);
  for (;;) {
    const auto connection = connect(administrator());
    if (connection) return;
    if (deadline.expired() || redis_test::has_exited(pid_)) {
      kill();
      throw std::runtime_error(fmt::format("{} did not start: {}\n{}", program, connection.error().text(),
                                           redis_test::log_tail(dir_ / "log")));
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(20));
  }
}

void SqlServer::kill() {
  // On SIGQUIT, PostgreSQL stops its child processes without a checkpoint. SIGKILL would leave them running, which
  // blocks a restart.
  if (kind_ == Database::postgresql && pid_ > 0) {
    ::kill(pid_, SIGQUIT);
    ::waitpid(pid_, nullptr, 0);
  } else {
    redis_test::end_program(pid_);
  }
  pid_ = 0;
}

SqlConfig SqlServer::administrator() const {
  SqlConfig config;
  config.database = kind_;
  config.server.port = port_;
  config.server.user = kUser;
  config.server.password = kPassword;
  config.server.database = "postgres";
  if (kind_ == Database::mariadb) {
    config.server.host = dir_ / "s";
    config.server.user = "root";
    config.server.password = "";
    config.server.database = "mysql";
  }
  return config;
}

SqlConfig SqlServer::fresh_config() {
  static std::atomic<int> next{0};
  SqlConfig config = administrator();
  config.server.host = "127.0.0.1";
  config.server.user = kUser;
  config.server.password = kPassword;
  config.server.database = fmt::format("tree_{}", ++next);
  run(administrator(), fmt::format("CREATE DATABASE {}", config.server.database));
  return config;
}

sql::QueryResult SqlServer::run(const SqlConfig& config, std::string_view statement) {
  const auto connection = connect(config);
  if (!connection) throw std::runtime_error(connection.error().text());
  auto result = (*connection)->run(statement, {}, Deadline::in_ms(60'000));
  if (!result) throw std::runtime_error(result.error().text());
  return std::move(*result);
}

}  // namespace ragfs::sql_test
