# OpenViking's image with RAGFS (docs/guides/openviking-containers.md). Build it at the top of the repository:
#   scripts/build_packages.sh 3.13
#   docker build --file deploy/openviking/Dockerfile --tag openviking-ragfs build/packages
ARG OPENVIKING_IMAGE=ghcr.io/volcengine/openviking:v0.5.2

FROM ${OPENVIKING_IMAGE}
# uv has created /app/.venv without pip, so this is the system's pip.
RUN --mount=target=/packages \
    pip --python /app/.venv/bin/python install --no-cache-dir --no-index --find-links /packages ragfs-python
# OpenViking would use its own module if ours could not be loaded or did not support this version.
RUN python -I -c "import sys; from openviking.pyagfs import RAGFSBindingClient as used; \
    sys.exit(0 if hasattr(used, 'cache_stats') else 'OpenViking does not load RAGFS')"
