# Runs the commands of CONTRIBUTING.md: .ci/run for each change, and ./test --full and Debian testing every night.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(github.event_name == 'schedule' && '["long", "asan", "tsan", "extra"]' || '["ci"]') }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ matrix.part == 'ci' && 90 || 360 }}
    container:
      image: debian:12
      # The tests create loop devices, mounts and network namespaces.
      options: --privileged --init --volume /dev:/dev
    env:
      CCACHE_DIR: /var/cache/ccache
      CCACHE_MAXSIZE: 1500M
      CXXFLAGS: ${{ matrix.part == 'long' && '--coverage -fprofile-update=atomic' || '' }}
    steps:
      - run: |
          apt-get update
          apt-get install --yes --no-install-recommends ca-certificates ccache curl gcovr git zstd
          git config --system safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0  # tests build the previous release, and ask which files are newer
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # fsx and pjdfstest need a newer Rust than Debian 12 has.
      - if: matrix.part != 'ci'
        uses: dtolnay/rust-toolchain@stable
      - uses: actions/cache@v4
        with:
          path: ${{ env.CCACHE_DIR }}
          key: ccache-${{ matrix.part }}-${{ github.sha }}
          restore-keys: ccache-${{ matrix.part }}-
      - if: matrix.part == 'ci'
        run: .ci/run
      - if: matrix.part != 'ci'
        run: ./test --full ${{ matrix.part }}
      - if: matrix.part == 'long' && !cancelled()
        run: |
          mkdir build/coverage
          gcovr --filter '(ragfs|openviking|python|plugins)/' --exclude '.*_test[.]cc' --print-summary \
            --html-details build/coverage/index.html build/debug
      - if: matrix.part == 'long' && !cancelled()
        uses: actions/upload-artifact@v4
        with:
          name: coverage
          path: build/coverage

  # The newest compiler, libraries and Python. They change daily, so no pull request depends on this job.
  debian-testing:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: debian:testing
      options: --privileged --init --volume /dev:/dev
    steps:
      - run: |
          apt-get update
          apt-get install --yes --no-install-recommends ca-certificates git
          git config --system safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
      - run: ./run --exit
      - run: ./test
      - run: python3 -m venv .venv && .venv/bin/pip install . && .venv/bin/python3 -c 'import ragfs_python'
      # The console and the mount. That system lacks some packages of the other integration tests.
      - run: |
          apt-get install --yes --no-install-recommends chromium chromium-driver python3-selenium sqlite3
          RAGFS_SKIP_INSTALL=1 ./test console. 'fuse.semantics.*[.]sqlite$'
