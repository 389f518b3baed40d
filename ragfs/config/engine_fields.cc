// The keys of the providers whose engines are reached through clients of their own.
#include "ragfs/config.h"
#include "ragfs/config/fields.h"

namespace ragfs {
namespace {

constexpr const char* kEnvironment =
    "More for the environment of the client's process, NAME=VALUE each: what the engine's own manual says there.";
constexpr const char* kIsolation =
    "`process`: the engine's client runs in a process of its own, which may hang or break alone; `in_process`: in this "
    "one, a hop less.";

}  // namespace

const Section& mooncake_fields() {
  static const Section spec{
      "Provider `mooncake`: a Mooncake Store (docs/engines.md).",
      {
          field("client", &MooncakeSection::client)
              .says("`wheel`: the client of the Python package; `library`: the plugin over libmooncake_store, where it "
                    "was built.")
              .one_of({"wheel", "library"}),
          field("isolation", &MooncakeSection::isolation)
              .says(std::string(kIsolation) + " The wheel's client always has its own.")
              .one_of({"process", "in_process"}),
          field("python", &MooncakeSection::python)
              .says("wheel: the Python that has the package; empty: $MOONCAKE_PYTHON, or python3.")
              .is_command(),
          field("local_hostname", &MooncakeSection::local_hostname)
              .says(
                  "Name of this machine in the cluster; with a port (HOST:PORT) where others must reach a fixed one."),
          field("metadata_server", &MooncakeSection::metadata_server)
              .says("Where the nodes find each other: P2PHANDSHAKE, http://HOST:PORT/metadata, etcd://HOST:PORT or "
                    "redis://HOST:PORT.")
              .not_empty(),
          field("master_server_addr", &MooncakeSection::master_server_addr)
              .says("host:port of the master.")
              .not_empty(),
          field("protocol", &MooncakeSection::protocol)
              .says("Transport; rdma and ub need a device, tcp is never used "
                    "in their place.")
              .one_of({"tcp", "rdma", "ub", "ubshmem"}),
          field("device_name", &MooncakeSection::device_name).says("rdma, ub: the device."),
          field("global_segment_size", &MooncakeSection::global_segment_size)
              .says("Memory that this process gives to the store; 0 (others give it) or at least 16MiB.")
              .in("bytes")
              .between(0, kTiB),
          field("local_buffer_size", &MooncakeSection::local_buffer_size)
              .says("Memory for transfers.")
              .in("bytes")
              .between(1 << 20, kTiB),
          field("replica_num", &MooncakeSection::replica_num).says("Copies of an object.").between(1, 16),
          field("preferred_segment", &MooncakeSection::preferred_segment)
              .says("The segment (its owner's HOST:PORT) that new objects go to while it has room."),
          field("pin", &MooncakeSection::pin)
              .says("How objects are kept whose names are in preferred_names, and listings: `soft`: evicted last; "
                    "`hard`: never, so that they can fill the store; `none`: as all others.")
              .one_of({"none", "soft", "hard"}),
          field("ssd_dir", &MooncakeSection::ssd_dir)
              .says(
                  "An existing directory to which this process's segment offloads; the master must have offloading on. "
                  "Empty: none.")
              .is_host_path(),
          field("may_resurrect", &MooncakeSection::may_resurrect)
              .says("Some segment of the cluster offloads to an SSD: erased objects may come back there, so every "
                    "erase is "
                    "remembered until what it erased has expired (default_ttl_seconds). With ssd_dir always so."),
          field("environment", &MooncakeSection::environment).says(kEnvironment),
      },
      {}};
  return spec;
}

namespace {

std::vector<Field> yuanrong_login() {
  return {
      field("token_env", &YuanrongSection::token_env)
          .says("Name of the environment variable that holds the token, where the worker wants one."),
      field("token_file", &YuanrongSection::token_file).says("File that holds the token.").is_host_path(),
      field("access_key", &YuanrongSection::access_key).says("Access key (AK), where the worker wants one."),
      field("secret_key_env", &YuanrongSection::secret_key_env)
          .says("Name of the environment variable that holds its secret key (SK)."),
      field("secret_key_file", &YuanrongSection::secret_key_file)
          .says("File that holds the secret key.")
          .is_host_path(),
      field("tenant_id", &YuanrongSection::tenant_id).says("Tenant that the keys belong to."),
  };
}

}  // namespace

const Section& yuanrong_fields() {
  static const Section spec = [] {
    Section s;
    s.meaning = "Provider `yuanrong`: an openYuanrong DataSystem worker (docs/engines.md).";
    s.fields = {
        field("host", &YuanrongSection::host).says("Address of the worker.").not_empty(),
        field("port", &YuanrongSection::port).says("Its port.").between(1, 65535),
        field("other_workers", &YuanrongSection::other_workers)
            .says("Workers of the same cluster, HOST:PORT each, that are tried in turn when it does not answer."),
        field("etcd_address", &YuanrongSection::etcd_address)
            .says("HOST:PORT of the etcd in which the workers register: the SDK finds one there, and host, port and "
                  "other_workers are not used."),
        field("cluster_name", &YuanrongSection::cluster_name).says("etcd: name of the cluster."),
        field("connect_timeout_ms", &YuanrongSection::connect_timeout_ms)
            .says("Longest wait for a connection.")
            .in("ms")
            .between(500, 60'000),
        field("request_timeout_ms", &YuanrongSection::request_timeout_ms)
            .says(
                "Longest wait of the SDK for one request; a call never waits longer than operation_timeout_ms for it.")
            .in("ms")
            .between(1, 60'000),
        field("isolation", &YuanrongSection::isolation).says(kIsolation).one_of({"process", "in_process"}),
    };
    for (Field& f : yuanrong_login()) s.fields.push_back(std::move(f));
    s.fields.push_back(field("cross_node", &YuanrongSection::cross_node)
                           .says("Let the SDK go to another worker of the cluster by itself."));
    s.fields.push_back(field("log_dir", &YuanrongSection::log_dir)
                           .says("Where the SDK logs its errors; empty: $XDG_STATE_HOME/ragfs/yuanrong-log.")
                           .is_host_path());
    s.fields.push_back(field("environment", &YuanrongSection::environment).says(kEnvironment));
    const std::string secret = "secrets are not kept in this file: name an environment variable (";
    s.refused = {{"token", secret + "token_env) or a file (token_file)"},
                 {"secret_key", secret + "secret_key_env) or a file (secret_key_file)"},
                 {"consistency", "is not offered by the SDK of this version, which always works by `causal`"},
                 {"write_mode", "is not to be chosen: a full worker could not evict objects written in another one"}};
    return s;
  }();
  return spec;
}

}  // namespace ragfs
