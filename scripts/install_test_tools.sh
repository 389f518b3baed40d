#!/usr/bin/env bash
# Installs the integration test dependencies that are not in packages/. Does nothing when they are up to date.
#
#   scripts/install_test_tools.sh [PART...]     (default: the first six)
#
#   servers     build/servers: test servers and actionlint from conda-forge; needs micromamba, mamba or conda
#   venv        build/venv: the Python packages in tests/requirements.txt, including the cache engines
#   fsspec      build/fsspec: fsspec, its peers and its users, from tests/python_files/requirements.txt
#   prometheus  build/prometheus: prometheus and promtool from Debian, unless both are on the PATH
#   etcd        build/etcd: etcd from Debian, unless it is on the PATH
#   old_engines build/old-engines: the oldest supported releases of the cache engines
#   yuanrong    build/yuanrong: openYuanrong's SDK and worker, with any version of Python
#   moto        build/moto: only the S3 server of build/venv, for `./run --demo openviking`
#   openviking  build/openviking-newest: the newest OpenViking of the package index, for that demo
#   cargo       build/cargo: the file system test suites fsx and pjdfstest from crates.io; needs Rust 1.85 or later
#   rclone      build/rclone: a newer rclone than Debian's, from conda-forge, for `bench/run mount` and as an S3 store
#   garage      build/garage: the S3 store Garage from conda-forge, for `./test storage_matrix`
#   ceph        build/ceph: Debian's Ceph with its S3 gateway, for `./test storage_matrix`
#   compose     build/compose: Docker Compose from conda-forge, for `./test containers`
#   guest       build/guest: Debian's kernel and an initramfs, for the QEMU guest of tests/rdma
#   volumes     build/volumes: User-mode Linux and the NFS and SMB servers from Debian, for tests/storage_matrix
#   sysroot     build/sysroot: Debian's ARM64 libraries in packages/sysroot.txt, for `./test arm64`
#   python3.N   build/python3.N: that version of Python from conda-forge, for scripts/build_packages.sh
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly SERVERS=(actionlint=1.7.12 minio-server=2025.01.20 seaweedfs=4.18 valkey-server=9.1.0)
readonly CRATES=(fsx@0.3.2 pjdfstest@0.2.2)
readonly GUEST_MODULES=(virtio_pci 9pnet_virtio 9p crc32_generic dummy rdma_rxe tcp_diag)
readonly PYTHON=/usr/bin/python3

die() {
  echo "install_test_tools.sh: $*" >&2
  exit 1
}

# Each marker file is written last, so an interrupted installation starts over.
up_to_date() { [[ -f $1 && $(<"$1") == "$2" ]]; }

# install_from_conda FOLDER PACKAGE...
install_from_conda() {
  local folder=$1 marker=$1/packages.txt conda
  shift
  up_to_date "$marker" "$*" && return
  conda=$(type -P micromamba || type -P mamba || type -P conda) ||
    die "cannot install $* from conda-forge: micromamba, mamba or conda must be on the PATH." \
      "Install one of them and run this command again."
  echo "Installing $* from conda-forge into $folder"
  rm -rf "$folder"
  "$conda" create --yes --quiet --prefix "$PWD/$folder" --override-channels --channel conda-forge "$@"
  echo "$*" >"$marker"
}

install_servers() { install_from_conda build/servers "${SERVERS[@]}"; }
install_compose() { install_from_conda build/compose docker-compose=5.5.1; }
install_rclone() { install_from_conda build/rclone rclone=1.73; }
install_garage() { install_from_conda build/garage garage=2.2; }

# install_from_pypi FOLDER PATTERN [FILE]
# Installs the lines of the file, by default tests/requirements.txt, that match the pattern.
install_from_pypi() {
  local folder=$1 marker=$1/requirements.sha256 file=${3:-tests/requirements.txt} packages digest
  mapfile -t packages < <(grep -E "$2" "$file")
  digest=$("$PYTHON" --version | cat - "$file" | sha256sum | cut -d' ' -f1)
  up_to_date "$marker" "$digest" && return
  echo "Installing Python packages of $file into $folder"
  "$PYTHON" -I -m venv --clear "$folder" || die "cannot create $folder. Install the package python3-venv."
  "$folder/bin/python3" -I -m pip install --quiet --disable-pip-version-check --no-compile "${packages[@]}"
  echo "$digest" >"$marker"
}

install_venv() { install_from_pypi build/venv '^[^#]'; }
install_old_engines() { install_from_pypi build/old-engines '^[^#]' tests/plugins/old_engines.txt; }
install_moto() { install_from_pypi build/moto '^(moto|flask)'; }

