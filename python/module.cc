// The module ragfs_python: a drop-in replacement for OpenViking's module of that name (docs/guides/openviking.md).
#include <fmt/format.h>
#include <pybind11/pybind11.h>
#include <string.h>

#include <cerrno>
#include <cstdlib>
#include <fstream>
#include <nlohmann/json.hpp>

#include "openviking/client/module_log.h"
#include "openviking/client/options.h"
#include "python/bind.h"
#include "python/bind_tree.h"
#include "python/version_check.h"
#include "ragfs/build_config.h"

namespace ragfs::python {
namespace {

// Returns the section `git` of the TOML file `path`, or null.
nlohmann::json read_git_section(const std::string& path) {
  const py::object toml = import_module(PY_VERSION_HEX >= 0x030B0000 ? "tomllib" : "tomli");
  std::ifstream file(path, std::ios::binary);
  std::string text;
  for (char c = 0; file.get(c);) text += c;
  if (!file.eof()) {
    throw_verbatim(
        {"RuntimeError", fmt::format("read config_path {}: {} (os error {})", path, ::strerror(errno), errno)});
  }
  py::object section;
  try {
    section = call_python(toml.attr("loads"), bytes_object(text).attr("decode")()).attr("get")("git");
  } catch (const py::error_already_set& error) {
    if (!error.matches(PyExc_ValueError)) throw;
    throw_verbatim(
        {"RuntimeError", fmt::format("parse config_path: {}: {}", path, std::string(py::str(error.value())))});
  }
  if (section.is_none()) return nullptr;
  if (!PyDict_Check(section.ptr()))
    throw_verbatim({"RuntimeError", "parse config_path: git must be a table in " + path});
  return config_of(section);
}

// Installs the adapter that makes OpenViking answer cache hits on its event loop, unless the environment forbids it.
void set_up_inline_hits(bool has_cache) {
  const char* const variable = std::getenv("RAGFS_INLINE_HITS");
  const std::string value = variable == nullptr ? "" : variable;
  if (value == "0") return;
  if (value == "1") {
    call_python(import_module("ragfs_asyncio.openviking").attr("_install_on_request"), has_cache);
    return;
  }
  if (!value.empty())
    throw_verbatim({"RuntimeError", fmt::format("RAGFS_INLINE_HITS must be 0 or 1, not '{}'", value)});
  // Another program must not import OpenViking only because it is installed.
  if (!has_cache || !is_called_by_openviking()) return;
  // The module's file also works alone, without the rest of the wheel.
  if (call_python(import_module("importlib.util").attr("find_spec"), "ragfs_asyncio").is_none()) return;
  call_python(import_module("ragfs_asyncio.openviking").attr("_install_by_default"));
}

// Mooncake's package is installed next to this module, and a service's PATH rarely names that environment.
void default_to_own_interpreter(CacheConfig& cache) {
  MooncakeSection& mooncake = cache.mooncake;
  if (cache.provider != "mooncake" || mooncake.client != "wheel" || !mooncake.python.empty()) return;
  const char* const from_env = std::getenv("MOONCAKE_PYTHON");
  if (from_env != nullptr && *from_env != '\0') return;
  const py::object executable = import_module("sys").attr("executable");
  mooncake.python = optional_text(executable, "sys.executable").value_or("");
}

std::shared_ptr<BoundClient> make_client(py::handle config_path, py::handle config, py::handle git_config_path) {
  check_openviking_version(import_module("ragfs_python"), /*importing=*/false);
  const std::string path = optional_text(config_path, "config_path").value_or("");
  const std::optional<std::string> git_path = optional_text(git_config_path, "git_config_path");
  nlohmann::json sections;
  if (!config.is_none()) {
    if (!PyDict_Check(config.ptr())) throw_type_error("argument 'config': object cannot be cast as 'dict'");
    const auto dict = py::reinterpret_borrow<py::dict>(config);
    // Only a type check: raises TypeError unless the value is a str. parse_options() reads it.
    if (dict.contains("service_name")) (void)text_of(dict["service_name"], "service_name");
    sections = config_of(config);
  }
  const bool has_git = sections.contains("git");
  const nlohmann::json git_section = git_path && !has_git ? read_git_section(*git_path) : nlohmann::json();
  openviking::Options options = value_or_throw_verbatim(openviking::parse_options(path, sections, git_section));
  default_to_own_interpreter(options.config.cache);
  if (git_path && has_git) {
    options.warnings.emplace_back("git_config_path is ignored, because config has the section git");
  }
  // Not on import: OpenViking has then not configured its log, and would use its own module after an ImportError.
  set_up_inline_hits(options.cache_enabled);
  auto bound = std::make_shared<BoundClient>();
  bound->client = value_or_throw_verbatim(without_gil([&] { return openviking::Client::open(std::move(options)); }));
  bound->async_locks = make_async_locks(bound);
  return bound;
}

}  // namespace
}  // namespace ragfs::python

PYBIND11_MODULE(ragfs_python, module) {
  namespace py = pybind11;
  namespace rp = ragfs::python;
  module.doc() = "RAGFS in C++, with the interface of OpenViking's ragfs_python.";
  module.attr("__ragfs_version__") = RAGFS_VERSION;  // distinguishes this module from upstream's
  rp::ClientClass type(module, "RAGFSBindingClient");
  type.def(py::init(&rp::make_client), py::arg("config_path") = py::none(), py::arg("config") = py::none(),
           py::arg("git_config_path") = py::none());
  // Use upstream's type name, so that Python's messages, such as that of an AttributeError, match upstream's. The
  // alternative, a __getattr__ that formats the message, would slow down every method call.
  reinterpret_cast<PyTypeObject*>(type.ptr())->tp_name = "builtins.RAGFSBindingClient";
  type.attr("__module__") = "builtins";
  rp::bind_files(type);
  rp::bind_mounts(type);
  rp::bind_locks(type);
  rp::bind_privacy(module);
  rp::bind_tree(module);
  module.def("reopen_tracing_file",
             [] { rp::value_or_throw_verbatim(rp::without_gil([] { return ragfs::openviking::reopen_log(); })); });
  module.attr("__all__") =
      py::make_tuple("RAGFSBindingClient", "PrivacyMatcher", "PrivacyExtractor", "reopen_tracing_file");
  py::module_::import("atexit").attr("register")(py::cpp_function(&rp::prepare_clients_for_exit));
  // If this throws, each later import also raises ImportError, because pybind11 registers a class only once. The extra
  // reference keeps the classes registered.
  rp::check_openviking_version(module.inc_ref(), /*importing=*/true);
}
