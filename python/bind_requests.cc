#include "python/bind_requests.h"

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "ragfs/cache/read/client_request.h"

namespace ragfs::python {
namespace {

// request.run(function, *args, **kwargs) calls `function` as a part of the request. It is not a method of pybind11,
// which would turn each exception of `function` into a slow C++ exception and back.
PyObject* run_in_request(PyObject* /*unused*/, PyObject* const* arguments, Py_ssize_t count, PyObject* names) {
  py::detail::make_caster<ClientRequest> request;
  if (count < 2 || !request.load(arguments[0], /*convert=*/false)) {
    PyErr_SetString(PyExc_TypeError, "run() needs a request and a function");
    return nullptr;
  }
  const RequestScope scope(py::detail::cast_op<ClientRequest&>(request));
  return PyObject_Vectorcall(arguments[1], arguments + 2, static_cast<size_t>(count - 2), names);
}

std::unique_ptr<ClientRequest> make_request(bool is_job, py::handle label) {
  // Python's hash stands for the label, because a URL may have characters that UTF-8 cannot encode.
  return std::make_unique<ClientRequest>(is_job ? ClientRequest::Kind::job : ClientRequest::Kind::request,
                                         std::to_string(py::hash(label)));
}

void on_lock(ClientRequest& request, const std::string& lock_set,
             const std::vector<std::pair<std::string, bool>>& targets) {
  std::vector<ClientRequest::LockedPath> paths;
  for (const auto& [text, is_tree] : targets) {
    if (Result<Path> path = Path::parse(text)) paths.push_back({.path = *std::move(path), .is_tree = is_tree});
  }
  request.on_lock(lock_set, std::move(paths));
}

}  // namespace

void bind_requests(ClientClass& type) {
  py::class_<ClientRequest> request(type, "_Request");
  request.def(py::init(&make_request), py::arg("is_job"), py::arg("label"))
      .def("end_early_checks", &ClientRequest::end_early_checks)
      .def("on_lock", on_lock, py::arg("lease_ref"), py::arg("targets"))
      .def("on_unlock", &ClientRequest::on_unlock, py::arg("lease_ref"));
#ifdef RAGFS_TEST_HOOKS
  request.def("_ignore_results", &ClientRequest::ignore_results);
#endif
  static PyMethodDef run = {.ml_name = "run",
                            .ml_meth = reinterpret_cast<PyCFunction>(reinterpret_cast<void (*)()>(&run_in_request)),
                            .ml_flags = METH_FASTCALL | METH_KEYWORDS,
                            .ml_doc = nullptr};
  const py::object function = checked_object(PyCFunction_New(&run, nullptr));
  py::setattr(request, "run", checked_object(PyInstanceMethod_New(function.ptr())));
}

}  // namespace ragfs::python