# install_other_version FOLDER PACKAGE VERSION
# The tests put build/fsspec/FOLDER on PYTHONPATH to run with that version.
install_other_version() {
  local folder=build/fsspec/$1
  [[ -d $folder/$2-$3.dist-info ]] && return
  rm -rf "$folder"
  build/fsspec/bin/python3 -I -m pip install --quiet --disable-pip-version-check --no-compile --no-deps \
    --target "$folder" "$2==$3"
}

install_fsspec() {
  install_from_pypi build/fsspec '^[^#]' tests/python_files/requirements.txt
  install_other_version oldest fsspec "$(grep -oP 'fsspec>=\K[0-9.]+' pyproject.toml)"
  install_other_version old-duckdb duckdb 1.4.5 # it releases the GIL between a seek and its read
}

# Delete the folder to get a newer release.
install_openviking() { install_from_pypi build/openviking-newest . scripts/newest_openviking.txt; }

# The SDK and the worker do not use Python, so the package for 3.11 also serves the versions that have none.
install_yuanrong() {
  local marker=build/yuanrong/packages.txt package
  package=$(grep -o '^openyuanrong[^;]*' tests/requirements.txt)
  up_to_date "$marker" "$package" && return
  echo "Installing $package into build/yuanrong"
  rm -rf build/yuanrong
  "$PYTHON" -I -m venv build/yuanrong/installer || die "cannot create an environment. Install the package python3-venv."
  build/yuanrong/installer/bin/python3 -I -m pip install --quiet --disable-pip-version-check --no-compile --no-deps \
    --python-version 3.11 --target build/yuanrong "$package"
  rm -r build/yuanrong/installer
  echo "$package" >"$marker"
}

# unpack_from_debian FOLDER PACKAGE...
# The packages are only unpacked, because installing them would start a service.
unpack_from_debian() {
  local folder=$1 file
  shift
  echo "Unpacking Debian's $* into $folder"
  rm -rf "$folder"
  mkdir "$folder"
  (cd "$folder" && apt-get -qq download "$@") ||
    die "cannot download $*. Run 'apt-get update', or put the programs on the PATH."
  for file in "$folder"/*.deb; do
    dpkg-deb --extract "$file" "$folder"
    rm "$file"
  done
  echo "$*" >"$folder/packages.txt"
}

install_prometheus() {
  local packages=(prometheus)
  if [[ -f build/prometheus/packages.txt ]] || type -P prometheus promtool >/dev/null; then return; fi
  # Since Debian 13, promtool is a separate package.
  if [[ $(LC_ALL=C apt-cache policy promtool) == *'Candidate: '[0-9]* ]]; then packages+=(promtool); fi
  unpack_from_debian build/prometheus "${packages[@]}"
}

install_etcd() {
  if [[ -f build/etcd/packages.txt ]] || type -P etcd >/dev/null; then return; fi
  unpack_from_debian build/etcd etcd-server
}

# Also unpacks the libraries that this machine lacks.
install_ceph() {
  local packages=(ceph-base ceph-common ceph-mon ceph-osd radosgw) libraries
  if [[ -f build/ceph/packages.txt ]]; then return; fi
  mapfile -t libraries < <(apt-get --simulate --no-install-recommends install "${packages[@]}" |
    awk '$1 == "Inst" && $2 ~ /^(lib|python3-)/ {print $2}')
  unpack_from_debian build/ceph "${packages[@]}" "${libraries[@]}"
}

# A debug build compiles several times faster, and these programs mostly wait for the file system.
install_cargo() {
  local marker=build/cargo/packages.txt
  up_to_date "$marker" "${CRATES[*]}" && return
  type -P cargo >/dev/null || die "cannot install ${CRATES[*]}: cargo must be on the PATH. Install Rust 1.85 or later."
  echo "Compiling ${CRATES[*]} into build/cargo"
  CARGO_PROFILE_DEV_DEBUG=0 cargo install --quiet --locked --debug --jobs "$(bash scripts/build_jobs.sh)" \
    --root build/cargo "${CRATES[@]}"
  echo "${CRATES[*]}" >"$marker"
}

# The kernel is only unpacked, because installing it would change how this machine boots.
install_guest() (
  local marker=build/guest/packages.txt kernel file
  up_to_date "$marker" "${GUEST_MODULES[*]}" && return
  kernel=$(LC_ALL=C apt-cache depends linux-image-amd64 | awk '$1 == "Depends:" && /linux-image/ {print $2}') || true
  echo "Unpacking Debian's kernel and BusyBox into build/guest"
  rm -rf build/guest
  mkdir -p build/guest/unpacked
  cd build/guest/unpacked
  apt-get -qq download "${kernel:-linux-image-amd64}" busybox-static ||
    die "cannot download the x86-64 kernel and busybox-static. Run 'apt-get update'."
  for file in *.deb; do dpkg-deb --extract "$file" .; done
  [[ -d lib ]] || mv usr/lib usr/bin .  # since Debian 13
  mv boot/vmlinuz-* ../vmlinuz
  local modules=lib/modules/${kernel#linux-image-}
  bin/busybox depmod -b . "${kernel#linux-image-}"
  printf '%s\n' "${GUEST_MODULES[@]}" >modules
  {
    find bin lib -type d
    printf '%s\n' bin/busybox modules "$modules/modules.dep"
    grep -f <(printf '^[^:]*/%s\\.ko\n' "${GUEST_MODULES[@]}") "$modules/modules.dep" |
      tr -s ': ' '\n' | sort -u | sed "s|^|$modules/|"
  } | bin/busybox cpio -o -H newc >../initramfs
  cd ../../..
  rm -r build/guest/unpacked
  echo "${GUEST_MODULES[*]}" >"$marker"
)

