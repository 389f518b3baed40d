#!/usr/bin/env bash
# Installs the integration test dependencies that Debian does not package. Does nothing when they are up to date.
#
#   scripts/install_test_tools.sh [servers] [venv]     (default: both)
#
#   servers  build/servers: test servers from conda-forge; needs micromamba, mamba or conda on the PATH
#   venv     build/venv: the Python packages in tests/requirements.txt, including the cache engines
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly SERVERS=(minio-server=2025.01.20 seaweedfs=4.18 valkey-server=9.1.0)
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

mkdir -p build
exec 9>build/test_tools.lock
flock 9
(($#)) || set -- servers venv
for part in "$@"; do
  case $part in
    servers | venv) "install_$part" ;;
    *) die "unknown argument '$part'; expected 'servers' or 'venv'" ;;
  esac
done
