# The parts of the Python module that do not depend on Python (docs/guides/openviking.md).
ragfs_library(openviking_client "openviking/client;openviking/snapshots" DEPS ragfs_runtime)
ragfs_only_with(GIT ragfs_openviking_client SOURCES snapshots/*.cc DEPS PkgConfig::GIT2 PkgConfig::ZLIB)
ragfs_only_with(S3 ragfs_openviking_client SOURCES snapshots/s3_git_storage.cc)
ragfs_only_with(SERVER ragfs_openviking_client SOURCES client/metrics_endpoint.cc DEPS PkgConfig::PROMETHEUS_PULL)
