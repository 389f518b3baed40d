// main() of every GoogleTest program. Gives the process private temporary and state directories, so that concurrent
// tests share no files and leave nothing in the user's home directory.
#include <gmock/gmock.h>
#include <sys/stat.h>

#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <string>

int main(int argc, char** argv) {
  ::testing::InitGoogleMock(&argc, argv);
  ::umask(022);  // tests expect the usual modes of new files
  std::string scratch = std::filesystem::temp_directory_path() / "ragfs-test-XXXXXX";
  // Some tests run a program as another user, who must be able to traverse the directory.
  if (::mkdtemp(scratch.data()) == nullptr || ::chmod(scratch.c_str(), 0711) != 0) {
    std::perror(scratch.c_str());
    return EXIT_FAILURE;
  }
  ::setenv("AWS_EC2_METADATA_DISABLED", "true", 1);
  ::setenv("TMPDIR", scratch.c_str(), 1);
  ::setenv("XDG_RUNTIME_DIR", scratch.c_str(), 1);
  ::setenv("XDG_STATE_HOME", (scratch + "/state").c_str(), 1);

  // Static, so that it is destroyed after the servers that tests keep in static variables.
  static const struct Cleanup {
    std::string path;
    ~Cleanup() {
      std::error_code ignored;
      std::filesystem::remove_all(path, ignored);
    }
  } cleanup{scratch};
  return RUN_ALL_TESTS();
}
