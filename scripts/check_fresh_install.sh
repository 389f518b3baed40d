#!/usr/bin/env bash
# Usage: sudo scripts/check_fresh_install.sh [SUITE...]
#
# Tries the README's two commands as a new user. For each Debian suite (default: bookworm and trixie) it creates a
# minimal root, clones HEAD into it, and runs ./run --exit and ./test as a normal user who may use sudo.
# The root has no compiler cache and no loop devices. Prints wall and CPU times; logs go to build/fresh-install/.
# Needs debootstrap. DEBIAN_MIRROR overrides its default mirror.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
if [ "$(id -u)" != 0 ] || ! command -v debootstrap > /dev/null; then
  echo "check_fresh_install: run this as root, with debootstrap installed" >&2
  exit 2
fi
[ $# -gt 0 ] || set -- bookworm trixie
logs=build/fresh-install
mkdir -p "$logs"
scratch=$(mktemp -d /var/tmp/ragfs-fresh-XXXXXX)
trap 'if [ $? = 0 ]; then rm -rf --one-file-system "$scratch"; else echo "The roots are kept in $scratch"; fi' EXIT

create_root() {
  unshare --mount debootstrap --variant=minbase --include=sudo "$suite" "$root" ${DEBIAN_MIRROR:+"$DEBIAN_MIRROR"}
  cp /etc/hosts "$root/etc/hosts"
  # As in a container image: packages start no services.
  printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$root/usr/sbin/policy-rc.d"
  chroot "$root" useradd --create-home me
  echo 'me ALL=(ALL) NOPASSWD: ALL' > "$root/etc/sudoers.d/me"
  git clone --quiet --no-local . "$root/home/me/ragfs"
  chroot "$root" chown -R me: /home/me
}

# Runs a command in the clone. Private mount and PID namespaces clean up its mounts and processes when it exits.
run_in_root() {
  unshare --mount --pid --fork --kill-child bash -ec '
    mount --bind "$0" "$0"
    mount -t proc proc "$0/proc"
    mount -t sysfs -o ro sysfs "$0/sys"
    mount -t tmpfs tmpfs "$0/dev/shm"
    mount -t devpts -o ptmxmode=666 devpts "$0/dev/pts"
    chroot --userspec=me:me "$0" env -i -C /home/me/ragfs HOME=/home/me PATH=/usr/bin:/bin CI=true "$@"
    exit' "$root" "$@" < /dev/null
}

# check NAME COMMAND...
check() {
  local log=$logs/$suite-$1.log TIMEFORMAT='  %0R s wall, %0U s user, %0S s system'
  shift
  echo "$suite: $* (log: $log)"
  if time run_in_root "$@" > "$log" 2>&1; then
    echo "  passed: $(tail -n 1 "$log")"
  else
    tail -n 20 "$log"
    echo "  FAILED"
    status=1
  fi
}

status=0
for suite in "$@"; do
  root=$scratch/$suite
  echo "$suite: creating the root (log: $logs/$suite-root.log)"
  create_root > "$logs/$suite-root.log" 2>&1
  check run ./run --exit
  check test ./test
done
exit "$status"
