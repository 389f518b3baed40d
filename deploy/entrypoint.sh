#!/bin/sh
# The entry point of deploy/Dockerfile. The volume starts empty, so that its data belongs to the container's user.
data=/var/lib/ragfs/data
if [ ! -d "$data" ] && grep -qs "$data" "$RAGFS_CONFIG" && ! mkdir -m 750 "$data" 2> /dev/null; then
  if [ "${1:-}" = serve ]; then
    echo "ragfs: make the volume /var/lib/ragfs writable for user $(id -u), or run with --user as its owner" >&2
  fi
fi
exec ragfs "$@"
