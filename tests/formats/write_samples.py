"""Writes samples with the programs of one release. samples/README.md has the commands."""

import argparse
from pathlib import Path

from harness.previous_release import build_release
from sample_kinds import KINDS
from sample_site import SAMPLES, Site


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("version", help="the release, such as 0.7.0")
    parser.add_argument("commit", help="its commit, which is compiled unless build/ragfs-VERSION/ragfs exists")
    parser.add_argument("kinds", nargs="*", metavar="KIND", help=f"some of {', '.join(KINDS)} (default: all)")
    options = parser.parse_args()
    release = build_release(options.version, options.commit).parent
    for name in options.kinds or KINDS:
        with Site(KINDS[name].server, release) as site:
            KINDS[name].write(site)
            archive = site.pack()
        (SAMPLES / options.version).mkdir(exist_ok=True)
        Path(SAMPLES, options.version, f"{name}.tar.xz").write_bytes(archive)


if __name__ == "__main__":
    main()
