#include "ragfs/clients/s3/credentials.h"

#include <fmt/format.h>

#include <cstdlib>
#include <map>
#include <sstream>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/secret_file.h"

namespace ragfs::s3 {
namespace {

using Values = std::map<std::string, std::string>;

std::string_view trimmed(std::string_view text) {
  const size_t first = text.find_first_not_of(" \t\r");
  if (first == std::string_view::npos) return {};
  return text.substr(first, text.find_last_not_of(" \t\r") - first + 1);
}

// Adds the keys of one INI section to `values`. Returns true if the section exists.
bool read_section(const std::string& file, std::string_view section, Values& values) {
  std::istringstream in(read_secret_file(file).value_or(""));  // both files are optional
  bool inside = false;
  bool found = false;
  for (std::string line; std::getline(in, line);) {
    const std::string_view text = trimmed(line);
    if (text.empty() || text[0] == '#' || text[0] == ';') continue;
    if (text[0] == '[') {
      inside = text.contains(']') && trimmed(text.substr(1, text.find(']') - 1)) == section;
      found = found || inside;
      continue;
    }
    const size_t equals = text.find('=');
    // Indented lines belong to a nested setting such as "s3 =".
    if (!inside || equals == std::string_view::npos || line[0] == ' ' || line[0] == '\t') continue;
    values[std::string(trimmed(text.substr(0, equals)))] = trimmed(text.substr(equals + 1));
  }
  return found;
}

std::string first_of(const Environment& environment, std::initializer_list<const char*> names) {
  for (const char* name : names) {
    const char* value = environment(name);
    if (value != nullptr && *value != '\0') return value;
  }
  return "";
}

}  // namespace

Result<AwsProfile> read_aws_profile(const std::string& profile, const Environment& environment) {
  AwsProfile out;
  out.region = first_of(environment, {"AWS_REGION", "AWS_DEFAULT_REGION"});
  out.endpoint = first_of(environment, {"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"});
  if (profile.empty()) {  // an explicit profile takes precedence over the environment
    out.credentials = {first_of(environment, {"AWS_ACCESS_KEY_ID"}), first_of(environment, {"AWS_SECRET_ACCESS_KEY"}),
                       first_of(environment, {"AWS_SESSION_TOKEN"})};
    out.source = "AWS_ACCESS_KEY_ID in the environment";
  }
  const std::string named = profile.empty() ? first_of(environment, {"AWS_PROFILE"}) : profile;
  const std::string name = named.empty() ? "default" : named;
  const std::string home = first_of(environment, {"HOME"}) + "/.aws/";
  const auto file = [&](const char* variable, const char* default_name) {
    const std::string given = first_of(environment, {variable});
    return given.empty() ? home + default_name : given;
  };
  const std::string credentials_file = file("AWS_SHARED_CREDENTIALS_FILE", "credentials");
  const std::string config_file = file("AWS_CONFIG_FILE", "config");
  Values values;
  bool found = read_section(config_file, name == "default" ? name : "profile " + name, values);
  Values preferred;
  found = read_section(credentials_file, name, preferred) || found;
  // The key, the secret and the session token must come from one file.
  if (preferred.contains("aws_access_key_id")) {
    values.erase("aws_secret_access_key");
    values.erase("aws_session_token");
  }
  for (auto& [key, value] : preferred) values[key] = std::move(value);
  if (!found && !named.empty() && out.credentials.access_key_id.empty()) {
    return fail(ErrorCode::config,
                fmt::format("AWS profile \"{}\" is neither in {} nor in {}", name, credentials_file, config_file));
  }
  if (out.region.empty()) out.region = values["region"];
  if (out.endpoint.empty()) out.endpoint = values["endpoint_url"];
  // If the environment has a key but no secret, do not fall back to the profile, which may be a different identity.
  if (out.credentials.access_key_id.empty()) {
    out.credentials = {values["aws_access_key_id"], values["aws_secret_access_key"], values["aws_session_token"]};
    out.source = fmt::format("profile {} of {}", name, credentials_file);
  }
  return out;
}

CredentialSource::CredentialSource(Credentials given)
    : fixed_(true), current_(std::make_shared<const Credentials>(std::move(given))) {}

CredentialSource::CredentialSource(std::string profile, Credentials initial)
    : fixed_(false), profile_(std::move(profile)), current_(std::make_shared<const Credentials>(std::move(initial))) {}

std::shared_ptr<const Credentials> CredentialSource::current() const {
  const ForkSafeLock lock(mutex_);
  return current_;
}

bool CredentialSource::refresh(const Credentials& rejected) {
  if (fixed_) return false;
  Result<AwsProfile> read = read_aws_profile(profile_, [](const char* name) { return std::getenv(name); });
  const ForkSafeLock lock(mutex_);
  if (read && !read->credentials.access_key_id.empty() && read->credentials != *current_) {
    current_ = std::make_shared<const Credentials>(std::move(read->credentials));
  }
  return *current_ != rejected;
}

}  // namespace ragfs::s3
