// translate_ov_conf(): converts OpenViking's ov.conf to a RAGFS configuration document.
//
// Reads service_name, cache, encryption, storage.workspace, storage.agfs.{backend, path, s3, cachefs, pathlock} and
// log.level, and ignores the sections that concern only OpenViking. A moved value keeps its line and key name from
// ov.conf, so that error messages refer to the operator's file.
// Thread safety: may be called from any thread.
#pragma once

#include <string>

#include "ragfs/config/node.h"
#include "ragfs/config/section_parser.h"

namespace ragfs {

// Adds errors and warnings to `report`. After an error, the result contains only the parts that could be translated.
Node translate_ov_conf(const Node& root, ParseReport& report);

}  // namespace ragfs
