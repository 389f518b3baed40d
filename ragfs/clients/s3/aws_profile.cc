#include "ragfs/clients/s3/aws_profile.h"

#include <fmt/format.h>
#include <strings.h>

#include <cctype>
#include <map>
#include <optional>
#include <sstream>

#include "ragfs/base/result_macros.h"
#include "ragfs/base/secret_file.h"

namespace ragfs::s3 {
namespace {

using IniSection = std::map<std::string, std::string>;

std::string_view trimmed(std::string_view text) {
  const size_t first = text.find_first_not_of(" \t\r");
  if (first == std::string_view::npos) return {};
  return text.substr(first, text.find_last_not_of(" \t\r") - first + 1);
}

// Matches "KIND NAME", where the name may be quoted, or only the name if `kind` is empty.
bool is_section_title(std::string_view title, std::string_view kind, std::string_view name) {
  if (kind.empty()) return title == name;
  const size_t space = title.find_first_of(" \t");
  if (space == std::string_view::npos || title.substr(0, space) != kind) return false;
  const std::string_view rest = trimmed(title.substr(space));
  return rest == name || rest == fmt::format("\"{}\"", name) || rest == fmt::format("'{}'", name);
}

// Returns nullopt if the file or the section does not exist. The syntax is botocore's: keys ignore case and end at
// "=" or ":", and an indented line continues a value. A key "b" that is indented below "a =" is named "a.b".
std::optional<IniSection> read_section(const std::string& file, std::string_view kind, std::string_view name) {
  std::istringstream in(read_secret_file(file).value_or(""));
  std::optional<IniSection> values;
  bool inside = false;
  std::string outer_key;
  size_t outer_indent = std::string::npos;
  for (std::string line; std::getline(in, line);) {
    const std::string_view text = trimmed(line);
    if (text.empty() || text[0] == '#' || text[0] == ';') continue;
    if (text[0] == '[') {
      inside = text.contains(']') && is_section_title(trimmed(text.substr(1, text.find(']') - 1)), kind, name);
      if (inside && !values) values.emplace();
      outer_indent = std::string::npos;
      continue;
    }
    if (!inside) continue;
    const size_t indent = line.find_first_not_of(" \t");
    if (indent > outer_indent && !(*values)[outer_key].empty()) {
      (*values)[outer_key] += fmt::format(" {}", text);
      continue;
    }
    const size_t separator = text.find_first_of("=:");
    if (separator == std::string_view::npos) continue;
    std::string key(trimmed(text.substr(0, separator)));
    for (char& c : key) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
    if (indent > outer_indent) {
      key = outer_key + "." + key;
    } else {
      outer_key = key;
      outer_indent = indent;
    }
    (*values)[key] = trimmed(text.substr(separator + 1));
  }
  return values;
}

std::string value_in(const IniSection& section, const std::string& key) {
  const auto found = section.find(key);
  return found == section.end() ? "" : found->second;
}

Credentials keys_in(const IniSection& section) {
  return {value_in(section, "aws_access_key_id"), value_in(section, "aws_secret_access_key"),
          value_in(section, "aws_session_token")};
}

std::string first_set(std::initializer_list<std::string> values) {
  for (const std::string& value : values) {
    if (!value.empty()) return value;
  }
  return "";
}

bool equals_ignoring_case(const std::string& text, const char* word) { return ::strcasecmp(text.c_str(), word) == 0; }

// The environment and one profile.
class ProfileReader {
 public:
  ProfileReader(const std::string& profile, const Environment& environment)
      : environment_(environment),
        is_explicit_(!profile.empty()),
        named_(first_set({profile, variable("AWS_PROFILE"), variable("AWS_DEFAULT_PROFILE")})),
        name_(first_set({named_, "default"})),
        credentials_file_(file("AWS_SHARED_CREDENTIALS_FILE", "credentials")),
        config_file_(file("AWS_CONFIG_FILE", "config")),
        credentials_(read_section(credentials_file_, "", name_)),
        config_(read_section(config_file_, "profile", name_)) {
    if (!config_ && name_ == "default") config_ = read_section(config_file_, "", name_);
  }

