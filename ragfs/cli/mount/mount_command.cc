#include "ragfs/cli/mount/mount_command.h"

#include <CLI/CLI.hpp>
#include <algorithm>
#include <charconv>
#include <filesystem>
#include <memory>

#include "ragfs/base/features.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/runtime/tree/url.h"

namespace ragfs::cli {
namespace {

constexpr std::string_view kMountFlags[] = {"ro", "allow_other", "exec", "noexec", "noatime", "nodev", "nosuid"};
// These are meant for mount(8) itself, or are added without the user's request. In particular, `rw` must not make an
// ov.conf writable, and `suid` would let any writer of the storage become root.
constexpr std::string_view kImplicitFstabOptions[] = {"rw",     "dev",  "suid",  "defaults", "auto",    "noauto",
                                                      "nofail", "user", "users", "_netdev",  "relatime"};

struct NumberFormat {
  const char* type_name;
  int base;
  uint32_t max;
  const char* advice;
};
constexpr NumberFormat kOwnerFormat{"ID", 10, UINT32_MAX - 1, "expected a number, as `id` prints it"};
constexpr NumberFormat kModeFormat{"MODE", 8, 0777, "expected an octal mode of at most 777"};

void add_number_option(CLI::App& command, const std::string& name, std::optional<uint32_t>& value,
                       const NumberFormat& format, const std::string& description) {
  const auto parse = [format](const std::string& text) -> std::optional<uint32_t> {
    uint32_t number = 0;
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number, format.base);
    if (error != std::errc() || end != text.data() + text.size() || number > format.max) return std::nullopt;
    return number;
  };
  const auto store = [&value, parse](const std::string& text) { value = parse(text); };
  const auto check = [format, parse](const std::string& text) { return std::string(parse(text) ? "" : format.advice); };
  command.add_option_function<std::string>(name, store, description)->type_name(format.type_name)->check(check);
}

}  // namespace

void add_mount_command(Session& session, const TopLevelCommandAdder& add_command) {
  const auto options = std::make_shared<MountCommandOptions>();
  const auto run = [&session, options] {
    options->read_only |= std::erase(options->flags, "ro") > 0;
    options->allow_other |= std::erase(options->flags, "allow_other") > 0;
    if constexpr (feature::kFuse.built) return run_mount(session, *options);
    return session.console().report("mount", ErrorCode::not_supported, feature::kFuse.missing_message());
  };
  CLI::App* mount = add_command("mount", "show the tree in a local directory, through FUSE",
                                "examples:\n  ragfs --root s3://bucket/prefix mount ~/context\n"
                                "  ragfs -c ragfs.yaml mount --background --read-only /mnt/context\n"
                                "Stop it with `umount DIR`, SIGTERM or Ctrl-C. See docs/guides/mount.md.",
                                run);
  mount->add_option("DIR", options->directory, "the mount point: an empty local directory")->required();
  mount->add_flag("--background", options->background, "return when the mount is ready, and log to a file");
  mount->add_flag("--read-only", options->read_only, "reject all changes; the default for an ov.conf");
  mount->add_flag("--read-write", options->read_write, "allow changes with an ov.conf; OpenViking does not index them");
  add_risk_flag(*mount, IndexRisk::stale, options->accepted_risk);
  add_risk_flag(*mount, IndexRisk::lost_acls, options->accepted_risk);
  mount->add_flag("--allow-other", options->allow_other, "let other users access the files, as their modes permit");
  add_number_option(*mount, "--uid", options->uid, kOwnerFormat, "the owner of all files (default: you)");
  add_number_option(*mount, "--gid", options->gid, kOwnerFormat, "the group of all files (default: yours)");
  add_number_option(*mount, "--file-mode", options->file_mode, kModeFormat,
                    "of files, if the storage keeps no modes (default: 644)");
  add_number_option(*mount, "--dir-mode", options->dir_mode, kModeFormat, "of directories, likewise (default: 755)");
  mount
      ->add_option("--staging-dir", options->staging_directory,
                   "holds changes until their upload (default: ~/.local/state/ragfs/staging)")
      ->type_name("DIR");
  const std::vector<std::string> flags(std::begin(kMountFlags), std::end(kMountFlags));
  mount->add_option("-o,--options", options->flags, "flags of mount(8), such as noexec,noatime")
      ->type_name("FLAGS")
      ->delimiter(',')
      ->allow_extra_args(false)
      ->check(CLI::IsMember(flags).description(""));
}

std::vector<std::string> translate_fstab_arguments(std::vector<std::string> arguments) {
  if (arguments.size() != 4 || arguments[2] != "-o") return arguments;
  const std::string& source = arguments[0];
  const bool is_url = !url_scheme(source).empty() || source.starts_with("sqlite:");
  if (!is_url && !source.starts_with('/')) return arguments;  // a command or an option
  std::error_code ignored;
  const bool is_root = is_url || std::filesystem::is_directory(source, ignored);
  std::vector<std::string> command = {is_root ? "--root" : "--config", source, "mount", "--background", arguments[1]};
  for (const std::string_view option : split_text(arguments[3], ',')) {
    std::string name(option.substr(0, option.find('=')));
    if (name.empty() || name.starts_with("x-") || std::ranges::count(kImplicitFstabOptions, name) > 0) continue;
    if (std::ranges::count(kMountFlags, option) > 0) {
      command.push_back("--options=" + name);
    } else {
      std::ranges::replace(name, '_', '-');
      command.push_back("--" + name + std::string(option.substr(name.size())));
    }
  }
  return command;
}

}  // namespace ragfs::cli
