// Tests the epoch record in real PostgreSQL and MariaDB servers, also behind connection poolers.
#include <unistd.h>

#include <fstream>

#include "ragfs/backends/sql/sql_backend.h"
#include "tests/redis/redis_fixture.h"
#include "tests/sql/sql_server.h"
#include "tests/support/build_paths.h"
#include "tests/support/epoch_store_checks.h"

namespace ragfs::sql_test {
namespace {

using epoch_test::in_a_minute;

class SqlEpochRecord : public ::testing::TestWithParam<SqlConfig::Database> {
 protected:
  ~SqlEpochRecord() override { redis_test::end_program(pooler_); }

  bool is_postgres() const { return GetParam() == SqlConfig::Database::postgresql; }
  static std::shared_ptr<Backend> open(const SqlConfig& config) { return SqlBackend::open(config).value(); }

  static std::shared_ptr<EpochStore> store_of(const std::shared_ptr<Backend>& backend) {
    return {backend, backend->services().epoch_store};
  }

  // Starts a pooler that resets the session after every transaction, and points config_ to it.
  void start_pooler() {
    const std::string server_port = std::to_string(config_.server.port);
    const uint16_t port = redis_test::free_port();
    std::vector<std::string> command = {"/usr/bin/python3", source_file("tests/deployment/mariadb_proxy.py"),
                                        server_port, std::to_string(port)};
    if (is_postgres()) {
      std::ofstream(dir_ / "users") << fmt::format("\"{}\" \"{}\"\n", config_.server.user,
                                                   config_.server.password.value());
      std::ofstream(dir_ / "pgbouncer.ini") << fmt::format(
          "[databases]\n* = host=127.0.0.1 port={}\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {}\n"
          "unix_socket_dir =\nauth_type = trust\nauth_file = {}\npool_mode = transaction\n"
          "server_reset_query_always = 1\ndefault_pool_size = 2\n",
          server_port, port, dir_ / "users");
      command = {"/usr/sbin/pgbouncer", dir_ / "pgbouncer.ini"};
      if (::geteuid() == 0) command.emplace_back("--user=postgres");
      std::filesystem::permissions(dir_.path(), std::filesystem::perms(0755));
    }
    pooler_ = redis_test::start_program(command, dir_ / "log");
    config_.server.port = port;
    config_.server.tls = "off";
    ASSERT_TRUE(eventually([&] { return SqlBackend::open(config_).has_value(); }))
        << redis_test::log_tail(dir_ / "log");
  }

  SqlConfig config_ = SqlServer::shared(GetParam()).fresh_config();
  redis_test::TempDir dir_;
  pid_t pooler_ = 0;
};

INSTANTIATE_TEST_SUITE_P(Servers, SqlEpochRecord,
                         ::testing::Values(SqlConfig::Database::postgresql, SqlConfig::Database::mariadb),
                         [](const auto& info) {
                           return info.param == SqlConfig::Database::postgresql ? "postgresql" : "mariadb";
                         });

TEST_P(SqlEpochRecord, OneOfSeveralConcurrentSwapsSucceedsBehindAPooler) {
  if (is_postgres()) {
    SqlServer::run(config_, fmt::format("ALTER DATABASE {} SET default_transaction_isolation = 'serializable'",
                                        config_.server.database));
  }
  const auto direct = open(config_);
  ASSERT_NO_FATAL_FAILURE(start_pooler());
  epoch_test::check_concurrent_swaps({store_of(open(config_)), store_of(open(config_)), store_of(direct)});

  const Context ctx;
  const StoredEpoch before = store_of(direct)->read_epoch(in_a_minute()).value();
  EXPECT_TRUE(direct->read_dir(ctx, PathView()).value().empty());
  ASSERT_TRUE(direct->remove_all(ctx, PathView()));
  EXPECT_EQ(store_of(direct)->read_epoch(in_a_minute()).value().bytes, before.bytes);
  EXPECT_EQ(open(config_)->traits().identity, direct->traits().identity);
}

TEST_P(SqlEpochRecord, AReadOnlySessionJoinsTheLog) {
  const auto writer = open(config_);
  SqlConfig read_only = config_;
  if (is_postgres()) {
    // The writer's session is already open, so this does not affect it.
    SqlServer::run(config_,
                   fmt::format("ALTER DATABASE {} SET default_transaction_read_only = on", config_.server.database));
  } else {
    SqlConfig root = config_;
    root.server.host = SqlServer::run(config_, "SELECT @@socket").rows.at(0).at(0).text;
    root.server.user = "root";
    root.server.password = "";
    read_only.server.user = "reader";
    SqlServer::run(root, fmt::format("GRANT SELECT ON {}.* TO reader@'127.0.0.1' IDENTIFIED BY '{}'",
                                     config_.server.database, config_.server.password.value()));
  }
  epoch_test::check_read_only_node(store_of(open(read_only)), store_of(writer), dir_.path());
}

TEST(SqliteEpochRecord, DoesNotExist) { EXPECT_EQ(SqlBackend::open({}).value()->services().epoch_store, nullptr); }

}  // namespace
}  // namespace ragfs::sql_test
