#include "ragfs/clients/s3/aws_profile.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <map>

namespace ragfs::s3 {
namespace {

class AwsProfiles : public ::testing::Test {
 protected:
  AwsProfiles() {
    std::string pattern = (std::filesystem::temp_directory_path() / "ragfs_aws_XXXXXX").string();
    if (::mkdtemp(pattern.data()) == nullptr) std::abort();
    home = pattern;
    std::filesystem::create_directory(home + "/.aws");
    environment["HOME"] = home;
  }
  ~AwsProfiles() override { std::filesystem::remove_all(home); }
  Result<AwsProfile> read(const std::string& profile) {
    return read_aws_profile(profile, [this](const char* name) -> const char* {
      const auto found = environment.find(name);
      return found == environment.end() ? nullptr : found->second.c_str();
    });
  }

  std::string home;
  std::map<std::string, std::string> environment;
};

TEST_F(AwsProfiles, TheStandardVariablesAreRead) {
  environment.insert({{"AWS_ACCESS_KEY_ID", "key"},
                      {"AWS_SECRET_ACCESS_KEY", "secret"},
                      {"AWS_SESSION_TOKEN", "token"},
                      {"AWS_DEFAULT_REGION", "eu-west-1"},
                      {"AWS_ENDPOINT_URL", "http://store.lan"}});
  const auto found = read("");
  ASSERT_TRUE(found) << found.error().text();
  EXPECT_EQ(found->credentials, (Credentials{"key", "secret", "token"}));
  EXPECT_EQ(found->region, "eu-west-1");
  EXPECT_EQ(found->endpoint, "http://store.lan");
  environment["AWS_REGION"] = "eu-north-1";
  environment["AWS_ENDPOINT_URL_S3"] = "http://s3.lan";
  EXPECT_EQ(read("")->region, "eu-north-1");
  EXPECT_EQ(read("")->endpoint, "http://s3.lan");
}

TEST_F(AwsProfiles, ProfileFilesAreRead) {
  std::ofstream(home + "/.aws/credentials") << "[default]\naws_access_key_id = first\naws_secret_access_key=one\n"
                                               "# a comment\n[work]\naws_access_key_id = second\n"
                                               "aws_secret_access_key = two = 2\naws_session_token = t\n";
  std::ofstream(home + "/.aws/config") << "[default]\nregion = eu-west-1\n[profile work]\nregion = us-west-2\n"
                                          "s3 =\n  endpoint_url = http://nested.lan\n";
  EXPECT_EQ(read("")->credentials, (Credentials{"first", "one", ""}));
  EXPECT_EQ(read("")->region, "eu-west-1");
  environment["AWS_PROFILE"] = "work";
  EXPECT_EQ(read("")->credentials, (Credentials{"second", "two = 2", "t"}));
  EXPECT_EQ(read("")->region, "us-west-2");
  EXPECT_EQ(read("")->endpoint, "");
  // An explicit profile takes precedence over the keys in the environment.
  environment["AWS_ACCESS_KEY_ID"] = "key";
  environment["AWS_SECRET_ACCESS_KEY"] = "secret";
  EXPECT_EQ(read("")->credentials.access_key_id, "key");
  EXPECT_EQ(read("default")->credentials.access_key_id, "first");
  const auto missing = read("nobody");
  ASSERT_FALSE(missing);
  EXPECT_NE(missing.error().message.find("nobody"), std::string::npos);
}

using SafetyAwsProfiles = AwsProfiles;

TEST_F(SafetyAwsProfiles, IdentitiesAreNotMixed) {
  std::ofstream(home + "/.aws/credentials") << "\xEF\xBB\xBF[default]\r\naws_access_key_id = new\r\n"
                                               "aws_secret_access_key = one\r\n[default\naws_access_key_id = stray\n";
  std::ofstream(home + "/.aws/config") << "[default]\naws_access_key_id = old\naws_secret_access_key = two\n"
                                          "aws_session_token = old\n";
  EXPECT_EQ(read("")->credentials, (Credentials{"new", "one", ""}));
  environment["AWS_ACCESS_KEY_ID"] = "key";
  EXPECT_EQ(read("")->credentials, (Credentials{"key", "", ""})) << "no fallback to the default profile";
}

}  // namespace
}  // namespace ragfs::s3
