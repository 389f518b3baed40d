// The extension ragfs_python._native: files, the cache, backups and path locks. The package around it routes the calls.
#include <fmt/format.h>
#include <openssl/crypto.h>
#include <pybind11/pybind11.h>
#include <string.h>

#include <cerrno>
#include <cstdlib>
#include <fstream>
#include <nlohmann/json.hpp>

#include "openviking/client/module_log.h"
#include "openviking/client/options.h"
#include "openviking/client/stored_files.h"
#include "python/bind.h"
#include "python/bind_borrowing.h"
#include "python/bind_position.h"
#include "python/bind_tree.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/config/ov_cache.h"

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

// Mooncake's package is installed next to this module, and a service's PATH rarely names that environment.
void default_to_own_interpreter(CacheConfig& cache) {
  MooncakeSection& mooncake = cache.mooncake;
  if (cache.provider != "mooncake" || mooncake.client != "wheel" || !mooncake.python.empty()) return;
  const char* const from_env = std::getenv("MOONCAKE_PYTHON");
  if (from_env != nullptr && *from_env != '\0') return;
  const py::object executable = import_module("sys").attr("executable");
  mooncake.python = optional_text(executable, "sys.executable").value_or("");
}

std::shared_ptr<BoundClient> make_client(py::handle config_path, py::handle config, py::handle git_config_path,
                                         std::vector<int> openviking_release,
                                         std::optional<std::vector<int>> lock_rules, bool borrows_locks) {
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
  openviking::Options options =
      value_or_throw_verbatim(openviking::parse_options(path, sections, git_section, borrows_locks));
  default_to_own_interpreter(options.config.cache);
  if (!options.databases.empty()) {
    const py::object executable = import_module("sys").attr("executable");
    options.python = optional_text(executable, "sys.executable").value_or("");
  }
  if (git_path && has_git) {
    options.warnings.emplace_back("git_config_path is ignored, because config has the section git");
  }
  options.lock_rules = std::move(lock_rules).value_or(openviking_release);
  options.openviking_release = std::move(openviking_release);
  auto bound = std::make_shared<BoundClient>();
  bound->client = value_or_throw_verbatim(without_gil([&] { return openviking::Client::open(std::move(options)); }));
  bound->async_locks = make_async_locks(bound);
  return bound;
}

// Registers the functions with which the package compares an untested OpenViking with this release.
void bind_comparison(py::module_& module) {
  module.def("_redis_keys", ov_redis_keys);
  module.def(
      "_read_stored",
      [](const std::string& directory, const std::string& root_key, const std::string& path) {
        const auto data = without_gil([&] { return openviking::read_stored_file({directory, root_key, path}); });
        if (!data) throw_verbatim({"RuntimeError", data.error().text()});
        return bytes_object(*data);
      },
      py::arg("directory"), py::arg("root_key"), py::arg("path"));
  module.def(
      "_write_stored",
      [](const std::string& directory, const std::string& root_key, const std::string& path, const std::string& data) {
        const auto done = without_gil([&] { return openviking::write_stored_file({directory, root_key, path}, data); });
        if (!done) throw_verbatim({"RuntimeError", done.error().text()});
      },
      py::arg("directory"), py::arg("root_key"), py::arg("path"), py::arg("data"));
}

// A client that a daemon thread refers to is never destroyed, so its threads still run while OpenSSL's exit handler
// frees its locks. Exit handlers run in reverse order, so OpenSSL must register its own first.
void stop_threads_before_openssl_exits() {
  const DeferFork defer_fork;  // OpenSSL takes global locks
  (void)OPENSSL_init_crypto(OPENSSL_INIT_ADD_ALL_DIGESTS, nullptr);
  (void)std::atexit(block_other_threads_at_exit);
}

}  // namespace
}  // namespace ragfs::python

PYBIND11_MODULE(_native, module) {
  namespace py = pybind11;
  namespace rp = ragfs::python;
  rp::ClientClass type(module, "Client");
  type.def(py::init(&rp::make_client), py::arg("config_path") = py::none(), py::arg("config") = py::none(),
           py::arg("git_config_path") = py::none(), py::kw_only(), py::arg("openviking_release") = py::tuple(),
           py::arg("lock_rules") = py::none(), py::arg("borrows_locks") = false);
  rp::bind_files(type);
  rp::bind_mounts(type);
  rp::bind_locks(type);
  rp::bind_lock_status(module, type);
  rp::bind_comparison(module);
  rp::bind_borrowing(module, type);
  rp::bind_snapshots(module, type);
  rp::bind_tree(module);
  rp::bind_position(module);
  module.def("reopen_tracing_file",
             [] { rp::value_or_throw_verbatim(rp::without_gil([] { return ragfs::openviking::reopen_log(); })); });
  py::module_::import("atexit").attr("register")(py::cpp_function(&rp::prepare_clients_for_exit));
  rp::stop_threads_before_openssl_exits();
}
