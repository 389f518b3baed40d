#include "ragfs/clients/sql/postgres_connection.h"

#include <endian.h>
#include <fmt/format.h>
#include <poll.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <tuple>
#include <utility>

#include "ragfs/base/drop_value.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::sql {
namespace {

constexpr int kBinary = 1;  // libpq's format code; 0 is text
// Type OIDs from the pg_type catalog.
constexpr Oid kInt8 = 20;
constexpr Oid kInt4 = 23;

// Maps an SQLSTATE to an ErrorCode. The first two characters of an SQLSTATE are its class. See
// https://www.postgresql.org/docs/15/errcodes-appendix.html.
ErrorCode postgres_error_code(std::string_view state) {
  // serialization_failure, deadlock_detected, lock_not_available
  if (state == "40001" || state == "40P01" || state == "55P03") return ErrorCode::would_block;
  if (state == "23505") return ErrorCode::already_exists;     // unique_violation
  if (state == "57014") return ErrorCode::timeout;            // query_canceled
  if (state == "25P03") return ErrorCode::network;            // idle_in_transaction_session_timeout
  if (state == "25006") return ErrorCode::read_only;          // read_only_sql_transaction
  if (state == "42501") return ErrorCode::permission_denied;  // insufficient_privilege
  if (state == "3D000") return ErrorCode::config;             // invalid_catalog_name
  const std::string_view group = state.substr(0, 2);
  if (group == "53") return ErrorCode::full;                      // insufficient resources
  if (group == "28") return ErrorCode::permission_denied;         // invalid authorization
  if (group == "57" || group == "08") return ErrorCode::network;  // operator intervention, connection exception
  return ErrorCode::io;
}

// libpq provides no SQLSTATE for a failed connection attempt, so the error is classified by its text.
ErrorCode connect_error_code(std::string_view message) {
  if (message.contains("authentication") || message.contains("role \"")) return ErrorCode::permission_denied;
  if (message.contains("does not exist")) return ErrorCode::config;
  if (message.contains("no such database")) return ErrorCode::config;  // from PgBouncer
  return ErrorCode::network;
}

std::string one_line(const char* text) {
  std::string line = text == nullptr ? "" : text;
  while (line.ends_with('\n')) line.pop_back();
  std::ranges::replace_if(line, [](char c) { return c == '\n' || c == '\t'; }, ' ');
  return line;
}

// Replaces each `?` with $1, $2, ... It does not parse SQL, so a string literal must not contain `?`.
std::string number_placeholders(std::string_view statement) {
  std::string out;
  int count = 0;
  for (const char c : statement) {
    if (c == '?') {
      out += fmt::format("${}", ++count);
    } else {
      out += c;
    }
  }
  return out;
}

Cell postgres_cell(const PGresult* result, int row, int column) {
  Cell cell;
  if (PQgetisnull(result, row, column)) return cell;
  const char* bytes = PQgetvalue(result, row, column);
  const auto size = static_cast<size_t>(PQgetlength(result, row, column));
  if (PQftype(result, column) == kInt8) {
    uint64_t number = 0;
    std::memcpy(&number, bytes, sizeof number);
    cell.number = static_cast<int64_t>(be64toh(number));
  } else if (PQftype(result, column) == kInt4) {
    uint32_t number = 0;
    std::memcpy(&number, bytes, sizeof number);
    cell.number = static_cast<int32_t>(be32toh(number));
  } else {
    cell.text.assign(bytes, size);
  }
  return cell;
}

// Parameter arrays for libpq. Integers are sent as text, because only the server knows the column width.
struct BoundParams {
  explicit BoundParams(std::span<const Param> params) {
    texts.reserve(params.size());  // `values` points into the elements, so they must not move
    for (const Param& param : params) {
      if (const auto* number = std::get_if<int64_t>(&param)) {
        texts.push_back(fmt::format("{}", *number));
        add(texts.back(), 0);
      } else if (const auto* text = std::get_if<std::string_view>(&param)) {
        add(*text, kBinary);
      } else {
        add(std::get<Blob>(param).bytes, kBinary);
      }
    }
  }
  void add(std::string_view bytes, int format) {
    values.push_back(bytes.data() == nullptr ? "" : bytes.data());  // libpq would send nullptr as SQL NULL
    lengths.push_back(static_cast<int>(bytes.size()));
    formats.push_back(format);
  }
  std::vector<std::string> texts;
  std::vector<const char*> values;
  std::vector<int> lengths;
  std::vector<int> formats;
};

const char* tls_mode(const std::string& tls) {
  if (tls == "off") return "disable";
  if (tls == "require") return "require";
  return tls == "verify" ? "verify-full" : "prefer";
}

}  // namespace

