#include "ragfs/backends/s3/condition_probe.h"

#include <fmt/format.h>

#include "ragfs/backends/s3/key_codec.h"
#include "ragfs/base/random.h"

namespace ragfs::s3 {
namespace {

class ConditionProbe {
 public:
  ConditionProbe(Endpoint& endpoint, RequestGroup& group, std::string_view directory)
      : endpoint_(endpoint),
        group_(group),
        key_(fmt::format("{}{}probe-{}", directory, kReservedPrefix, random_uuid())) {}

  // Records the outcome in the endpoint's StoreFeatures.
  Result<void> run() {
    const Result<S3Response> created = put({});
    if (!created) return std::unexpected(created.error());
    if (!created->ok()) return std::unexpected(error_of(*created, "PUT " + key_, endpoint_.config));
    Result<void> status = test(StoreFeature::create_condition, {{"if-none-match", "*"}});
    if (status) status = test(StoreFeature::replace_condition, {{"if-match", "\"" + md5_hex("other content") + "\""}});
    if (status && !endpoint_.features.lacks_put_conditions()) endpoint_.features.put_conditions_verified = true;
    (void)group_.run({.method = "DELETE", .key = key_});  // if this fails, a hidden object remains
    return status;
  }

 private:
  Result<S3Response> put(Pairs headers) {
    headers.emplace_back("content-type", "application/octet-stream");
    return group_.run({.method = "PUT", .key = key_, .headers = std::move(headers), .body = "probe"});
  }

  // `condition` is false for the probe object, so the write must fail.
  Result<void> test(StoreFeature feature, const Pairs& condition) {
    // One success proves nothing, because another client may have deleted the object just before.
    for (int round = 0; round < 2; ++round) {
      const Result<S3Response> response = put(condition);
      if (!response) return std::unexpected(response.error());
      if (response->status == 412) return {};
      // The same PUT succeeded without the condition, so a 400 is taken as a rejection of the header.
      if (response->is_not_implemented() || response->status == 400) break;
      if (!response->ok()) return std::unexpected(error_of(*response, "PUT " + key_, endpoint_.config));
    }
    endpoint_.features.set_missing(feature);
    return {};
  }

  Endpoint& endpoint_;
  RequestGroup& group_;
  const std::string key_;
};

}  // namespace

Result<bool> supports_put_conditions(const Bucket& bucket, const Context& ctx, std::string_view key) {
  Endpoint& endpoint = bucket.endpoint();
  if (endpoint.features.lacks_put_conditions()) return false;
  if (endpoint.features.put_conditions_verified) return true;
  Result<RequestGroup> group = RequestGroup::begin(endpoint, ctx);
  if (!group) return std::unexpected(std::move(group.error()));
  Result<void> probed = ConditionProbe(endpoint, *group, endpoint.key_base).run();
  // The credentials may allow writes only below some prefixes. In that case, probe in the directory of `key`.
  const std::string_view directory = key.substr(0, key.rfind('/') + 1);
  if (!probed && probed.error().code == ErrorCode::permission_denied && directory.size() > endpoint.key_base.size()) {
    probed = ConditionProbe(endpoint, *group, directory).run();
  }
  if (!probed) return std::unexpected(std::move(probed.error()));
  return !endpoint.features.lacks_put_conditions();
}

}  // namespace ragfs::s3
