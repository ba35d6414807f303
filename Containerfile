# The image of Vivace: the binary, the libraries that it is linked to, and certificates. It has no shell.
#
#   docker build --tag vivace --file Containerfile .    compiles everything in a container; `--platform` as you need it
#   make image                                          compiles on this machine, where it is quicker, and tests the image

# Where the files come from: `compiled` or, as scripts/image.sh has it, `packed`.
ARG FILES=compiled

FROM docker.io/library/node:26-bookworm-slim AS node

FROM docker.io/library/rust:1.100.1-bookworm AS compiled
# For building the web page; Debian's own Node is too old.
COPY --from=node /usr/local /usr/local
WORKDIR /source
COPY . .
RUN scripts/setup.sh && cargo build --release --locked --package vivace --features own-openssl \
    && scripts/image-files.sh target/release/vivace /image

FROM scratch AS packed
COPY target/image /image

FROM ${FILES} AS files

FROM scratch
ARG VERSION=0.8.0
LABEL org.opencontainers.image.title="Vivace" \
      org.opencontainers.image.description="Distributed tracing on a message log, with the API of Grafana Tempo" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}"
COPY --from=files /image/root /
# /data is the only folder that the user may write to. On Kafka, no stage writes to any.
COPY --from=files --chown=10001:10001 /image/own /
WORKDIR /data
# Docker decides where the ports are published. It may be on loopback, so they check host names, against DNS rebinding.
ENV SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt \
    VIVACE_DATA_DIR=/data \
    VIVACE_LISTEN_IP=0.0.0.0 \
    VIVACE_ALLOWED_HOSTS=localhost
EXPOSE 3200 4317 4318 9095
# Zipkin and Jaeger, which are off on Kafka unless their settings name them.
EXPOSE 9411 14250 14268 6831/udp 6832/udp 5778
VOLUME /data
# A start may have to read a long log. Failures do not count during the start period, which the first success ends.
HEALTHCHECK --interval=10s --timeout=5s --start-period=5m CMD ["/usr/bin/vivace", "health"]
USER 10001:10001
ENTRYPOINT ["/usr/bin/vivace"]
