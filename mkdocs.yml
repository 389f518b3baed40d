# `mkdocs serve` shows docs/ in a browser, and `mkdocs build --strict` writes the site to build/site.
site_name: RAGFS
site_dir: build/site
use_directory_urls: false  # the site also works without a web server
theme: {name: readthedocs, highlightjs: false}  # highlight.js would be loaded from the internet
hooks: [scripts/mkdocs_links.py]
nav:
  - Overview: index.md
  - limits.md
  - Getting started:
      - getting-started/install.md
      - getting-started/first-steps.md
  - Guides:
      - guides/openviking.md
      - guides/production.md
      - guides/local-storage.md
      - guides/s3.md
      - guides/sql.md
      - guides/disk-cache.md
      - guides/redis.md
      - guides/engines.md
      - guides/mount.md
  - Operations:
      - operations/server.md
      - operations/monitoring.md
      - operations/sizing.md
      - operations/backup.md
      - operations/upgrade.md
  - Reference:
      - reference/cli.md
      - reference/config.md
      - reference/http.md
      - reference/python.md
      - reference/cpp.md
      - reference/metrics.md
      - reference/dependencies.md
  - Internals:
      - internals/origins.md
      - internals/consistency.md
      - internals/cache.md
      - internals/locks.md
      - internals/mirror.md
      - internals/fuse.md
      - internals/formats.md