  Result<AwsProfile> read(bool has_keys) const {
    if (!credentials_ && !config_ && !named_.empty() && !has_keys && identity_variable("AWS_ACCESS_KEY_ID").empty()) {
      return fail(ErrorCode::config,
                  fmt::format("AWS profile \"{}\" is neither in {} nor in {}", name_, credentials_file_, config_file_));
    }
    AwsProfile out;
    out.region = first_set({variable("AWS_REGION"), variable("AWS_DEFAULT_REGION"), setting("region")});
    out.endpoint = endpoint("AWS_ENDPOINT_URL_S3", "s3");
    out.ca_file = first_set({variable("AWS_CA_BUNDLE"), setting("ca_bundle"), variable("SSL_CERT_FILE")});
    out.ca_dir = variable("SSL_CERT_DIR");
    // In a CGI program, HTTP_PROXY is a request header.
    if (variable("http_proxy").empty() && variable("REQUEST_METHOD").empty()) out.http_proxy = variable("HTTP_PROXY");
    out.wants_virtual_hosts = setting("s3.addressing_style") == "virtual";
    out.origin = choose_origin(out.credentials);
    if (has_keys || identity_variable("AWS_ACCESS_KEY_ID").empty()) return out;
    // OpenViking's own module accepts white space after the token, but not after the keys.
    std::string& token = out.credentials.session_token;
    token.erase(token.find_last_not_of(" \t\r\n") + 1);
    RAGFS_RETURN_IF_ERROR(check_no_line_break("AWS_ACCESS_KEY_ID", out.credentials.access_key_id));
    RAGFS_RETURN_IF_ERROR(check_no_line_break("AWS_SECRET_ACCESS_KEY", out.credentials.secret_access_key));
    RAGFS_RETURN_IF_ERROR(check_no_line_break("AWS_SESSION_TOKEN", token));
    return out;
  }

