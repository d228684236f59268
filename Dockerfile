# An image with the paths, user and entry point of Consul's image: docker build -t proconsul .
FROM rust:1-bookworm AS build
WORKDIR /src
COPY . .
RUN cargo build --release --locked -p proconsul --features otlp

FROM debian:bookworm-slim
# Probes and script checks find the tools of Consul's image, with BusyBox for those that Debian lacks: wget, nc, ip, ping, ps.
# The entry point starts tini, which reaps the children of those scripts.
RUN apt-get update \
    && apt-get install -y --no-install-recommends busybox ca-certificates curl iptables jq openssl tini tzdata \
    && rm -rf /var/lib/apt/lists/* \
    && for tool in $(busybox --list); do command -v "$tool" >/dev/null || ln -s busybox "/usr/bin/$tool"; done \
    && groupadd --gid 1000 consul \
    && useradd --uid 100 --non-unique --gid consul --no-create-home consul \
    && install -d -o consul -g consul /consul/data /consul/config
COPY --from=build /src/target/release/proconsul /usr/bin/proconsul
COPY dist/docker-entrypoint.sh /usr/local/bin/docker-entrypoint.sh
RUN ln -s proconsul /usr/bin/consul
VOLUME /consul/data
EXPOSE 8300 8301 8301/udp 8302 8302/udp 8500 8502 8600 8600/udp
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["agent", "-dev", "-client", "0.0.0.0"]
