#!/usr/bin/env bash
# Installs the integration test dependencies that are not in packages/. Does nothing when they are up to date.
#
#   scripts/install_test_tools.sh [servers] [venv] [prometheus]     (default: all)
#
#   servers     build/servers: test servers and actionlint from conda-forge; needs micromamba, mamba or conda
#   venv        build/venv: the Python packages in tests/requirements.txt, including the cache engines
#   prometheus  build/prometheus: prometheus and promtool from Debian, unless both are on the PATH
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly SERVERS=(actionlint=1.7.12 minio-server=2025.01.20 seaweedfs=4.18 valkey-server=9.1.0)
readonly PYTHON=/usr/bin/python3

die() {
  echo "install_test_tools.sh: $*" >&2
  exit 1
}

# Each marker file is written last, so an interrupted installation starts over.
up_to_date() { [[ -f $1 && $(<"$1") == "$2" ]]; }

install_servers() {
  local marker=build/servers/packages.txt conda
  up_to_date "$marker" "${SERVERS[*]}" && return
  conda=$(type -P micromamba || type -P mamba || type -P conda) ||
    die "cannot install ${SERVERS[*]} from conda-forge: micromamba, mamba or conda must be on the PATH." \
      "Install one of them and run this command again."
  echo "Installing ${SERVERS[*]} from conda-forge into build/servers"
  rm -rf build/servers
  "$conda" create --yes --quiet --prefix "$PWD/build/servers" --override-channels --channel conda-forge "${SERVERS[@]}"
  echo "${SERVERS[*]}" >"$marker"
}

install_venv() {
  local marker=build/venv/requirements.sha256 digest
  digest=$("$PYTHON" --version | cat - tests/requirements.txt | sha256sum | cut -d' ' -f1)
  up_to_date "$marker" "$digest" && return
  echo "Installing the Python packages in tests/requirements.txt into build/venv"
  "$PYTHON" -I -m venv --clear build/venv || die "cannot create build/venv. Install the package python3-venv."
  build/venv/bin/python3 -I -m pip install --quiet --disable-pip-version-check --requirement tests/requirements.txt
  echo "$digest" >"$marker"
}

# The packages are only unpacked, because installing them would start a service that listens on all addresses.
install_prometheus() {
  local marker=build/prometheus/packages.txt packages=(prometheus) file
  if [[ -f $marker ]] || type -P prometheus promtool >/dev/null; then return; fi
  # Since Debian 13, promtool is a separate package.
  if [[ $(LC_ALL=C apt-cache policy promtool) == *'Candidate: '[0-9]* ]]; then packages+=(promtool); fi
  echo "Unpacking Debian's ${packages[*]} into build/prometheus"
  rm -rf build/prometheus
  mkdir build/prometheus
  (cd build/prometheus && apt-get -qq download "${packages[@]}") ||
    die "cannot download ${packages[*]}. Run 'apt-get update', or put prometheus and promtool on the PATH."
  for file in build/prometheus/*.deb; do
    dpkg-deb --extract "$file" build/prometheus
    rm "$file"
  done
  echo "${packages[*]}" >"$marker"
}

mkdir -p build
exec 9>build/test_tools.lock
flock 9
(($#)) || set -- servers venv prometheus
for part in "$@"; do
  case $part in
    servers | venv | prometheus) "install_$part" ;;
    *) die "unknown argument '$part'; expected 'servers', 'venv' or 'prometheus'" ;;
  esac
done
