#include "ragfs/clients/sql/mariadb_connection.h"

#include <errmsg.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <mysqld_error.h>
#include <poll.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "ragfs/base/interrupt.h"

namespace ragfs::sql {
namespace {

constexpr int64_t kMsPerSec = 1'000;

ErrorCode mariadb_error_code(unsigned int code) {
  constexpr unsigned int kStatementTimeout = 1969;  // ER_STATEMENT_TIMEOUT; MariaDB only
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
    case ER_UNKNOWN_STMT_HANDLER: return ErrorCode::network;  // a proxy has replaced the session; reconnect
    case ER_NET_PACKET_TOO_LARGE: return ErrorCode::too_large;
    case ER_BAD_DB_ERROR: return ErrorCode::config;
    case ER_DATA_TOO_LONG: return ErrorCode::invalid_argument;
    case kStatementTimeout: return ErrorCode::timeout;
    default: return code >= CR_MIN_ERROR && code <= CR_MAX_ERROR ? ErrorCode::network : ErrorCode::io;
  }
}

bool is_number(enum_field_types type) {
  return type == MYSQL_TYPE_TINY || type == MYSQL_TYPE_SHORT || type == MYSQL_TYPE_INT24 || type == MYSQL_TYPE_LONG ||
         type == MYSQL_TYPE_LONGLONG;
}

std::vector<MYSQL_BIND> make_bindings(std::span<const Param> params) {
  std::vector<MYSQL_BIND> binds(params.size());
  for (size_t i = 0; i < params.size(); ++i) {
    MYSQL_BIND& bind = binds[i];
    if (const auto* number = std::get_if<int64_t>(&params[i])) {
      bind.buffer_type = MYSQL_TYPE_LONGLONG;
      bind.buffer = const_cast<int64_t*>(number);  // the library does not modify parameters
      continue;
    }
    const auto* text = std::get_if<std::string_view>(&params[i]);
    const std::string_view bytes = text == nullptr ? std::get<Blob>(params[i]).bytes : *text;
    bind.buffer_type = MYSQL_TYPE_BLOB;  // also for text, to avoid character set conversion
    bind.buffer = const_cast<char*>(bytes.data() == nullptr ? "" : bytes.data());
    bind.buffer_length = bytes.size();
  }
  return binds;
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
    return current_->wait_for(socket, is_read != 0 ? POLLIN : POLLOUT) ? 1 : 0;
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
  auto ready = opened->connect(address, Deadline::earlier(deadline, Deadline::in_ms(address.connect_timeout_ms)));
  if (!ready) return std::unexpected(std::move(ready.error()));
  const int64_t lock_secs = std::max<int64_t>(1, address.lock_timeout_ms / kMsPerSec);
  opened->settings_ = fmt::format(
      "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED; SET SESSION innodb_lock_wait_timeout = {}", lock_secs);
  ready = opened->script(opened->settings_, deadline);
  if (!ready) return std::unexpected(std::move(ready.error()));
  const auto limit = opened->run("SELECT CAST(@@max_allowed_packet AS SIGNED)", {}, deadline);
  if (!limit) return std::unexpected(limit.error());
  opened->max_packet_bytes_ = static_cast<uint64_t>(limit->rows.front().front().number);
  return std::unique_ptr<Connection>(std::move(opened));
}

Result<void> MariadbConnection::connect(const ServerAddress& address, Deadline deadline) {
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
  if (use_tls != 0 && !address.ca_file.empty()) mysql_options(raw, MYSQL_OPT_SSL_CA, address.ca_file.c_str());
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
  if (kind == ErrorCode::invalid_argument)
    return fail(kind, message);  // omits the server URL, because any HTTP client can see this error
  return fail(kind, fmt::format("{}: {}", name_, message));
}

std::unexpected<Error> MariadbConnection::make_error(MYSQL_STMT* statement) {
  return make_error(mysql_stmt_errno(statement), mysql_stmt_error(statement));
}

Result<MYSQL_STMT*> MariadbConnection::prepared(std::string_view text) {
  std::string key(text);
  if (const auto found = statements_.find(key); found != statements_.end()) return found->second.get();
  if (statements_.size() >= kMaxPreparedStatements) statements_.clear();
  Statement statement(mysql_stmt_init(connection_.get()));
  if (statement == nullptr) return make_error(mysql_errno(connection_.get()), mysql_error(connection_.get()));
  // Makes the library report each column's longest value, which determines the buffer sizes.
  const my_bool enable = 1;
  mysql_stmt_attr_set(statement.get(), STMT_ATTR_UPDATE_MAX_LENGTH, &enable);
  if (mysql_stmt_prepare(statement.get(), text.data(), text.size()) != 0) return make_error(statement.get());
  return statements_.emplace(std::move(key), std::move(statement)).first->second.get();
}

Result<std::vector<Row>> MariadbConnection::fetch_rows(MYSQL_STMT* statement) {
  const std::unique_ptr<MYSQL_RES, Close> meta(mysql_stmt_result_metadata(statement));
  if (meta == nullptr) return std::vector<Row>();
  if (mysql_stmt_store_result(statement) != 0) return make_error(statement);
  const size_t columns = mysql_num_fields(meta.get());
  struct Column {
    int64_t number = 0;
    std::string text;
    unsigned long length = 0;
    my_bool null = 0;
  };
  std::vector<Column> buffers(columns);
  std::vector<MYSQL_BIND> binds(columns);
  const std::unique_ptr<MYSQL_RES, Close> stored(mysql_stmt_result_metadata(statement));  // max_length is set only now
  const MYSQL_FIELD* const fields = mysql_fetch_fields(stored.get());
  for (size_t i = 0; i < columns; ++i) {
    binds[i].is_null = &buffers[i].null;
    binds[i].length = &buffers[i].length;
    if (is_number(fields[i].type)) {
      binds[i].buffer_type = MYSQL_TYPE_LONGLONG;
      binds[i].buffer = &buffers[i].number;
      continue;
    }
    buffers[i].text.resize(fields[i].max_length);
    binds[i].buffer_type = MYSQL_TYPE_BLOB;
    binds[i].buffer = buffers[i].text.data();
    binds[i].buffer_length = buffers[i].text.size();
  }
  if (mysql_stmt_bind_result(statement, binds.data()) != 0) return make_error(statement);
  std::vector<Row> rows;
  rows.reserve(mysql_stmt_num_rows(statement));
  int code = mysql_stmt_fetch(statement);
  for (; code == 0; code = mysql_stmt_fetch(statement)) {
    Row& row = rows.emplace_back(columns);
    for (size_t i = 0; i < columns; ++i) {
      if (buffers[i].null != 0) continue;
      row[i].number = buffers[i].number;
      if (!is_number(fields[i].type)) row[i].text.assign(buffers[i].text, 0, buffers[i].length);
    }
  }
  mysql_stmt_free_result(statement);
  if (code == MYSQL_NO_DATA) return rows;
  return code == MYSQL_DATA_TRUNCATED ? fail(ErrorCode::io, fmt::format("{}: a value was truncated", name_))
                                      : make_error(statement);
}

Result<QueryResult> MariadbConnection::run(std::string_view text, std::span<const Param> params, Deadline deadline) {
  if (timed_out_) return std::unexpected(*timed_out_);
  if (deadline.expired()) return fail(ErrorCode::timeout, name_);
  const Call call(*this, deadline);
  const auto statement = prepared(text);
  if (!statement) return std::unexpected(statement.error());
  std::vector<MYSQL_BIND> binds = make_bindings(params);
  if (!binds.empty() && mysql_stmt_bind_param(*statement, binds.data()) != 0) return make_error(*statement);
  if (mysql_stmt_execute(*statement) != 0) return make_error(*statement);
  QueryResult result;
  if (mysql_stmt_field_count(*statement) == 0) result.changed = mysql_stmt_affected_rows(*statement);
  auto rows = fetch_rows(*statement);
  if (!rows) return std::unexpected(std::move(rows.error()));
  result.rows = std::move(*rows);
  return result;
}

Result<void> MariadbConnection::script(std::string_view statements, Deadline deadline) {
  if (timed_out_) return std::unexpected(*timed_out_);
  if (deadline.expired()) return fail(ErrorCode::timeout, name_);
  const Call call(*this, deadline);
  MYSQL* const raw = connection_.get();
  int code = mysql_real_query(raw, statements.data(), statements.size());
  while (code == 0) {
    const std::unique_ptr<MYSQL_RES, Close> ignored(mysql_store_result(raw));
    if (timed_out_) break;
    code = mysql_next_result(raw);
    if (code == -1) return {};  // no more results
  }
  return make_error(mysql_errno(raw), mysql_error(raw));
}

Result<void> MariadbConnection::begin(std::string_view statements, Deadline deadline) {
  return script(fmt::format("{}; {}", settings_, statements), deadline);
}

// The server closes a connection that exceeds the limit, which would look like an outage.
Result<void> MariadbConnection::check_value_size(uint64_t bytes) const {
  constexpr uint64_t kOtherParamsBytes = 4096;  // a path and some numbers
  if (bytes + kOtherParamsBytes <= max_packet_bytes_) return {};
  return fail_client_safe(
      ErrorCode::too_large,
      fmt::format("{} bytes do not fit in the database's max_allowed_packet of {} bytes; raise that setting", bytes,
                  max_packet_bytes_));
}

}  // namespace ragfs::sql
