# Build the image `cairn` in the root of the repository: docker build -t cairn -f deploy/Dockerfile .

FROM rust:1.100-bookworm AS build
WORKDIR /cairn
COPY . .
RUN cargo build --locked --profile release-lto && strip target/release-lto/cairn-server target/release-lto/cairn-admin

# `cargo xtask image` builds only this stage, from existing binaries and a local base image.
FROM debian:bookworm-slim
# Backups to s3:// need the CA certificates.
RUN { command -v redis-cli > /dev/null && test -s /etc/ssl/certs/ca-certificates.crt; } \
    || { apt-get update && apt-get install -y --no-install-recommends redis-tools ca-certificates && rm -rf /var/lib/apt/lists/*; }
RUN useradd --system --user-group --uid 1001 --no-create-home cairn && install -d -o cairn -g cairn /data /secret
# Commands that were written for the images of Redis and Valkey start Cairn.
RUN for name in redis-server redis-sentinel valkey-server valkey-sentinel; do ln -sf cairn-server /usr/local/bin/$name; done
COPY deploy/entrypoint.sh deploy/healthcheck.sh deploy/prestop.sh deploy/image.conf /usr/local/lib/cairn/
COPY --from=build /cairn/target/release-lto/cairn-server /cairn/target/release-lto/cairn-admin /usr/local/bin/
ENV CAIRN_DEFAULTS=/usr/local/lib/cairn/image.conf
USER cairn
WORKDIR /data
VOLUME /data
EXPOSE 6379
HEALTHCHECK --interval=5s --timeout=3s CMD ["/bin/sh", "/usr/local/lib/cairn/healthcheck.sh"]
ENTRYPOINT ["/bin/sh", "/usr/local/lib/cairn/entrypoint.sh"]
