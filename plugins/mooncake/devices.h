// Checks that this machine has the devices that a Mooncake transport needs. mooncake_adapter.py has the same check.
//
// Thread safety: may be called from any thread.
#pragma once

#include <dlfcn.h>

#include <algorithm>
#include <filesystem>
#include <string>

namespace ragfs::mooncake {

// Returns why `protocol` cannot be used with the comma-separated `devices`, or "" if no problem is found. There is no
// fallback to tcp. `classes` is the sysfs directory of device classes.
inline std::string device_problem(const std::string& protocol, const std::string& devices,
                                  const std::string& classes = "/sys/class") {
  const std::string folder = classes + (protocol == "rdma" ? "/infiniband" : "/ubcore");
  if (protocol != "rdma" && protocol != "ub") return {};  // ub is UnifiedBus; ubshmem needs no device
  std::error_code error;
  for (size_t from = 0; from <= devices.size();) {
    const size_t end = std::min(devices.find(',', from), devices.size());
    const std::string device = devices.substr(from, end - from);
    if (device.empty() || !std::filesystem::exists(folder + "/" + device, error)) {
      return "protocol " + protocol + ": there is no device " + device + " in " + folder;
    }
    from = end + 1;
  }
  if (protocol == "rdma") return {};
  void* library = ::dlopen("liburma.so.0", RTLD_NOW | RTLD_LOCAL);
  if (library == nullptr) return std::string("protocol ub: ") + ::dlerror();
  // Builds for machines without the hardware ship a mock library that reports no devices.
  using GetDevices = void** (*)(int*);
  const auto get_devices = reinterpret_cast<GetDevices>(::dlsym(library, "urma_get_device_list"));
  int count = 0;
  if (get_devices == nullptr || get_devices(&count) == nullptr || count == 0) {
    return "protocol ub: liburma finds no device; it may be a mock";
  }
  return {};
}

}  // namespace ragfs::mooncake
