# The parts of the Python module that do not depend on Python (docs/guides/openviking.md).
ragfs_library(openviking_client openviking/client DEPS ragfs_runtime)
ragfs_only_with(SERVER ragfs_openviking_client SOURCES client/metrics_endpoint.cc DEPS PkgConfig::PROMETHEUS_PULL)
