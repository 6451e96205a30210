# Three servers on one machine; clients: 127.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183
#   docker compose -f conf/docker/docker-compose.yml up -d
#   docker exec -it zoo2 zkServer.sh status
# docker-compose.host.yml is for a server on each of three machines, and
# docker-compose.scale.yml for an ensemble that grows and shrinks.

x-server: &server
  image: "${IRONKEEPER_IMAGE:-ironkeeper}"
  restart: unless-stopped
  healthcheck:
    test: ["CMD", "/docker-healthcheck.sh", "ready"]

x-servers: &servers >-
  server.1=zoo1:2888:3888;2181
  server.2=zoo2:2888:3888;2181
  server.3=zoo3:2888:3888;2181

services:
  zoo1:
    <<: *server
    # For all services: concurrent builds of one tag can fail.
    build:
      context: ../..
      dockerfile: conf/docker/Dockerfile
    container_name: zoo1
    hostname: zoo1
    ports: ["127.0.0.1:${ZOO1_PORT:-2181}:2181"]
    environment:
      ZOO_MY_ID: 1
      ZOO_SERVERS: *servers
    volumes: ["zoo1-data:/data", "zoo1-datalog:/datalog"]

  zoo2:
    <<: *server
    container_name: zoo2
    hostname: zoo2
    ports: ["127.0.0.1:${ZOO2_PORT:-2182}:2181"]
    environment:
      ZOO_MY_ID: 2
      ZOO_SERVERS: *servers
    volumes: ["zoo2-data:/data", "zoo2-datalog:/datalog"]

  zoo3:
    <<: *server
    container_name: zoo3
    hostname: zoo3
    ports: ["127.0.0.1:${ZOO3_PORT:-2183}:2181"]
    environment:
      ZOO_MY_ID: 3
      ZOO_SERVERS: *servers
    volumes: ["zoo3-data:/data", "zoo3-datalog:/datalog"]

volumes:
  zoo1-data:
  zoo1-datalog:
  zoo2-data:
  zoo2-datalog:
  zoo3-data:
  zoo3-datalog:
