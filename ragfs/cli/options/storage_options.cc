#include "ragfs/cli/options/storage_options.h"

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstring>
#include <memory>
#include <span>

#include "ragfs/cli/commands/commands.h"
#include "ragfs/config/scalars.h"
#include "ragfs/runtime/tree/url.h"

namespace ragfs::cli {

void add_root_options(CLI::App& app, GlobalOptions& options) {
  app.add_option("--root", options.root,
                 "mount at /: a directory, s3://BUCKET/PREFIX, sqlite:FILE, postgres://... or mysql://...")
      ->type_name("TREE");
  app.add_option("--cache", options.cache.url, "with --root, cache in this Redis server instead of in memory")
      ->type_name("URL");
  app.add_option("--cache-dir", options.cache.directory, "with --root, also cache on disk, in this directory")
      ->type_name("DIR");
  app.add_option_function<std::string>(
         "--cache-size", [&options](const std::string& text) { options.cache.size_bytes = parse_byte_size(text); },
         "with --root, size of the cache in --cache-dir, or else in memory, such as 2GiB")
      ->check([](const std::string& text) -> std::string {
        return parse_byte_size(text) ? "" : "a size such as 512MiB or 2GB is expected";
      })
      ->type_name("SIZE");
}

void add_risk_flag(CLI::App& command, IndexRisk risk, IndexRisk& accepted) {
  const auto accept = [risk, &accepted] { accepted = std::max(accepted, risk); };
  if (risk == IndexRisk::stale) {
    command.add_flag_callback("--accept-stale-index", accept, "confirm that OpenViking's search keeps the old content");
  } else {
    command.add_flag_callback("--accept-lost-acls", accept, "confirm that OpenViking's access rules must be set again");
  }
}

void add_transfer_commands(Session& session, const TopLevelCommandAdder& add_command) {
  const auto options = std::make_shared<TransferOptions>();
  CLI::App* in = add_command("import", "copy the contents of a local directory into the tree",
                             "examples:\n  ragfs --root sqlite:notes.db import ~/notes\n"
                             "  ragfs --root s3://bucket/prefix import ./docs /resources/docs\n"
                             "To resume, repeat the command. It skips finished files and deletes nothing.",
                             [&session, options] { return run_import(session, *options); });
  in->add_option("DIR", options->directory, "local directory to read")->required();
  in->add_option("PATH", options->path, "directory in the tree, created if missing (default: /)");
  CLI::App* out = add_command("export", "copy the contents of a directory of the tree to a local directory",
                              "examples:\n  ragfs --root s3://bucket/prefix export / ./backup\n"
                              "To resume, repeat the command. It skips finished files and deletes nothing.",
                              [&session, options] { return run_export(session, *options); });
  out->add_option("PATH", options->path, "directory in the tree")->required();
  out->add_option("DIR", options->directory, "local directory, created if missing")->required();
  for (CLI::App* command : {in, out}) {
    add_risk_flag(*command, IndexRisk::stale, options->accepted_risk);
    add_risk_flag(*command, IndexRisk::lost_acls, options->accepted_risk);
    command->add_option("-j,--jobs", options->jobs, "number of threads, 1 to 64 (default: up to 8, by backend)")
        ->type_name("N")
        ->check(CLI::Range(1, 64).description(""));
  }
}

void erase_passwords(int argc, char** argv) {
  for (char* argument : std::span(argv, static_cast<size_t>(argc))) {
    const size_t size = std::strlen(argument);
    const std::string hidden = hide_passwords(argument);
    std::fill_n(argument, size, '\0');
    hidden.copy(argument, size);
  }
}

}  // namespace ragfs::cli
