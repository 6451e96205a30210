# A server in a container, with the contract of ZooKeeper's official image: its environment
# variables, volumes, ports and user id; docker-entrypoint.sh says which. From the repository's root:
#   docker build -t ironkeeper -f conf/docker/Dockerfile .

# The Rust release of the workflows, which test and build the packages with it.
FROM rust:1.95.0-slim-bookworm AS build
WORKDIR /src
COPY Cargo.toml Cargo.lock ./
COPY .cargo .cargo
COPY src src
# The program embeds the scripts and the manual.
COPY bin bin
COPY conf conf
COPY LICENSE README.md ./
ARG IRONKEEPER_COMMIT
RUN cargo build --profile dist --locked --features tls
RUN conf/package/licenses /licenses

FROM debian:bookworm-slim
ENV ZOO_CONF_DIR=/conf \
    ZOO_DATA_DIR=/data \
    ZOO_DATA_LOG_DIR=/datalog \
    ZOO_LOG_DIR=/logs \
    ZOO_TICK_TIME=2000 \
    ZOO_INIT_LIMIT=5 \
    ZOO_SYNC_LIMIT=2 \
    ZOO_AUTOPURGE_PURGEINTERVAL=0 \
    ZOO_AUTOPURGE_SNAPRETAINCOUNT=3 \
    ZOO_MAX_CLIENT_CNXNS=60 \
    ZOO_STANDALONE_ENABLED=true \
    ZOO_ADMINSERVER_ENABLED=true

# Health checks written for the official image use nc and wget. The server loads libgssapi-krb5-2
# when a JAAS file uses Kerberos. New volumes inherit the mode that lets any user ID write.
RUN if ! command -v nc || ! command -v wget || ! ldconfig -p | grep -q libgssapi_krb5; then \
      apt-get update && \
      apt-get install -y --no-install-recommends netcat-openbsd wget libgssapi-krb5-2 && \
      rm -rf /var/lib/apt/lists/*; \
    fi && \
    groupadd --system --gid 1000 zookeeper && \
    useradd --system --gid zookeeper --uid 1000 zookeeper && \
    mkdir -p "$ZOO_CONF_DIR" "$ZOO_DATA_DIR" "$ZOO_DATA_LOG_DIR" "$ZOO_LOG_DIR" && \
    chmod 1777 "$ZOO_DATA_DIR" "$ZOO_DATA_LOG_DIR" "$ZOO_LOG_DIR" && \
    chown zookeeper:zookeeper "$ZOO_CONF_DIR" "$ZOO_DATA_DIR" "$ZOO_DATA_LOG_DIR" "$ZOO_LOG_DIR"

COPY --from=build /src/target/dist/ironkeeper /opt/ironkeeper/bin/
COPY --from=build /licenses /opt/ironkeeper/
COPY bin /opt/ironkeeper/bin
COPY conf/docker/docker-entrypoint.sh conf/docker/docker-healthcheck.sh /
# Where the official image has its scripts.
RUN ln -s /opt/ironkeeper /apache-zookeeper-3.9.5-bin

ENV PATH=$PATH:/opt/ironkeeper/bin \
    ZOOCFGDIR=$ZOO_CONF_DIR
WORKDIR /opt/ironkeeper
VOLUME ["/data", "/datalog", "/logs"]
# Clients, learners, elections, commands by HTTP.
EXPOSE 2181 2888 3888 8080
# Needs no quorum: Swarm publishes a task's name only once it is healthy, so none could form.
HEALTHCHECK --interval=10s --timeout=10s --start-period=10m CMD ["/docker-healthcheck.sh", "live"]
ENTRYPOINT ["/docker-entrypoint.sh"]
CMD ["zkServer.sh", "start-foreground"]