  std::vector<std::string> secret_files() const {
    std::vector<std::string> files = {credentials_file_, config_file_, variable("AWS_WEB_IDENTITY_TOKEN_FILE"),
                                      setting("web_identity_token_file"),
                                      variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")};
    std::erase(files, "");
    return files;
  }

 private:
  using Kind = CredentialOrigin::Kind;

  std::string variable(const char* name) const {
    const char* value = environment_(name);
    return value == nullptr ? "" : value;
  }
  // An explicit profile takes precedence over an identity in the environment.
  std::string identity_variable(const char* name) const { return is_explicit_ ? "" : variable(name); }
  std::string setting(const char* key) const {
    return first_set({credentials_ ? value_in(*credentials_, key) : "", config_ ? value_in(*config_, key) : ""});
  }
  std::string file(const char* name, const char* default_name) const {
    const std::string path = first_set({variable(name), std::string("~/.aws/") + default_name});
    return path.starts_with("~/") ? variable("HOME") + path.substr(1) : path;
  }

  std::string endpoint(const char* service_variable, const std::string& service) const {
    const std::string ignore =
        first_set({variable("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"), setting("ignore_configured_endpoint_urls")});
    if (equals_ignoring_case(ignore, "true")) return "";
    const std::string services = setting("services");
    const auto section = services.empty() ? std::nullopt : read_section(config_file_, "services", services);
    return first_set({variable(service_variable), variable("AWS_ENDPOINT_URL"),
                      section ? value_in(*section, service + ".endpoint_url") : "", setting("endpoint_url")});
  }

  // The first source that is configured is used, even if it is incomplete: a later one may be a different identity.
  CredentialOrigin choose_origin(Credentials& keys) const {
    const auto in_profile = [&](std::string_view what) { return fmt::format("{} in AWS profile {}", what, name_); };
    if (const std::string key = identity_variable("AWS_ACCESS_KEY_ID"); !key.empty()) {
      keys = {key, variable("AWS_SECRET_ACCESS_KEY"), variable("AWS_SESSION_TOKEN")};
      return {Kind::keys, "AWS_ACCESS_KEY_ID in the environment"};
    }
    const std::string token_file =
        first_set({identity_variable("AWS_WEB_IDENTITY_TOKEN_FILE"), setting("web_identity_token_file")});
    // A role without a token file in the profile is assumed with the credentials of another source: a role chain.
    if (!setting("role_arn").empty() && setting("web_identity_token_file").empty()) {
      return {Kind::unsupported, in_profile("role_arn")};
    }
    if (!token_file.empty()) {
      return {.kind = Kind::web_identity,
              .description = "web identity " + token_file,
              .url = endpoint("AWS_ENDPOINT_URL_STS", "sts"),
              .token_file = token_file,
              .role_arn = first_set({identity_variable("AWS_ROLE_ARN"), setting("role_arn")}),
              .session_name =
                  first_set({identity_variable("AWS_ROLE_SESSION_NAME"), setting("role_session_name"), "ragfs"})};
    }
    const std::string command = setting("credential_process");
    for (const char* login : {"sso_role_name", "sso_account_id", "login_session"}) {
      // Tools that wrap a login add their credential_process to the same profile.
      if (command.empty() && !setting(login).empty()) return {Kind::unsupported, in_profile(login)};
    }
    if (credentials_ && credentials_->contains("aws_access_key_id")) {
      keys = keys_in(*credentials_);
      return {Kind::keys, in_profile("aws_access_key_id")};
    }
    if (!command.empty()) {
      return {.kind = Kind::process, .description = in_profile("credential_process"), .command = command};
    }
    if (config_ && config_->contains("aws_access_key_id")) {
      keys = keys_in(*config_);
      return {Kind::keys, in_profile("aws_access_key_id")};
    }
    return platform_origin();
  }

  // The role that ECS, EKS or EC2 assigns.
  CredentialOrigin platform_origin() const {
    const std::string relative = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    std::string url =
        relative.empty() ? variable("AWS_CONTAINER_CREDENTIALS_FULL_URI") : "http://169.254.170.2" + relative;
    if (!url.empty()) {
      return {.kind = Kind::container,
              .description = "the container credentials endpoint",
              .url = url,
              .token_file = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
              .token = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN")};
    }
    if (equals_ignoring_case(variable("AWS_EC2_METADATA_DISABLED"), "true")) {
      // No source is left, so the keys stay empty. The description tells the user where keys were expected.
      return {Kind::keys, fmt::format("profile {} of {}", name_, credentials_file_)};
    }
    const std::string mode =
        first_set({variable("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"), setting("ec2_metadata_service_endpoint_mode")});
    url = first_set({variable("AWS_EC2_METADATA_SERVICE_ENDPOINT"), setting("ec2_metadata_service_endpoint"),
                     equals_ignoring_case(mode, "ipv6") ? "http://[fd00:ec2::254]" : "http://169.254.169.254"});
    if (url.ends_with('/')) url.pop_back();
    return {Kind::instance_metadata, "the EC2 instance metadata service", url};
  }

  const Environment& environment_;
  const bool is_explicit_;
  const std::string named_;  // empty if no profile was requested
  const std::string name_;
  const std::string credentials_file_;
  const std::string config_file_;
  const std::optional<IniSection> credentials_;
  std::optional<IniSection> config_;
};

}  // namespace

Result<void> check_no_line_break(std::string_view name, std::string_view value) {
  const size_t first = value.find_first_of("\r\n");
  if (first == std::string_view::npos) return {};
  const bool is_at_end = value.find_first_not_of("\r\n", first) == std::string_view::npos;
  return fail(ErrorCode::config,
              fmt::format("{} {} a line break; remove it", name, is_at_end ? "ends with" : "contains"));
}

Result<AwsProfile> read_aws_profile(const std::string& profile, const Environment& environment, bool has_keys) {
  return ProfileReader(profile, environment).read(has_keys);
}

std::vector<std::string> aws_secret_files(const std::string& profile, const Environment& environment) {
  return ProfileReader(profile, environment).secret_files();
}

}  // namespace ragfs::s3
