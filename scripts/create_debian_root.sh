#!/usr/bin/env bash
# Usage: sudo scripts/create_debian_root.sh SUITE ROOT [PACKAGE...]
#
# Creates a minimal Debian system without a compiler in the directory ROOT. Its user `me` may use sudo.
# The mirror is DEBIAN_MIRROR, or else the one from which this machine gets its packages.
set -euo pipefail
if [ $# -lt 2 ] || [ "$(id -u)" != 0 ] || ! command -v debootstrap > /dev/null; then
  echo "usage: scripts/create_debian_root.sh SUITE ROOT [PACKAGE...] (as root, with debootstrap installed)" >&2
  exit 2
fi
suite=$1 root=$2
shift 2

# shellcheck disable=SC2016 # apt expands it
mirror=${DEBIAN_MIRROR:-$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)}
# All suites share the script of sid, but debootstrap knows only the names that existed at its release.
unshare --mount debootstrap --variant=minbase --include="sudo$(IFS=,; echo "${*:+,$*}")" "$suite" "$root" \
  "${mirror:-http://deb.debian.org/debian}" sid
cp /etc/hosts "$root/etc/hosts"
# As in a container image: packages start no services.
printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$root/usr/sbin/policy-rc.d"
chroot "$root" useradd --create-home me
echo 'me ALL=(ALL) NOPASSWD: ALL' > "$root/etc/sudoers.d/me"
