#include "ragfs/cli/doctor/module_probe.h"

#include <fmt/format.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <nlohmann/json.hpp>
#include <vector>

#include "ragfs/cli/output/text.h"
#include "ragfs/json/json.h"

namespace ragfs::cli {
namespace {

constexpr std::string_view kAnswerPrefix = "ragfs-probe ";

// Prints a line with kAnswerPrefix and a JSON object. The alarm kills an interpreter that hangs. An installed module is
// reported only if OpenViking uses it, which the script detects by comparing the two RAGFSBindingClient classes.
constexpr std::string_view kProbeScript = R"python(
import json, signal, sys
signal.alarm(60)
sys.path[:] = [folder for folder in sys.path if folder]  # the server does not import from the working directory
import openviking.pyagfs  # first, as in the server, so that our module knows its caller
result, installed = {"openviking_version": openviking.__version__}, None
if not hasattr(sys.modules.get("ragfs_python"), "__ragfs_version__"):
    sys.modules.pop("ragfs_python", None)  # it may be the bundled module
try:
    import ragfs_python as installed
except ImportError as error:
    if not isinstance(error, ModuleNotFoundError) or error.name != "ragfs_python":
        result["import_error"] = str(error)
if installed and installed.RAGFSBindingClient is openviking.pyagfs.RAGFSBindingClient:
    result.update(file=installed.__file__, ragfs_version=getattr(installed, "__ragfs_version__", ""))
    result.update(getattr(installed, "_verdict_for_doctor", dict)())
sys.stdout.write(f"\nragfs-probe {json.dumps(result)}\n")
)python";

// Returns an empty path if there is none.
std::filesystem::path find_openviking_server() {
  std::error_code error;
  std::vector<std::filesystem::path> folders = {std::filesystem::read_symlink("/proc/self/exe", error).parent_path()};
  // auditwheel moves this program from PREFIX/bin to PREFIX/lib/pythonX.Y/site-packages/ragfs_python.scripts.
  if (folders[0].extension() == ".scripts") folders[0] /= "../../../../bin";
  const char* const search_path = std::getenv("PATH");
  for (const std::string_view folder : split_text(search_path == nullptr ? "" : search_path, ':')) {
    if (!folder.empty()) folders.emplace_back(folder);
  }
  for (const std::filesystem::path& folder : folders) {
    const std::filesystem::path program = folder / "openviking-server";
    if (::access(program.c_str(), X_OK) == 0) return std::filesystem::canonical(program, error);
  }
  return {};
}

// pip names the interpreter in the script's first line, unless the path is long or contains a space.
std::string interpreter_of(const std::filesystem::path& script) {
  std::string first_line;
  std::getline(std::ifstream(script), first_line);
  if (first_line.starts_with("#!/") && first_line.contains("python") && !first_line.contains(' ')) {
    return first_line.substr(2);
  }
  const std::filesystem::path sibling = script.parent_path() / "python3";
  return ::access(sibling.c_str(), X_OK) == 0 ? sibling.string() : "python3";
}

// Returns the probe's answer, which log lines may surround, or else the last line of its output and errors.
std::string answer_of(const std::string& command) {
  FILE* const pipe = ::popen((command + " </dev/null 2>&1").c_str(), "re");
  if (pipe == nullptr) return "cannot start a process";
  std::string last;
  char line[65536];
  while (std::fgets(line, sizeof line, pipe) != nullptr) {
    if (!last.starts_with(kAnswerPrefix)) last = line;
  }
  ::pclose(pipe);
  if (last.ends_with('\n')) last.pop_back();
  return last;
}

}  // namespace

Result<LoadedModule> probe_openviking(const std::string& ov_conf) {
  const std::filesystem::path server = find_openviking_server();
  if (server.empty()) return fail(ErrorCode::not_found, "openviking-server is not next to this program or in $PATH");
  const std::string python = interpreter_of(server);
  const std::string line = answer_of(fmt::format("OPENVIKING_CONFIG_FILE={} {} -c {}", quote_for_shell(ov_conf),
                                                 quote_for_shell(python), quote_for_shell(kProbeScript)));
  const std::string text = line.starts_with(kAnswerPrefix) ? line.substr(kAnswerPrefix.size()) : "";
  const auto answer = parse_json(text);
  if (!answer.is_object()) return fail(ErrorCode::io, fmt::format("{} cannot import OpenViking: {}", python, line));
  return LoadedModule{.python = python,
                      .openviking_version = answer.value("openviking_version", ""),
                      .ragfs_version = answer.value("ragfs_version", ""),
                      .file = answer.value("file", ""),
                      .import_error = answer.value("import_error", ""),
                      .borrowed = answer.value("borrowed", ""),
                      .version_problem = answer.value("version_problem", ""),
                      .stops = answer.value("stops", false)};
}

std::string install_command(const LoadedModule& module) {
  const std::filesystem::path environment = std::filesystem::path(module.python).parent_path().parent_path();
  const bool is_uv_tool = ::access((environment / "uv-receipt.toml").c_str(), F_OK) == 0;
  if (is_uv_tool) return "uv tool install openviking --with-executables-from 'ragfs-python[openviking] @ .'";
  return module.python + " -m pip install .";
}

}  // namespace ragfs::cli
