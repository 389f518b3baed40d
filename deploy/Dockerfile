# The RAGFS server (docs/getting-started/install.md). Build it at the top of the repository:
#   docker build --file deploy/Dockerfile --tag ragfs .
ARG DEBIAN_RELEASE=bookworm

FROM debian:${DEBIAN_RELEASE}-slim AS build
WORKDIR /source
COPY packages packages
COPY scripts/install_packages.sh scripts/
RUN scripts/install_packages.sh build packaging
COPY . .
RUN scripts/build_packages.sh deb

FROM debian:${DEBIAN_RELEASE}-slim
# A fixed ID keeps the files in a volume accessible to later images.
RUN groupadd --gid 10001 ragfs \
 && useradd --uid 10001 --gid ragfs --home-dir /var/lib/ragfs --no-create-home --shell /usr/sbin/nologin ragfs
# The package's token would be the same in every container, so the image has the configuration without tokens.
RUN --mount=from=build,source=/source/build/packages,target=/packages \
    apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends /packages/*.deb ca-certificates curl \
 && cp /usr/share/ragfs/ragfs.yaml /etc/ragfs/ragfs.yaml \
 && rm -rf /etc/ragfs/tokens /var/lib/apt/lists/*
# The container may run with any user ID, as on OpenShift. A new volume inherits this mode.
RUN rmdir /var/lib/ragfs/data && chmod 1777 /var/lib/ragfs
COPY --chmod=755 deploy/entrypoint.sh /entrypoint.sh
ENV RAGFS_CONFIG=/etc/ragfs/ragfs.yaml HOME=/var/lib/ragfs
USER 10001:10001
VOLUME /var/lib/ragfs
EXPOSE 8080
# The server may or may not use TLS. The probe sends no secret, so it does not verify the certificate.
HEALTHCHECK --interval=10s --start-period=30s \
    CMD curl --noproxy '*' -fsk https://127.0.0.1:8080/ready || curl --noproxy '*' -fsS http://127.0.0.1:8080/ready
ENTRYPOINT ["/entrypoint.sh"]
CMD ["serve"]
