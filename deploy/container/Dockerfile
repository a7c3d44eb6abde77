# Build from the root of the repository: docker build -f deploy/container/Dockerfile -t replicad:0.2.0 .
FROM rust:1-bookworm AS build
WORKDIR /source
COPY . .
RUN cargo build --locked --release --package replicad

FROM debian:bookworm-slim
COPY --from=build /source/target/release/replicad /usr/local/bin/
# `replicad import` verifies a rediss:// source against these.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
RUN install -d -o 10001 -g 10001 /etc/replicad /var/lib/replicad
USER 10001:10001
WORKDIR /var/lib/replicad
# The subcommands find the node through this file.
ENV REPLICAD_CONFIG=/etc/replicad/node.toml
# A subdirectory, because the root of a volume may contain lost+found.
ENV REPLICAD_NODE__DATA_DIR=/var/lib/replicad/data
ENV REPLICAD_METRICS__LISTEN=0.0.0.0:7201
EXPOSE 7001 7101 7201
ENTRYPOINT ["replicad"]
CMD ["start", "--config", "/etc/replicad/node.toml", "--exit-on-failure"]
