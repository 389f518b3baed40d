# `mkdocs serve` shows docs/ in a browser, and `mkdocs build --strict` writes the site to build/site.
site_name: RAGFS
site_dir: build/site
use_directory_urls: false  # the site also works without a web server
theme: {name: readthedocs, highlightjs: false}  # highlight.js would be loaded from the internet
hooks: [scripts/mkdocs_links.py]
nav:
  - Overview: index.md
  - Getting started:
      - getting-started/install.md
      - getting-started/first-steps.md
      - getting-started/openviking.md
      - getting-started/packages.md
      - getting-started/building.md
  - Guides:
      - guides/openviking.md
      - guides/switching-modules.md
      - guides/openviking-containers.md
      - guides/provider-library.md
      - guides/network-volumes.md
      - guides/s3.md
      - guides/sql.md
      - guides/disk-cache.md
      - guides/redis.md
      - guides/mooncake.md
      - guides/yuanrong.md
      - guides/engines.md
      - guides/several-hosts.md
      - guides/mount.md
      - guides/console.md
      - guides/embedding.md
  - Operations:
      - operations/deployment.md
      - operations/monitoring.md
      - operations/runbook.md
      - operations/sizing.md
      - operations/reload.md
      - operations/backup.md
      - operations/upgrade.md
      - operations/durability.md
      - operations/storage-test.md
  - Reference:
      - reference/cli.md
      - reference/config.md
      - reference/http.md
      - reference/python.md
      - reference/metrics.md
      - reference/tested.md
      - reference/dependencies.md
  - Internals:
      - internals/consistency.md
      - internals/model.md
      - internals/design.md
      - internals/large-files.md
      - internals/local-assumptions.md
      - internals/s3-writes.md
      - internals/s3-assumptions.md
      - internals/locks.md
      - internals/fuse.md
      - internals/mirror.md
      - internals/formats.md
      - internals/cases.md
      - internals/origins.md
