# Runs the newest OpenViking of the package index on our module, so that we learn of a change within a week.
name: Newest OpenViking

on:
  schedule:
    - cron: "43 3 * * 1,4"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  newest:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: debian:12
      options: --privileged --init --volume /dev:/dev
    env:
      RAGFS_TEST_OPENVIKING: /opt/openviking
    steps:
      - run: |
          apt-get update
          apt-get install --yes --no-install-recommends ca-certificates curl git python3-venv zstd
          git config --system safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0  # a test builds the previous release
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: python3 -m venv "$RAGFS_TEST_OPENVIKING" && "$RAGFS_TEST_OPENVIKING/bin/pip" install openviking
      # The scenario result_keys is the comparison, and fails if the bundled module has anything that we do not know.
      - run: ./test python.borrowing upstream.releases
      - if: ${{ !cancelled() }}
        run: |
          version=$("$RAGFS_TEST_OPENVIKING/bin/pip" show openviking | sed -n 's/^Version: //p')
          "$RAGFS_TEST_OPENVIKING/bin/python3" scripts/compare_openviking.py "$version"
