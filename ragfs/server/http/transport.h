// Transport: the byte stream of a Connection, over TCP with optional TLS.
//
// Thread-safety: not synchronized; used only on the thread of its Loop.
#pragma once

#include <boost/asio/awaitable.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/ssl/context.hpp>
#include <boost/asio/ssl/stream.hpp>
#include <boost/system/error_code.hpp>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/server/http/socket_owner.h"

namespace ragfs::server {

class Transport {
 public:
  // `tls` is nullptr for plain TCP. The transport holds its own reference to OpenSSL's context.
  Transport(boost::asio::ip::tcp::socket socket, boost::asio::ssl::context* tls);

  // Does nothing without TLS.
  boost::asio::awaitable<boost::system::error_code> handshake();
  // Returns the number of bytes read, or 0 at the end of the stream or on an error.
  boost::asio::awaitable<size_t> read_some(char* into, size_t size);
  // Writes the concatenation of `first` and `second`, or only its beginning. Returns the number of bytes written, or 0
  // on an error.
  boost::asio::awaitable<size_t> write_some(std::string_view first, std::string_view second);
  // Shuts down the sending side. Reading remains possible.
  void shutdown_send();
  void close();
  // True if the peer has closed the connection or its sending side. Does not block.
  bool peer_closed();
  // The IP address of the peer, without the port; "" if it is unknown.
  std::string remote() const { return remote_; }
  // The local user who owns the client's socket. Errors: those of peer_user().
  Result<uid_t> user() { return peer_user(socket_.native_handle()); }

 private:
  boost::asio::ip::tcp::socket socket_;
  std::optional<boost::asio::ssl::stream<boost::asio::ip::tcp::socket&>> tls_;
  std::string remote_;
};

}  // namespace ragfs::server
