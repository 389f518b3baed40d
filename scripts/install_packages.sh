#!/usr/bin/env bash
# Usage: scripts/install_packages.sh LIST...
#
# Installs the missing Debian packages of each packages/LIST.txt. A line "a | b" is satisfied by either package.
# A name may have a minimum version, as in "a (>= 1.2)", and "*" in a name stands for any number.
# Without apt or without root it installs nothing and succeeds: the dependencies may come from elsewhere, and the
# build reports those that it cannot find. RAGFS_SKIP_INSTALL=1 also installs nothing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../packages"
export LC_ALL=C
[ $# -gt 0 ] || { echo "usage: scripts/install_packages.sh LIST... (see packages/)" >&2; exit 2; }
if [ "${RAGFS_SKIP_INSTALL:-}" = 1 ] || ! command -v apt-get > /dev/null; then exit 0; fi

# first_match LINE PACKAGES
# Prints the package that satisfies the earliest alternative of LINE, or fails. PACKAGES has lines "NAME VERSION".
first_match() {
  local alternatives alternative pattern minimum name version
  IFS='|' read -r -a alternatives <<< "$1"
  for alternative in "${alternatives[@]}"; do
    read -r pattern _ minimum <<< "${alternative//[()]/}"
    while read -r name version; do
      if [ -z "$minimum" ] || dpkg --compare-versions "$version" ge "$minimum"; then
        echo "$name"
        return 0
      fi
    done < <(grep "^${pattern//\*/[0-9]*} " <<< "$2")
  done
  return 1
}

# Prints the package to install for a line. apt itself resolves a plain name, which may be a virtual package.
choose_package() {
  if [[ $1 != *' '* ]]; then
    echo "$1"
  elif ! first_match "$1" "$offered"; then
    echo "apt offers no package for '$1'. Install it by hand, and set RAGFS_SKIP_INSTALL=1." >&2
    return 1
  fi
}

wanted=$(sed -e '/^#/d' -e '/^$/d' "${@/%/.txt}" | sort -u)
installed=$(dpkg-query -W -f='${db:Status-Status} ${Package} ${Version}\n' | sed -n 's/^installed //p')
missing=()
while read -r line; do
  first_match "$line" "$installed" > /dev/null || missing+=("$line")
done <<< "$wanted"
[ "${#missing[@]}" -gt 0 ] || exit 0

echo "Missing packages: ${missing[*]%% | *}"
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
offered=$(apt-cache dumpavail | awk '/^Package: / {name = $2} /^Version: / {print name, $2}')
packages=()
for line in "${missing[@]}"; do packages+=("$(choose_package "$line")") || exit 1; done
if ! "${apt[@]}" install --no-install-recommends --no-remove "${packages[@]}" < /dev/null; then
  echo "apt-get could not install the packages (see above). Install them by hand," \
    "or set RAGFS_SKIP_INSTALL=1 to build with what is installed." >&2
  exit 1
fi
