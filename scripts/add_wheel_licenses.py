"""Usage: python3 scripts/add_wheel_licenses.py DIRECTORY

Adds the licences of third-party code to an unpacked wheel that auditwheel has repaired. Needs dpkg.
auditwheel's own list (sboms/) is not used, because it omits the libraries that Debian installs in /lib.
"""

import hashlib
import re
import shutil
import subprocess
import sys
from pathlib import Path

DOCS = Path("/usr/share/doc")
COMPILED_IN = ("libcli11-dev", "libjs-chart.js", "libjs-marked", "nlohmann-json3-dev", "pybind11-dev")
INTRODUCTION = """\
Each PACKAGE.copyright has the notices of a Debian package whose code is in this wheel.
The texts that they refer to in /usr/share/common-licenses are in common-licenses/.
To download the source code of a library, run `apt-get source SOURCE=VERSION`, or see https://snapshot.debian.org/.

LIBRARY PACKAGE SOURCE=VERSION
"""


def dpkg_query(*arguments: str) -> str:
    return subprocess.run(["dpkg-query", *arguments], stdout=subprocess.PIPE, text=True, check=False).stdout


def packages_of(libraries: list[str]) -> dict[str, str]:
    """Maps libraries to "package:architecture".

    auditwheel renames libNAME.so.1 to libNAME-SHA256_PREFIX.so.1. So this searches for the original names, and then
    uses the hash to identify the exact file.
    """
    patterns = ["*/" + re.sub(r"-[0-9a-f]{8}\.", ".", name, count=1) for name in libraries]
    packages = {}
    for package, file in re.findall(r"^(\S+): (/.*)", dpkg_query("--search", *patterns), re.MULTILINE):
        if Path(file).is_file():
            digest = hashlib.sha256(Path(file).read_bytes()).hexdigest()
            packages[Path(file).name.replace(".", f"-{digest[:8]}.", 1)] = package
    return packages


def main() -> None:
    wheel = Path(sys.argv[1])
    [metadata] = wheel.glob("*.dist-info")
    output = metadata / "licenses" / "third-party"
    shutil.copytree("/usr/share/common-licenses", output / "common-licenses")
    libraries = sorted(file.name for file in wheel.glob("*.libs/*"))
    packages = packages_of(libraries)
    names = {name for name in COMPILED_IN if (DOCS / name / "copyright").exists()}
    index = INTRODUCTION
    for library in libraries:
        if library not in packages:
            print(f"warning: {library} is not from a Debian package; the wheel lacks its licence.", file=sys.stderr)
            continue
        row = dpkg_query("--show", "--showformat=${Package} ${source:Package}=${source:Version}", packages[library])
        names.add(row.split()[0])
        index += f"{library} {row}\n"
    for name in names:
        shutil.copyfile(DOCS / name / "copyright", output / f"{name}.copyright")
    (output / "README").write_text(index)


if __name__ == "__main__":
    main()
