// Whether openYuanrong's SDK is the one that the plug-in was made for, by its version.
//
// Thread-safety: pure functions, but for a file that one reads.
#pragma once

#include <filesystem>
#include <fstream>
#include <string>

namespace ragfs::yuanrong {

constexpr const char* kTestedVersion = "0.8.1";

// Of the SDK that `library` belongs to: a file beside the folder of its libraries says it. "" = it is not known.
inline std::string version_of(const std::filesystem::path& library) {
  std::ifstream file(library.parent_path().parent_path() / "VERSION");
  std::string version;
  std::getline(file, version);
  return version;
}

// What an operator should know of the SDK whose headers were `built` with and the one that is `loaded`; "" = nothing.
inline std::string version_warning(const std::string& built, const std::string& loaded) {
  if (!loaded.empty() && loaded != built) {
    return "openYuanrong's SDK is " + loaded + ", and the plug-in was built for " + built + ": build it again";
  }
  if (built == kTestedVersion) return {};
  return "openYuanrong's SDK is " + built + "; " + kTestedVersion + " is what was tested";
}

}  // namespace ragfs::yuanrong
