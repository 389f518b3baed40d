#!/usr/bin/env bash
# Usage: scripts/install_packages.sh LIST...
#
# Installs the missing Debian packages of each packages/LIST.txt. A line "a | b" is satisfied by either package.
# Without apt or without root it installs nothing and succeeds: the dependencies may come from elsewhere, and the
# build reports those that it cannot find. RAGFS_SKIP_INSTALL=1 also installs nothing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../packages"
export LC_ALL=C
[ $# -gt 0 ] || { echo "usage: scripts/install_packages.sh LIST... (see packages/)" >&2; exit 2; }
if [ "${RAGFS_SKIP_INSTALL:-}" = 1 ] || ! command -v apt-get > /dev/null; then exit 0; fi

wanted=$(sed -e '/^#/d' -e 's/ //g' "${@/%/.txt}" | sort -u)
installed=$(dpkg-query -W -f='${db:Status-Status} ${Package}\n' | sed -n 's/^installed //p')
missing=()
for line in $wanted; do
  grep -qxF "${line//|/$'\n'}" <<< "$installed" || missing+=("$line")
done
[ "${#missing[@]}" -gt 0 ] || exit 0

# Prints, for each missing line, the first alternative that apt knows.
resolve_alternatives() {
  local line name
  for line in "${missing[@]}"; do
    if [[ $line == *'|'* ]]; then
      for name in ${line//|/ }; do
        if [[ $(apt-cache policy "$name") == *'Candidate: '[0-9]* ]]; then line=$name; break; fi
      done
    fi
    echo "$line"
  done
}

mapfile -t packages < <(resolve_alternatives)
echo "Missing packages: ${packages[*]}"
apt=(env DEBIAN_FRONTEND=noninteractive apt-get -y -q -o DPkg::Lock::Timeout=600)
if [ "$(id -u)" != 0 ]; then
  if ! command -v sudo > /dev/null || ! sudo true; then
    echo "Cannot install them without root; continuing with what is installed." >&2
    exit 0
  fi
  apt=(sudo "${apt[@]}")
fi

echo "Installing them with apt-get ..."
# An unrelated broken source fails the update but not the installation.
"${apt[@]}" -q update < /dev/null || true
mapfile -t packages < <(resolve_alternatives)
if ! "${apt[@]}" install --no-install-recommends --no-remove "${packages[@]%%|*}" < /dev/null; then
  echo "apt-get could not install the packages (see above). Install them by hand," \
    "or set RAGFS_SKIP_INSTALL=1 to build with what is installed." >&2
  exit 1
fi
