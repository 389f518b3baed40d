# OpenViking's image with RAGFS (docs/guides/openviking.md). Build it at the top of the repository:
#   docker build --file deploy/openviking/Dockerfile --tag openviking-ragfs .
ARG OPENVIKING_IMAGE=ghcr.io/volcengine/openviking:v0.6.0

# Compiling in the same image gives a wheel for its Python and its glibc.
FROM ${OPENVIKING_IMAGE} AS build
WORKDIR /source
COPY packages packages
COPY scripts/install_packages.sh scripts/
RUN scripts/install_packages.sh build python packaging
COPY . .
RUN PYTHON=/app/.venv/bin/python scripts/build_packages.sh wheel

FROM ${OPENVIKING_IMAGE}
# uv has created /app/.venv without pip, so this is the system's pip.
RUN --mount=from=build,source=/source/build/packages,target=/packages \
    pip --python /app/.venv/bin/python install --no-cache-dir --no-index --find-links /packages ragfs-python
# The official image has no driver for `meta_store` in PostgreSQL, which replicas need.
RUN pip --python /app/.venv/bin/python install --no-cache-dir 'psycopg[binary]>=3.2,<4'
# Each further arena of glibc keeps freed memory, and makes this server no faster.
ENV MALLOC_ARENA_MAX=2
# Otherwise the server would fall back to OpenViking's own module, or stop.
RUN python -I -c "from openviking.pyagfs import RAGFSBindingClient as used; used().cache_stats()"
