#include "ragfs/clients/sql/mariadb_connection.h"

#include <errmsg.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <mysqld_error.h>
#include <openssl/x509.h>
#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <cstdlib>
#include <optional>
#include <utility>

#include "ragfs/base/ca_bundle.h"
#include "ragfs/base/drop_value.h"
#include "ragfs/base/encoding.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::sql {
namespace {

constexpr int64_t kMsPerSec = 1'000;
// Applies to the next transaction only.
constexpr std::string_view kReadCommitted = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED";

ErrorCode mariadb_error_code(unsigned int code) {
  constexpr unsigned int kStatementTimeout = 1969;  // ER_STATEMENT_TIMEOUT; MariaDB only
  constexpr unsigned int kConnectionKilled = 1927;  // ER_CONNECTION_KILLED; MariaDB only
  switch (code) {
    case ER_LOCK_DEADLOCK:
    case ER_LOCK_WAIT_TIMEOUT: return ErrorCode::would_block;
    case ER_DUP_ENTRY: return ErrorCode::already_exists;
    case ER_RECORD_FILE_FULL:
    case ER_DISK_FULL: return ErrorCode::full;
    case ER_OPTION_PREVENTS_STATEMENT: return ErrorCode::read_only;
    case ER_ACCESS_DENIED_ERROR:
    case ER_COLUMNACCESS_DENIED_ERROR:
    case ER_DBACCESS_DENIED_ERROR:
    case ER_TABLEACCESS_DENIED_ERROR: return ErrorCode::permission_denied;
    case ER_NET_PACKET_TOO_LARGE: return ErrorCode::too_large;
    case ER_BAD_DB_ERROR: return ErrorCode::config;
    case ER_DATA_TOO_LONG: return ErrorCode::invalid_argument;
    case ER_SERVER_SHUTDOWN:
    case ER_NET_READ_INTERRUPTED:
    case ER_NET_WRITE_INTERRUPTED:
    case kConnectionKilled: return ErrorCode::network;
    case kStatementTimeout: return ErrorCode::timeout;
    default: return code >= CR_MIN_ERROR && code <= CR_MAX_ERROR ? ErrorCode::network : ErrorCode::io;
  }
}

bool is_number(enum_field_types type) {
  return type == MYSQL_TYPE_TINY || type == MYSQL_TYPE_SHORT || type == MYSQL_TYPE_INT24 || type == MYSQL_TYPE_LONG ||
         type == MYSQL_TYPE_LONGLONG;
}

// Replaces each '?' with a literal. A hexadecimal literal is a binary string in every character set and sql_mode,
// whereas escaping depends on both.
std::string with_literals(std::string_view statement, std::span<const Param> params) {
  std::string text;
  for (const Param& param : params) {
    const size_t mark = statement.find('?');
    text += statement.substr(0, mark);
    statement.remove_prefix(mark + 1);
    if (const auto* number = std::get_if<int64_t>(&param)) {
      text += std::to_string(*number);
      continue;
    }
    const auto* blob = std::get_if<Blob>(&param);
    text.append("X'").append(to_hex(blob != nullptr ? blob->bytes : std::get<std::string_view>(param))).append("'");
  }
  text += statement;
  return text;
}

std::vector<Row> rows_of(MYSQL_RES* result) {
  const size_t columns = mysql_num_fields(result);
  const MYSQL_FIELD* const fields = mysql_fetch_fields(result);
  std::vector<Row> rows;
  rows.reserve(mysql_num_rows(result));
  while (const MYSQL_ROW values = mysql_fetch_row(result)) {
    const unsigned long* const lengths = mysql_fetch_lengths(result);
    Row& row = rows.emplace_back(columns);
    for (size_t i = 0; i < columns; ++i) {
      if (values[i] == nullptr) continue;
      if (is_number(fields[i].type)) {
        std::from_chars(values[i], values[i] + lengths[i], row[i].number);
      } else {
        row[i].text.assign(values[i], lengths[i]);
      }
    }
  }
  return rows;
}

// By default, the library trusts OpenSSL's CA bundle and its directory of CAs, and parses the whole bundle for each
// connection. With only the directory, it reads just the CA that it needs, which takes a tenth of the time.
// Returns that directory if `address` is verified with those defaults, and otherwise "".
std::string system_ca_directory(const ServerAddress& address) {
  if (address.tls != "verify" || !address.ca_file.empty() || !fallback_ca_bundle().empty()) return "";
  const char* const chosen = std::getenv(X509_get_default_cert_dir_env());
  const char* const directory = chosen != nullptr ? chosen : X509_get_default_cert_dir();
  return ::access(directory, X_OK) == 0 ? directory : "";
}

}  // namespace

// One call into the library, which blocks only in wait(). That callback has no user data, so it finds the call through
// a thread-local variable.
class MariadbConnection::Call {
 public:
  // While `connecting`, the library may open a new socket at any time, and a child of fork() must not inherit it.
  // DeferFork therefore blocks fork(), except during wait(), which first applies close_on_fork() to the socket.
  Call(MariadbConnection& connection, Deadline deadline, bool connecting = false)
      : connection_(connection), deadline_(deadline), outer_(std::exchange(current_, this)) {
    if (connecting) defer_fork_.emplace();
  }
  ~Call() { current_ = outer_; }
  Call(const Call&) = delete;
  Call& operator=(const Call&) = delete;