Result<std::unique_ptr<Connection>> PostgresConnection::open(const ServerAddress& address, Deadline deadline) {
  const std::string port = address.port == 0 ? "" : fmt::format("{}", address.port);
  const std::string password = address.password.value();
  const std::array<std::pair<const char*, const char*>, 12> settings = {{
      {"host", address.host.c_str()},
      {"port", port.c_str()},
      {"user", address.user.c_str()},
      {"password", password.c_str()},
      {"dbname", address.database.c_str()},
      {"sslmode", tls_mode(address.tls)},
      {"sslrootcert", address.ca_file.empty() ? nullptr : address.ca_file.c_str()},
      {"client_encoding", "UTF8"},
      {"application_name", "ragfs"},
      // Stop retransmitting after 10 s, so that an abandoned statement cannot reach the server much later.
      {"tcp_user_timeout", "10000"},
      {"keepalives_idle", "10"},
      {nullptr, nullptr},
  }};
  std::array<const char*, 12> keys{};
  std::array<const char*, 12> values{};
  for (size_t i = 0; i < settings.size(); ++i) std::tie(keys[i], values[i]) = settings[i];
  const std::string name = address.text("postgresql");
  std::unique_ptr<PGconn, Finish> connection;
  ForkGuard socket_guard;
  {
    const DeferFork defer_fork;
    connection.reset(PQconnectStartParams(keys.data(), values.data(), 0));
    socket_guard = close_on_fork(PQsocket(connection.get()));
  }
  if (connection == nullptr) return fail(ErrorCode::network, fmt::format("{}: out of memory", name));
  deadline = Deadline::earlier(deadline, Deadline::in_ms(address.connect_timeout_ms));
  auto state = PQstatus(connection.get()) == CONNECTION_BAD ? PGRES_POLLING_FAILED : PGRES_POLLING_WRITING;
  while (state != PGRES_POLLING_OK && state != PGRES_POLLING_FAILED) {
    const short events = state == PGRES_POLLING_READING ? POLLIN : POLLOUT;
    if (!wait_for_socket(PQsocket(connection.get()), events, deadline)) {
      return fail(ErrorCode::timeout, fmt::format("{}: timed out while connecting", name));
    }
    const DeferFork defer_fork;  // each step may replace the socket
    state = PQconnectPoll(connection.get());
    socket_guard = close_on_fork(PQsocket(connection.get()));
  }
  if (state == PGRES_POLLING_FAILED) {
    const std::string why = one_line(PQerrorMessage(connection.get()));
    return fail(connect_error_code(why), fmt::format("{}: {}", name, why));
  }
  PQsetnonblocking(connection.get(), 1);  // otherwise sending a large statement could block without a limit
  return std::unique_ptr<Connection>(new PostgresConnection(std::move(connection), std::move(socket_guard), address));
}

PostgresConnection::PostgresConnection(std::unique_ptr<PGconn, Finish> connection, ForkGuard socket_guard,
                                       const ServerAddress& address)
    : connection_(std::move(connection)),
      socket_guard_(std::move(socket_guard)),
      name_(address.text("postgresql")),
      lock_timeout_ms_(std::max<int64_t>(address.lock_timeout_ms, 1)),  // 0 would disable the timeout
      stall_timeout_ms_(address.stall_timeout_ms + lock_timeout_ms_),
      sync_commits_(address.sync_commits) {}

std::unexpected<Error> PostgresConnection::mark_unusable(ErrorCode code, std::string_view why) {
  usable_ = false;
  return fail(code, fmt::format("{}: {}", name_, why));
}

Error PostgresConnection::error(const PGresult* result) const {
  const char* state = PQresultErrorField(result, PG_DIAG_SQLSTATE);
  const char* message = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);
  const ErrorCode code = state == nullptr ? ErrorCode::network : postgres_error_code(state);
  return {code, fmt::format("{}: {}", name_, message == nullptr ? one_line(PQresultErrorMessage(result)) : message)};
}

