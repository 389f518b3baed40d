// The configuration keys of the mooncake, yuanrong and dynamic providers. field.h defines the attributes of a field.
#include "ragfs/config.h"
#include "ragfs/config/fields.h"

namespace ragfs {
namespace {

constexpr const char* kEnvironmentHelp =
    "Additional environment variables for the client process, as NAME=VALUE. See the engine's documentation.";
constexpr const char* kIsolationHelp =
    "`process`: run the engine's client in a separate process, which isolates hangs and crashes. `in_process`: run it "
    "in this process, which saves one round trip.";

}  // namespace

const Section& mooncake_fields() {
  static const Section spec{
      "Provider `mooncake`: a Mooncake Store (docs/guides/engines.md).",
      {
          field("client", &MooncakeSection::client)
              .help("`wheel`: the client from the Python package. `library`: the plugin linked with libmooncake_store, "
                    "if it was built.")
              .one_of({"wheel", "library"}),
          field("isolation", &MooncakeSection::isolation)
              .help(std::string(kIsolationHelp) + " The wheel client always runs in a separate process.")
              .one_of({"process", "in_process"}),
          field("python", &MooncakeSection::python)
              .help("wheel: Python interpreter that has the package; empty: $MOONCAKE_PYTHON, or that of the "
                    "environment in which RAGFS is installed, or python3.")
              .is_command(),
          field("local_hostname", &MooncakeSection::local_hostname)
              .help("Address at which other nodes reach this machine, as HOST or HOST:PORT; empty: the address of the "
                    "route to the master."),
          field("metadata_server", &MooncakeSection::metadata_server)
              .help("Service for node discovery: P2PHANDSHAKE, http://HOST:PORT/metadata, etcd://HOST:PORT or "
                    "redis://HOST:PORT.")
              .not_empty(),
          field("master_server_addr", &MooncakeSection::master_server_addr)
              .help("HOST:PORT of the master.")
              .not_empty(),
          // ub is the UnifiedBus interconnect.
          field("protocol", &MooncakeSection::protocol)
              .help("Transport. rdma and ub require device_name and never fall back to tcp.")
              .one_of({"tcp", "rdma", "ub", "ubshmem"}),
          field("device_name", &MooncakeSection::device_name).help("rdma, ub: name of the device."),
          field("global_segment_size", &MooncakeSection::global_segment_size)
              .help("Memory that this process contributes to the store: at least 16MiB, or 0 if other processes "
                    "provide it.")
              .range(0, kTiB),
          field("local_buffer_size", &MooncakeSection::local_buffer_size)
              .help("Size of the transfer buffer. With ssd_dir, a second one of this size serves reads of the SSD.")
              .range(1 << 20, kTiB),
          field("replica_num", &MooncakeSection::replica_num).help("Number of replicas of each object.").range(1, 16),
          field("preferred_segment", &MooncakeSection::preferred_segment)
              .help("Segment (HOST:PORT of its owner) that receives new objects while it has space."),
          field("pin", &MooncakeSection::pin)
              .help("Pinning of listings and of files in preferred_names. `soft`: evicted last. `hard`: never evicted, "
                    "so they can fill the store. `none`: not pinned.")
              .one_of({"none", "soft", "hard"}),
          field("ssd_dir", &MooncakeSection::ssd_dir)
              .help("Existing directory to which the segment of this process offloads objects. Offloading must be "
                    "enabled on the master. Empty: no offloading.")
              .is_host_path(),
          field("ssd_capacity_bytes", &MooncakeSection::ssd_capacity_bytes)
              .help("Total size of the objects in ssd_dir, above which the oldest are deleted.")
              .range(16 << 20, 256 * kTiB),
          field("environment", &MooncakeSection::environment).help(kEnvironmentHelp),
      },
      {}};
  return spec;
}

namespace {

std::vector<Field> yuanrong_auth_fields() {
  return {
      field("token_env", &YuanrongSection::token_env)
          .help("Name of the environment variable that holds the token, if the worker requires one."),
      field("token_file", &YuanrongSection::token_file).help("File that holds the token.").is_host_path(),
      field("access_key", &YuanrongSection::access_key).help("Access key (AK), if the worker requires one."),
      field("secret_key_env", &YuanrongSection::secret_key_env)
          .help("Name of the environment variable that holds the secret key (SK)."),
      field("secret_key_file", &YuanrongSection::secret_key_file)
          .help("File that holds the secret key.")
          .is_host_path(),
      field("tenant_id", &YuanrongSection::tenant_id).help("Tenant that the keys belong to."),
  };
}

}  // namespace

const Section& yuanrong_fields() {
  static const Section spec = [] {
    Section s;
    s.description = "Provider `yuanrong`: an openYuanrong DataSystem worker (docs/guides/engines.md).";
    s.fields = {
        field("sdk_dir", &YuanrongSection::sdk_dir)
            .help("Python environment that has the package openyuanrong-datasystem, or its folder yr/datasystem; "
                  "empty: the installation of RAGFS.")
            .is_host_path(),
        field("host", &YuanrongSection::host).help("Address of the worker.").not_empty(),
        field("port", &YuanrongSection::port).help("Port of the worker.").range(1, 65535),
        field("other_workers", &YuanrongSection::other_workers)
            .help("Other workers of the same cluster, as HOST:PORT. They are tried in order if the first worker does "
                  "not respond."),
        field("etcd_address", &YuanrongSection::etcd_address)
            .help(
                "HOST:PORT where the workers register: their coordinator, or etcd with 0.8.1. If set, the SDK finds a "
                "worker there, and host, port and other_workers are not used."),
        field("cluster_name", &YuanrongSection::cluster_name).help("Name of the cluster at etcd_address."),
        field("connect_timeout_ms", &YuanrongSection::connect_timeout_ms)
            .help("Time limit for opening a connection.")
            .range(500, 60'000, "ms"),
        field("request_timeout_ms", &YuanrongSection::request_timeout_ms)
            .help("Time limit of the SDK for one request. A caller never waits longer than operation_timeout_ms.")
            .range(1, 60'000, "ms"),
        field("isolation", &YuanrongSection::isolation).help(kIsolationHelp).one_of({"process", "in_process"}),
    };
    for (Field& f : yuanrong_auth_fields()) s.fields.push_back(std::move(f));
    s.fields.push_back(field("cross_node", &YuanrongSection::cross_node)
                           .help("Let the SDK 0.8.1 fail over to another worker. Later ones decide that themselves."));
    s.fields.push_back(field("log_dir", &YuanrongSection::log_dir)
                           .help("Directory for the SDK's error logs; empty: $XDG_STATE_HOME/ragfs/yuanrong-log.")
                           .is_host_path());
    s.fields.push_back(field("environment", &YuanrongSection::environment).help(kEnvironmentHelp));
    s.rejected_keys = {
        rejected_secret("token"),
        rejected_secret("secret_key"),
        {"consistency", "is not configurable, because this SDK version supports only `causal`"},
        {"write_mode", "is not configurable, because a full worker could not evict objects written in any other mode"}};
    return s;
  }();
  return spec;
}

const Section& dynamic_fields() {
  static const Section spec{
      "Provider `dynamic`: a library that was written for OpenViking's provider of that name "
      "(docs/guides/engines.md).",
      {
          field("library", &DynamicSection::library).help("The shared library.").is_host_path(),
          field("params_file", &DynamicSection::params_file)
              .help("File with the library's parameters, as a JSON object; empty: no parameters.")
              .is_host_path(),
      },
      {}};
  return spec;
}

}  // namespace ragfs
