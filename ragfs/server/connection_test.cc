// What goes wrong with one answer stays with its connection.
#include <gtest/gtest.h>

#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/read.hpp>
#include <boost/asio/write.hpp>
#include <new>
#include <string>

#include "ragfs/base/pause_point.h"
#include "tests/support/dispatcher_fixture.h"
#include "ragfs/server/http_server.h"

namespace ragfs::server {
namespace {

namespace asio = boost::asio;

class OneAnswer : public DispatcherFixture {
 protected:
  OneAnswer() : DispatcherFixture("/m") {
    ServerConfig config;
    config.address = "127.0.0.1:0";
    auto started = HttpServer::start(*instance_, config, "1.2.3");
    if (!started) ADD_FAILURE() << started.error().text();
    server_ = std::move(*started);
  }

  // All that comes back on a connection of its own.
  std::string get(const std::string& target) {
    const std::string url = server_->url();
    const int port = std::stoi(url.substr(url.rfind(':') + 1));
    asio::io_context io;
    asio::ip::tcp::socket socket(io);
    socket.connect({asio::ip::address_v4::loopback(), static_cast<uint16_t>(port)});
    asio::write(socket, asio::buffer("GET " + target + " HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"));
    std::string answer;
    boost::system::error_code end;
    asio::read(socket, asio::dynamic_buffer(answer), end);
    return answer;
  }

  std::unique_ptr<HttpServer> server_;
};

TEST_F(OneAnswer, WhoseBodyThrowsIsCutOffAndTheServerLives) {
  ASSERT_TRUE(instance_->fs().write(Context(), *Path::parse("/m/f"), "content", 0, WriteFlag::create));
  const std::string file = "/api/v1/files?path=/m/f&stream=true";
  PausePoints::set_handler("body.next_part", [] { throw std::bad_alloc(); });
  const std::string cut_off = get(file);
  PausePoints::clear();
  EXPECT_TRUE(cut_off.starts_with("HTTP/1.1 200")) << cut_off;
  EXPECT_FALSE(cut_off.ends_with("0\r\n\r\n")) << "a client would take it for the whole file";
  EXPECT_TRUE(get(file).ends_with("7\r\ncontent\r\n0\r\n\r\n"));
}

}  // namespace
}  // namespace ragfs::server