std::unexpected<Error> PostgresConnection::connection_lost() {
  return mark_unusable(ErrorCode::network, one_line(PQerrorMessage(connection_.get())));
}

Result<void> PostgresConnection::wait_while_busy(Deadline deadline) {
  while (PQisBusy(connection_.get())) {
    // The connection is non-blocking, so part of the query may still be buffered. PQflush() then returns 1.
    const int unsent = PQflush(connection_.get());
    if (unsent < 0) return connection_lost();
    if (!PQisBusy(connection_.get())) break;  // PQflush() also reads
    const short events = unsent == 0 ? POLLIN : POLLIN | POLLOUT;
    if (!wait_for_socket(PQsocket(connection_.get()), events, stall_deadline(stall_timeout_ms_, deadline))) {
      usable_ = false;
      return std::unexpected(stall_error(name_, deadline));
    }
    if (PQconsumeInput(connection_.get()) == 0) return connection_lost();
  }
  return {};
}

Result<PostgresConnection::Reply> PostgresConnection::await_result(bool sent, Deadline deadline) {
  if (!usable_ || !sent) return connection_lost();
  Reply last;
  // libpq accepts the next query only after all results have been read, even those after a failure.
  for (;;) {
    RAGFS_RETURN_IF_ERROR(wait_while_busy(deadline));
    Reply next(PQgetResult(connection_.get()));
    if (next == nullptr) break;
    // If several statements ran, report the first failure.
    if (last == nullptr || PQresultStatus(last.get()) != PGRES_FATAL_ERROR) last = std::move(next);
  }
  if (last == nullptr) return mark_unusable(ErrorCode::network, "the server returned no result");
  const ExecStatusType status = PQresultStatus(last.get());
  if (status == PGRES_COMMAND_OK || status == PGRES_TUPLES_OK || status == PGRES_EMPTY_QUERY) return last;
  Error why = error(last.get());
  if (PQstatus(connection_.get()) == CONNECTION_BAD || why.code == ErrorCode::network) usable_ = false;
  return std::unexpected(std::move(why));
}

Result<QueryResult> PostgresConnection::run(std::string_view statement, std::span<const Param> params,
                                            Deadline deadline) {
  const BoundParams bound(params);
  const int sent =
      PQsendQueryParams(connection_.get(), number_placeholders(statement).c_str(), static_cast<int>(params.size()),
                        nullptr, bound.values.data(), bound.lengths.data(), bound.formats.data(), kBinary);
  RAGFS_ASSIGN_OR_RETURN(const auto result, await_result(sent == 1, deadline));
  QueryResult out;
  const int columns = PQnfields(result.get());
  out.rows.resize(static_cast<size_t>(PQntuples(result.get())));
  for (size_t row = 0; row < out.rows.size(); ++row) {
    out.rows[row].reserve(static_cast<size_t>(columns));
    for (int column = 0; column < columns; ++column) {
      out.rows[row].push_back(postgres_cell(result.get(), static_cast<int>(row), column));
    }
  }
  out.changed = std::strtoull(PQcmdTuples(result.get()), nullptr, 10);
  return out;
}

Result<void> PostgresConnection::script(std::string_view statements, Deadline deadline) {
  const int sent = PQsendQuery(connection_.get(), std::string(statements).c_str());
  return drop_value(await_result(sent == 1, deadline));
}

// `statements` contains the BEGIN. The statements of one message share a transaction, so SET LOCAL may precede it.
Result<void> PostgresConnection::begin(std::string_view statements, Deadline deadline) {
  // Changes only the value `off`, so that other settings such as `remote_apply` stay in effect.
  constexpr std::string_view kSyncCommit =
      "SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'";
  return script(fmt::format("SET LOCAL lock_timeout = {}; SET LOCAL idle_in_transaction_session_timeout = {}; {}; {}",
                            lock_wait_ms(lock_timeout_ms_, deadline), kMaxSilenceMs, statements,
                            sync_commits_ ? kSyncCommit : ""),
                deadline);
}

}  // namespace ragfs::sql
