// ServerClient: calls the HTTP API of a running `ragfs serve`, for commands that need its live state.
//
// It connects directly and follows no redirect, so the token reaches only the given server. An https server must have a
// certificate that the system trusts, or that $SSL_CERT_FILE contains.
// Thread safety: immutable.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "ragfs/cli/session.h"
#include "ragfs/json/json.h"

namespace ragfs::cli {

class ServerClient {
 public:
  // Uses Session::server_url(), and the token in --token-file or $RAGFS_TOKEN, if any. Does not connect.
  // Errors: invalid_argument (the URL or the token is malformed); config (the token file is unreadable).
  static Result<ServerClient> create(Session& session);

  // Calls the route of an operation (runtime/admin/admin.h), and returns the JSON object of a successful response.
  // Errors: those that the server reports; network; timeout; serialization (not a response of RAGFS).
  Result<Json> call(std::string_view operation, const Json& arguments, Deadline deadline) const;

 private:
  ServerClient(std::string url, std::string token) : url_(std::move(url)), token_(std::move(token)) {}
  // `route` is relative to /api/v1/. Without a `body`, the method is GET.
  Result<Json> send(std::string_view route, const std::optional<std::string>& body, Deadline deadline) const;
  Result<Json> parse_response(long status, const std::string& text) const;

  std::string url_;    // without a trailing slash
  std::string token_;  // "" = none
};

}  // namespace ragfs::cli
