// device_problem(): why this machine cannot speak a transport of Mooncake's that needs a device.
//
// Thread-safety: a function of files and libraries that do not change.
#pragma once

#include <dlfcn.h>

#include <algorithm>
#include <filesystem>
#include <string>

namespace ragfs::mooncake {

// "" = nothing is known against it. tcp is never used in its place. `classes`: where the kernel lists devices.
inline std::string device_problem(const std::string& protocol, const std::string& devices,
                                  const std::string& classes = "/sys/class") {
  const std::string folder = classes + (protocol == "rdma" ? "/infiniband" : "/ubcore");
  if (protocol != "rdma" && protocol != "ub") return {};  // ubshmem is shared memory, whatever its name says
  std::error_code error;
  for (size_t from = 0; from <= devices.size();) {
    const size_t end = std::min(devices.find(',', from), devices.size());
    const std::string one = devices.substr(from, end - from);
    if (one.empty() || !std::filesystem::exists(folder + "/" + one, error)) {
      return "protocol " + protocol + ": there is no device " + one + " in " + folder;
    }
    from = end + 1;
  }
  if (protocol == "rdma") return {};
  void* library = ::dlopen("liburma.so.0", RTLD_NOW | RTLD_LOCAL);
  if (library == nullptr) return std::string("protocol ub: ") + ::dlerror();
  // Builds for machines without the hardware bring a library that has the names and no devices behind them.
  using GetDevices = void** (*)(int*);
  const auto get_devices = reinterpret_cast<GetDevices>(::dlsym(library, "urma_get_device_list"));
  int count = 0;
  if (get_devices == nullptr || get_devices(&count) == nullptr || count == 0) {
    return "protocol ub: liburma finds no device; it may be a mock";
  }
  return {};
}

}  // namespace ragfs::mooncake
