#include "ragfs/ragfs.h"

#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/config/loader.h"
#include "ragfs/runtime/instance.h"

namespace ragfs {

Result<Config> Ragfs::read_config(const std::string& file) { return load_config(file); }

Result<std::unique_ptr<Ragfs>> Ragfs::open(const Config& config) {
  Config effective = config;
  // The settings and defaults of the named provider must not apply to a custom one.
  if (config.cache.custom_provider != nullptr) effective.cache.provider = "custom";
  RAGFS_ASSIGN_OR_RETURN(auto instance, Instance::open(effective));
  return std::unique_ptr<Ragfs>(new Ragfs(std::move(instance)));
}

Result<std::unique_ptr<Ragfs>> Ragfs::open_config_file(const std::string& file) {
  RAGFS_ASSIGN_OR_RETURN(const Config config, read_config(file));
  return open(config);
}

Ragfs::Ragfs(std::unique_ptr<Instance> instance) : instance_(std::move(instance)) {}

Ragfs::~Ragfs() = default;

FileSystem& Ragfs::fs() { return instance_->fs(); }

std::vector<std::string> Ragfs::warnings() const { return instance_->warnings(); }

Result<void> Ragfs::close(Deadline deadline) { return instance_->close(deadline); }

}  // namespace ragfs
