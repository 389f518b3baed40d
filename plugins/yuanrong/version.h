// Checks the version of the openYuanrong SDK against the versions that the plugin was built and tested with.
//
// Thread safety: may be called from any thread.
#pragma once

#include <filesystem>
#include <fstream>
#include <string>

namespace ragfs::yuanrong {

// Reads the file VERSION next to the SDK's library directory. Returns "" if the file is missing.
inline std::string version_of(const std::filesystem::path& library) {
  std::ifstream file(library.parent_path().parent_path() / "VERSION");
  std::string version;
  std::getline(file, version);
  return version;
}

// Returns a warning for the operator, or "". `built` is the SDK version at build time, `loaded` the one at run time.
inline std::string version_warning(const std::string& built, const std::string& loaded) {
  if (!loaded.empty() && loaded != built) {
    return "openYuanrong's SDK is " + loaded + ", but the plugin was built for " + built + "; rebuild the plugin";
  }
  if (built == "0.8.1" || built == "0.10.1") return {};
  return "openYuanrong's SDK is " + built + "; only 0.8.1 and 0.10.1 have been tested";
}

}  // namespace ragfs::yuanrong
