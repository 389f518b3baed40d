#include "python/version_check.h"

#include <string>
#include "python/gil.h"

namespace ragfs::python {

bool is_called_by_openviking() {
  auto frame = pybind11::reinterpret_borrow<pybind11::object>(reinterpret_cast<PyObject*>(PyEval_GetFrame()));
  for (; frame && !frame.is_none(); frame = frame.attr("f_back")) {
    const std::string name = pybind11::str(frame.attr("f_globals").attr("get")("__name__"));
    if (name.starts_with("openviking.")) return true;
  }
  return false;
}

void check_openviking_version(pybind11::handle module, bool importing) {
  if (!is_called_by_openviking()) return;
  constexpr const char* kName = "_ragfs_version_check";
  const pybind11::dict modules = pybind11::module_::import("sys").attr("modules");
  if (!modules.contains(kName)) {
    const pybind11::object script = pybind11::module_::import("types").attr("ModuleType")(kName);
    call_python(import_module("builtins").attr("exec"), version_check_source(), script.attr("__dict__"));
    modules[kName] = script;
  }
  call_python(modules[kName].attr("check"), module, importing);
}

}  // namespace ragfs::python
