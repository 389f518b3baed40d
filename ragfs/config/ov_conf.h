// translate_ov_conf(): converts OpenViking's ov.conf to a RAGFS configuration document.
//
// load_config() uses it, so that the ragfs command can open OpenViking's storage. The Python module does not: it reads
// ov.conf in openviking/client/options.cc.
//
// Reads service_name, cache, encryption, storage.workspace, storage.agfs.{backend, s3, cachefs, pathlock},
// and log.level, and ignores the sections that concern only OpenViking. A value that is translated to
// another key keeps its line and key name from ov.conf (Node::origin), so that errors refer to the operator's file.
// Thread safety: may be called from any thread.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/config/node.h"
#include "ragfs/config/section_parser.h"

namespace ragfs {

// OpenViking's defaults.
inline constexpr const char* kOpenVikingServiceName = "openviking-server";
inline constexpr int64_t kOpenVikingTtlSeconds = 3600;

// Replaces $NAME and ${NAME} with the environment variable, as OpenViking does. Unset variables stay unchanged.
std::string expand_variables(std::string_view text);

// Converts the text of a JSON boolean, number or string to a boolean as OpenViking (pydantic) does: 1, "yes" and "on"
// are also true. Returns nothing if OpenViking rejects the value.
std::optional<bool> parse_ov_boolean(std::string_view text);

// Adds errors and warnings to `report`. After an error, the result contains only the parts that could be translated.
Node translate_ov_conf(const Node& root, ParseReport& report);

// Sets the fields that a RAGFS document cannot contain: secrets, the parameters of a provider library, and the name of
// an external service for encryption keys. `text` is the ov.conf from which `config` was translated without errors.
void add_ov_conf_secrets(std::string_view text, Config& config);

// Converts cachefs.bypass_prefixes to normalized paths, which OpenViking matches below the mount point. Omits a prefix
// that cannot match any path.
std::vector<std::string> normalize_bypass_prefixes(const std::vector<std::string>& prefixes);

}  // namespace ragfs
