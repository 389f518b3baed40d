#include "ragfs/backends/s3/features/request_adapter.h"

#include <algorithm>

namespace ragfs::s3 {
namespace {

bool erase_name(Pairs& pairs, std::string_view name) {
  return std::erase_if(pairs, [&](const auto& pair) { return pair.first == name; }) > 0;
}

bool starts_v2_listing(const S3Request& request) {
  return has_name(request.query, "list-type") && !has_name(request.query, "continuation-token");
}

// A store that does not confirm encoding-type may have applied it or not.
bool has_ambiguous_keys(const S3Request& request, const S3Response& response) {
  if (!response.ok() || !has_name(request.query, "encoding-type")) return false;
  const std::string& body = response.http.body;
  return !body.contains(">url</EncodingType>") && (body.contains('%') || body.contains('+'));
}

bool adapt_listing(const StoreFeatures& features, S3Request& request) {
  const bool has_changed = features.lacks(StoreFeature::url_encoding) && erase_name(request.query, "encoding-type");
  if (!features.lacks(StoreFeature::list_v2) || !starts_v2_listing(request)) return has_changed;
  for (auto& [name, value] : request.query) {
    if (name == "start-after") name = "marker";
  }
  return erase_name(request.query, "list-type");
}

bool adapt_condition(const StoreFeatures& features, StoreFeature condition, S3Request& request) {
  if (request.is_probe) return false;
  if (features.lacks(condition) && request.conditions_are_optional) {
    std::erase_if(request.headers, [](const auto& header) { return header.first.starts_with("if-"); });
    return true;
  }
  if (features.support(condition) != Support::enforced_unquoted) return false;
  const auto if_match = std::ranges::find(request.headers, "if-match", &Pairs::value_type::first);
  return if_match != request.headers.end() && std::erase(if_match->second, '"') > 0;
}

}  // namespace

bool has_name(const Pairs& pairs, std::string_view name) {
  return std::ranges::any_of(pairs, [&](const auto& pair) { return pair.first == name; });
}

std::optional<StoreFeature> condition_of(const S3Request& request) {
  if (request.method == "GET") return std::nullopt;
  const bool replaces = has_name(request.headers, "if-match");
  if (!replaces && !has_name(request.headers, "if-none-match")) return std::nullopt;
  if (request.method == "DELETE") return StoreFeature::delete_condition;
  if (request.method == "POST") return StoreFeature::upload_condition;
  return replaces ? StoreFeature::replace_condition : StoreFeature::create_condition;
}

bool adapt_request(const StoreFeatures& features, S3Request& request) {
  const std::optional<StoreFeature> condition = condition_of(request);
  return condition ? adapt_condition(features, *condition, request) : adapt_listing(features, request);
}

bool detect_missing_part(StoreFeatures& features, const S3Request& request, const S3Response& response) {
  if (has_ambiguous_keys(request, response)) {
    features.set_missing(StoreFeature::url_encoding);
    return true;
  }
  if (!response.is_not_implemented()) return false;
  std::optional<StoreFeature> part;
  if (starts_v2_listing(request)) part = StoreFeature::list_v2;
  if (request.conditions_are_optional) part = condition_of(request);
  if (!part) return false;
  features.set_missing(*part);
  return features.lacks(*part);  // if a condition is known to work, another part of the request was rejected
}

}  // namespace ragfs::s3
