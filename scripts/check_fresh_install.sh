#!/usr/bin/env bash
# Usage: sudo scripts/check_fresh_install.sh [SUITE...]
#
# Follows the README as a new user. For each Debian suite (default: bookworm, trixie, forky) it creates a minimal root
# and clones HEAD into it. A normal user who may use sudo then runs ./run --exit, the examples of the README and of the
# getting-started pages, and ./test. The examples install OpenViking and start it on our module, with fake models.
# The root has no compiler cache and no loop devices. Prints wall and CPU times; logs go to build/fresh-install/.
# Unlike a user, it sets CI=true, so that a skipped test or a compiler warning also fails the check.
# Needs debootstrap and PyPI. DEBIAN_MIRROR and PIP_INDEX_URL override the default mirrors.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
if [ "$(id -u)" != 0 ] || ! command -v debootstrap > /dev/null; then
  echo "check_fresh_install: run this as root, with debootstrap installed" >&2
  exit 2
fi
[ $# -gt 0 ] || set -- bookworm trixie forky
logs=build/fresh-install
mkdir -p "$logs"
scratch=$(mktemp -d /var/tmp/ragfs-fresh-XXXXXX)
trap 'if [ $? = 0 ]; then rm -rf --one-file-system "$scratch"; else echo "The roots are kept in $scratch"; fi' EXIT

create_root() {
  scripts/create_debian_root.sh "$suite" "$root"
  # pip must trust what this machine trusts, such as a private mirror.
  cp /etc/ssl/certs/ca-certificates.crt "$root/etc/host-certificates.crt"
  printf '[global]\ncert = /etc/host-certificates.crt\ntimeout = 180\n' > "$root/etc/pip.conf"
  [ -z "${PIP_INDEX_URL:-}" ] || echo "index-url = $PIP_INDEX_URL" >> "$root/etc/pip.conf"
  git clone --quiet --no-local . "$root/home/me/ragfs"
  chroot "$root" chown -R me: /home/me
}

# Runs a command in the clone. Private mount and PID namespaces clean up its mounts and processes when it exits.
run_in_root() {
  # shellcheck disable=SC2016 # the inner shell expands it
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
  [ -x "$root/home/me/ragfs/build/release/ragfs" ] || continue
  # The examples come before ./test, whose packages would hide a missing one.
  pages=docs/getting-started
  check readme env -C tests python3 -m docs.pages README.md 'docs/guides/openviking.md#A first run' \
    "$pages/install.md#From source"
  # Only pip builds this library there, and only if it did not compile everything again.
  check reuse ls build/release/openviking/libragfs_openviking_client.a
  check first-steps bash -c ". .venv/bin/activate && env -C tests python3 -m docs.pages $pages/first-steps.md \
    '$pages/install.md#Build options'"
  check test ./test
done
exit "$status"
