# A server in a container, with the contract of ZooKeeper's official image: its environment
# variables, volumes, ports and user id; docker-entrypoint.sh says which. From the repository's root:
#   docker build -t ironkeeper -f conf/docker/Dockerfile .

FROM rust:1-slim-bookworm AS build
WORKDIR /src
COPY Cargo.toml Cargo.lock ./
COPY src src
# The program embeds the scripts and the manual.
COPY bin bin
COPY conf conf
COPY LICENSE README.md ./
RUN cargo build --release --locked --features tls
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

# nc is what health checks written for the official image ask with. The server loads
# libgssapi-krb5-2 when a JAAS file uses Kerberos.
RUN if ! command -v nc > /dev/null || ! ldconfig -p | grep -q libgssapi_krb5; then \
      apt-get update && \
      apt-get install -y --no-install-recommends netcat-openbsd libgssapi-krb5-2 && \
      rm -rf /var/lib/apt/lists/*; \
    fi && \
    groupadd --system --gid 1000 zookeeper && \
    useradd --system --gid zookeeper --uid 1000 zookeeper && \
    mkdir -p "$ZOO_CONF_DIR" "$ZOO_DATA_DIR" "$ZOO_DATA_LOG_DIR" "$ZOO_LOG_DIR" && \
    chown zookeeper:zookeeper "$ZOO_CONF_DIR" "$ZOO_DATA_DIR" "$ZOO_DATA_LOG_DIR" "$ZOO_LOG_DIR"

COPY --from=build /src/target/release/ironkeeper /opt/ironkeeper/bin/
COPY --from=build /licenses /opt/ironkeeper/
COPY bin /opt/ironkeeper/bin
COPY conf/docker/docker-entrypoint.sh /
# Where the official image has its scripts.
RUN ln -s /opt/ironkeeper /apache-zookeeper-3.9.5-bin

ENV PATH=$PATH:/opt/ironkeeper/bin \
    ZOOCFGDIR=$ZOO_CONF_DIR
WORKDIR /opt/ironkeeper
VOLUME ["/data", "/datalog", "/logs"]
# Clients, learners, elections, commands by HTTP.
EXPOSE 2181 2888 3888 8080
ENTRYPOINT ["/docker-entrypoint.sh"]
CMD ["zkServer.sh", "start-foreground"]