  // For MARIADB_OPT_IO_WAIT. Returns 1 if the socket is ready, and 0 on timeout.
  static int wait(my_socket socket, my_bool is_read, int /*timeout*/) {
    if (current_ == nullptr) return 0;  // the connection is being closed, which must not wait
    const short events = is_read != 0 ? POLLIN : POLLOUT;
    return current_->wait_for(socket, events) ? 1 : 0;
  }

 private:
  bool wait_for(int socket, short events) {
    const bool connecting = defer_fork_.has_value();
    if (connecting) connection_.socket_guard_ = close_on_fork(socket);
    defer_fork_.reset();
    const Deadline until =
        connecting ? deadline_ : connection_.stall_deadline(connection_.stall_timeout_ms_, deadline_);
    const bool ready = !connection_.timed_out_ && wait_for_socket(socket, events, until);
    if (connecting) defer_fork_.emplace();
    if (!ready) connection_.timed_out_ = stall_error(connection_.name_, deadline_);
    return ready;
  }

  static constinit inline thread_local Call* current_ = nullptr;
  MariadbConnection& connection_;
  const Deadline deadline_;
  // Calls can nest: wait() may run Python's signal handlers (InterruptScope), which may use another connection.
  Call* const outer_;
  std::optional<DeferFork> defer_fork_;
};

Result<std::unique_ptr<Connection>> MariadbConnection::open(const ServerAddress& address, Deadline deadline) {
  std::unique_ptr<MariadbConnection> opened(new MariadbConnection(address));
  const Deadline connect_end = Deadline::earlier(deadline, Deadline::in_ms(address.connect_timeout_ms));
  const std::string ca_directory = system_ca_directory(address);
  Result<void> connected = opened->connect(address, ca_directory, connect_end);
  const bool may_need_bundle = !connected && !ca_directory.empty() && !opened->timed_out_ &&
                               mysql_errno(opened->connection_.get()) == CR_SSL_CONNECTION_ERROR;
  if (may_need_bundle) {
    opened = std::unique_ptr<MariadbConnection>(new MariadbConnection(address));
    connected = opened->connect(address, /*ca_directory=*/"", connect_end);
  }
  RAGFS_RETURN_IF_ERROR(connected);
  opened->lock_timeout_ms_ = address.lock_timeout_ms;
  RAGFS_ASSIGN_OR_RETURN(const auto limit, opened->run("SELECT CAST(@@max_allowed_packet AS SIGNED)", {}, deadline));
  opened->max_packet_bytes_ = static_cast<uint64_t>(limit.rows.front().front().number);
  return std::unique_ptr<Connection>(std::move(opened));
}

Result<void> MariadbConnection::connect(const ServerAddress& address, const std::string& ca_directory,
                                        Deadline deadline) {
  const Call call(*this, deadline, /*connecting=*/true);
  connection_.reset(mysql_init(nullptr));
  if (connection_ == nullptr) return fail(ErrorCode::network, fmt::format("{}: out of memory", name_));
  MYSQL* const raw = connection_.get();
  mysql_optionsv(raw, MARIADB_OPT_IO_WAIT, &Call::wait);
  // Call::wait() ignores these values, but the library calls it only if they are set.
  const auto timeout_secs = static_cast<unsigned int>(address.connect_timeout_ms / kMsPerSec + 1);
  for (const mysql_option option : {MYSQL_OPT_CONNECT_TIMEOUT, MYSQL_OPT_READ_TIMEOUT, MYSQL_OPT_WRITE_TIMEOUT}) {
    mysql_options(raw, option, &timeout_secs);
  }
  mysql_options(raw, MYSQL_SET_CHARSET_NAME, "utf8mb4");
  const bool is_socket = address.host.starts_with('/');
  const bool requires_tls = address.tls == "require" || address.tls == "verify";
  // Both options are always set, because their defaults differ between versions of the library.
  const my_bool use_tls = requires_tls || (address.tls == "prefer" && !is_socket) ? 1 : 0;
  const my_bool verify = address.tls == "verify" ? 1 : 0;
  mysql_options(raw, MYSQL_OPT_SSL_ENFORCE, &use_tls);
  mysql_options(raw, MYSQL_OPT_SSL_VERIFY_SERVER_CERT, &verify);
  const std::string ca_file = verify != 0 && address.ca_file.empty() ? fallback_ca_bundle() : address.ca_file;
  if (use_tls != 0 && !ca_file.empty()) mysql_options(raw, MYSQL_OPT_SSL_CA, ca_file.c_str());
  if (!ca_directory.empty()) mysql_options(raw, MYSQL_OPT_SSL_CAPATH, ca_directory.c_str());
  const std::string password = address.password.value();
  // CLIENT_FOUND_ROWS makes an UPDATE count the matched rows, even if unchanged, as SQLite and PostgreSQL do.
  if (mysql_real_connect(raw, is_socket ? nullptr : address.host.c_str(), address.user.c_str(), password.c_str(),
                         address.database.c_str(), static_cast<unsigned int>(address.port),
                         is_socket ? address.host.c_str() : nullptr,
                         CLIENT_MULTI_STATEMENTS | CLIENT_FOUND_ROWS) == nullptr) {
    if (timed_out_) return fail(ErrorCode::timeout, fmt::format("{}: timed out while connecting", name_));
    const ErrorCode code = mariadb_error_code(mysql_errno(raw));
    return fail(code == ErrorCode::io ? ErrorCode::network : code, fmt::format("{}: {}", name_, mysql_error(raw)));
  }
  // Despite its name, MYSQL_OPT_SSL_ENFORCE continues without TLS if the server does not offer it.
  if (requires_tls && mysql_get_ssl_cipher(raw) == nullptr) {
    return fail(ErrorCode::network,
                fmt::format("{}: the server does not support TLS, but sql.tls is {}", name_, address.tls));
  }
  const int socket = mysql_get_socket(raw);
  socket_guard_ = close_on_fork(socket);
  ::fcntl(socket, F_SETFL, ::fcntl(socket, F_GETFL) | O_NONBLOCK);  // otherwise TLS would block outside Call::wait()
  return {};
}

