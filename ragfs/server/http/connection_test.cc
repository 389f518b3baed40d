// A failure in one response must affect only its own connection.
#include <gtest/gtest.h>

#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/read.hpp>
#include <boost/asio/write.hpp>
#include <new>
#include <string>

#include "ragfs/server/http_server.h"
#include "tests/support/dispatcher_fixture.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs::server {
namespace {

namespace asio = boost::asio;

class ConnectionTest : public DispatcherFixture {
 protected:
  ConnectionTest() : DispatcherFixture("/m") {
    ServerConfig config;
    config.address = "127.0.0.1:0";
    auto started = HttpServer::start(*instance_, config, "1.2.3");
    if (!started) ADD_FAILURE() << started.error().text();
    server_ = std::move(*started);
  }

  // Sends a GET on a new connection and returns the raw response.
  std::string get(const std::string& target) {
    const std::string url = server_->url();
    const int port = std::stoi(url.substr(url.rfind(':') + 1));
    asio::io_context io;
    asio::ip::tcp::socket socket(io);
    socket.connect({asio::ip::address_v4::loopback(), static_cast<uint16_t>(port)});
    asio::write(socket, asio::buffer("GET " + target + " HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"));
    std::string response;
    boost::system::error_code eof;
    asio::read(socket, asio::dynamic_buffer(response), eof);
    return response;
  }

  std::unique_ptr<HttpServer> server_;
};

TEST_F(ConnectionTest, ExceptionInBodyTruncatesOnlyThatResponse) {
  ASSERT_TRUE(instance_->fs().write(Context(), *Path::parse("/m/f"), "content", 0, WriteFlag::create));
  const std::string file = "/api/v1/files?path=/m/f&stream=true";
  PausePoints::set_handler("body.next_part", [] { throw std::bad_alloc(); });
  const std::string truncated = get(file);
  PausePoints::clear();
  EXPECT_TRUE(truncated.starts_with("HTTP/1.1 200")) << truncated;
  EXPECT_FALSE(truncated.ends_with("0\r\n\r\n")) << "the final chunk would mark the body as complete";
  EXPECT_TRUE(get(file).ends_with("7\r\ncontent\r\n0\r\n\r\n"));
}

}  // namespace
}  // namespace ragfs::server
