# Builds the wheel on a system without our compiler (docs/getting-started/install.md). At the top of the repository:
#   docker build --file deploy/wheel.Dockerfile --build-arg PYTHON_VERSION=3.10 --output dist .
ARG PYTHON_VERSION=3.11

# The glibc of Debian 12 gives a wheel that also runs on Ubuntu 22.04.
FROM python:${PYTHON_VERSION}-slim-bookworm AS build
WORKDIR /source
COPY packages packages
COPY scripts/install_packages.sh scripts/
RUN scripts/install_packages.sh build python packaging
COPY . .
RUN PYTHON=/usr/local/bin/python3 scripts/build_packages.sh wheel

FROM scratch
COPY --from=build /source/build/packages/*.whl /