std::unexpected<Error> MariadbConnection::make_error(unsigned int code, const char* message) {
  if (timed_out_) return std::unexpected(*timed_out_);
  const ErrorCode kind = mariadb_error_code(code);
  // The server closes the connection after a packet that is too large.
  if (kind == ErrorCode::network || kind == ErrorCode::too_large) usable_ = false;
  if (kind == ErrorCode::invalid_argument) {
    return fail(kind, message);  // omits the server URL, because any HTTP client can see this error
  }
  return fail(kind, fmt::format("{}: {}", name_, message));
}

Result<QueryResult> MariadbConnection::query(std::string_view statements, size_t wanted, Deadline deadline) {
  if (timed_out_) return std::unexpected(*timed_out_);
  if (deadline.expired()) return fail(ErrorCode::timeout, name_);
  const Call call(*this, deadline);
  MYSQL* const raw = connection_.get();
  QueryResult result;
  int code = mysql_real_query(raw, statements.data(), statements.size());
  for (size_t i = 0; code == 0; ++i) {
    const std::unique_ptr<MYSQL_RES, Close> stored(mysql_store_result(raw));
    if (timed_out_ || (stored == nullptr && mysql_field_count(raw) > 0)) break;
    if (i == wanted && stored != nullptr) result.rows = rows_of(stored.get());
    if (i == wanted && stored == nullptr) result.changed = mysql_affected_rows(raw);
    code = mysql_next_result(raw);
    if (code == -1) return result;  // no more results
  }
  return make_error(mysql_errno(raw), mysql_error(raw));
}

Result<QueryResult> MariadbConnection::run(std::string_view statement, std::span<const Param> params,
                                           Deadline deadline) {
  if (deadline.expired()) return fail(ErrorCode::timeout, name_);  // needs no ROLLBACK
  const std::string text = with_literals(statement, params);
  unsigned int status = 0;
  mariadb_get_infov(connection_.get(), MARIADB_CONNECTION_SERVER_STATUS, &status);
  if ((status & SERVER_STATUS_IN_TRANS) != 0) return query(text, 0, deadline);
  // The session may have any isolation level, and autocommit may be off.
  Result<QueryResult> result = query(fmt::format("{}; {}; COMMIT", kReadCommitted, text), 1, deadline);
  // The failure has skipped the COMMIT.
  if (!result && usable() && !script("ROLLBACK", deadline)) usable_ = false;
  return result;
}

Result<void> MariadbConnection::script(std::string_view statements, Deadline deadline) {
  return drop_value(query(statements, SIZE_MAX, deadline));
}

Result<void> MariadbConnection::begin(std::string_view statements, Deadline deadline) {
  const int64_t lock_wait_secs = (lock_wait_ms(lock_timeout_ms_, deadline) + kMsPerSec - 1) / kMsPerSec;
  // net_write_timeout covers a client that stops reading a result. Only MariaDB 10.3 and later execute the comment.
  return script(fmt::format("SET SESSION innodb_lock_wait_timeout = {0}, net_write_timeout = {1} "
                            "/*M!100300 , idle_transaction_timeout = {1} */; {2}; {3}",
                            lock_wait_secs, kMaxSilenceMs / kMsPerSec, kReadCommitted, statements),
                deadline);
}

// The server closes a connection that exceeds the limit, which would look like an outage.
Result<void> MariadbConnection::check_value_size(uint64_t bytes) const {
  constexpr uint64_t kRestOfStatementBytes = 8192;  // includes a path
  const uint64_t needed_bytes = 2 * bytes + kRestOfStatementBytes;
  if (needed_bytes <= max_packet_bytes_) return {};
  return fail_client_safe(
      ErrorCode::too_large,
      fmt::format("{} bytes do not fit in the database's max_allowed_packet of {} bytes; raise it to at least {}",
                  bytes, max_packet_bytes_, needed_bytes));
}

}  // namespace ragfs::sql
