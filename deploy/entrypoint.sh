#!/bin/sh
# The entry point of deploy/Dockerfile. Unlike a named volume, a bind mount or a Kubernetes volume starts empty.
data=/var/lib/ragfs/data
if [ "${1:-}" = serve ] && grep -qs "$data" "$RAGFS_CONFIG" && ! mkdir -p "$data"; then
  echo "ragfs: make the volume /var/lib/ragfs writable for user $(id -u), or run with --user as its owner" >&2
fi
exec ragfs "$@"