# The guest lays build/volumes/usr over the host's /usr, so only the dependencies that the host lacks are unpacked.
install_volumes() {
  local marker=build/volumes/complete.txt packages=(nfs-kernel-server samba user-mode-linux) missing folder
  up_to_date "$marker" "${packages[*]}" && return
  mapfile -t missing < <(apt-get --simulate --no-install-recommends --reinstall install "${packages[@]}" |
    awk '$1 == "Inst" {print $2}')
  unpack_from_debian build/volumes "${missing[@]}"
  for folder in build/volumes/{bin,sbin,lib}; do # before Debian 13
    if [[ -d $folder ]]; then cp -a "$folder" build/volumes/usr; fi
  done
  echo "${packages[*]}" >"$marker"
}

# apt gets a private state, so this needs no root and adds no architecture to the system.
install_sysroot() {
  local root=$PWD/build/sysroot marker=build/sysroot/packages.txt packages file
  local apt=(apt-get -qq -o APT::Architecture=arm64 -o APT::Architectures=arm64 -o "APT::Sandbox::User=$(id -un)"
    -o "Dir::State=$root/apt" -o "Dir::State::status=$root/apt/status" -o "Dir::Cache=$root/apt")
  mapfile -t packages < <(grep -v '^#' packages/sysroot.txt)
  up_to_date "$marker" "${packages[*]}" && return
  echo "Unpacking Debian's ARM64 libraries into build/sysroot"
  rm -rf "$root"
  mkdir -p "$root"/{apt/lists/partial,apt/archives/partial,usr/lib}
  touch "$root/apt/status"
  ln -s usr/lib "$root/lib"
  "${apt[@]}" update || true # an unrelated source may have no ARM64 packages
  "${apt[@]}" install --download-only --no-install-recommends "${packages[@]}" ||
    die "cannot download the packages in packages/sysroot.txt. Check that apt's sources offer the architecture arm64."
  for file in "$root"/apt/archives/*.deb; do
    dpkg-deb --fsys-tarfile "$file" | tar --extract --keep-directory-symlink --directory "$root"
  done
  rm -r "$root/apt"
  # Absolute links would point to the host's files.
  find "$root" -lname '/*' | while read -r file; do ln -sfnr "$root$(readlink "$file")" "$file"; done
  echo "${packages[*]}" >"$marker"
}

mkdir -p build
exec 9>build/test_tools.lock
flock 9

install_part() {
  local part=$1
  case $part in
    servers | venv | prometheus | etcd | yuanrong | cargo | rclone | compose | guest | sysroot) "install_$part" ;;
    ceph | fsspec | garage | moto | old_engines | openviking | volumes) "install_$part" ;;
    # The build string excludes the free-threaded interpreter, whose wheels are different.
    python3.*) install_from_conda "build/$part" "python=${part#python}" "python_abi=*=*_cp3${part#*.}" ;;
    *) die "unknown argument '$part'; the top of this script lists the parts" ;;
  esac
}

# The parts are installed at the same time, because each one mostly waits for its downloads.
(($#)) || set -- servers venv fsspec prometheus etcd old_engines
installers=()
for part in "$@"; do
  (trap - INT && install_part "$part") & # a background job would ignore Ctrl-C
  installers+=($!)
done
failures=0
for installer in "${installers[@]}"; do wait "$installer" || failures=$((failures + 1)); done
((failures == 0))
