#include "ragfs/server/routes/list_reply.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "ragfs/server/files/file_source.h"
#include "ragfs/server/routes/reply.h"

namespace ragfs::server {
namespace {

class SpoolSource final : public BodySource {
 public:
  explicit SpoolSource(Spool spool) : spool_(std::move(spool)) {}

  Result<Bytes> next() override {
    Result<Bytes> part = spool_.read(offset_, FileSource::kPartBytes);
    if (part) offset_ += part->size();
    return part;
  }

 private:
  const Spool spool_;
  uint64_t offset_ = 0;
};

}  // namespace

ListReply::ListReply(Services& services, const Call& call, std::string_view key)
    : spool_({.reserve = services.spools.reservation(call.caller.id)}) {
  append(fmt::format("{{\"{}\":[", key));
}

bool ListReply::append(std::string_view text) {
  if (status_) status_ = spool_.append(text);
  return status_.has_value();
}

bool ListReply::add(const Json& element) { return append(count_++ == 0 ? "" : ",") && append(dump(element)); }

HttpResponse ListReply::finish(const Json& rest) && {
  if (append(rest.empty() ? "]}\n" : "]," + dump(rest).substr(1) + "\n")) status_ = spool_.flush();
  if (!status_) return error_reply(status_.error());
  HttpResponse response;
  if (spool_.has_file()) {
    response.source_size = spool_.size();
    response.source = std::make_unique<SpoolSource>(std::move(spool_));
    return response;
  }
  Result<Bytes> text = spool_.read(0, spool_.size());
  if (!text) return error_reply(text.error());
  response.body = *std::move(text);
  return response;
}

}  // namespace ragfs::server
