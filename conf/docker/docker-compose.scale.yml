# Three or five servers on one machine, on ports 2181 to 2185 of 127.0.0.1. The profile "five" adds
# zoo4 and zoo5 without restarting the others. README.md has the commands.

x-server: &server
  image: "${IRONKEEPER_IMAGE:-ironkeeper}"
  restart: unless-stopped
  # The name of a stopped server must not resolve to a host in the search domain.
  dns_search: ["."]
  read_only: true
  secrets: [super-password]
  healthcheck:
    test: ["CMD", "/docker-healthcheck.sh", "ready"]

x-environment: &environment
  ZOO_JOIN: zoo1:2181,zoo2:2181,zoo3:2181,zoo4:2181,zoo5:2181
  ZOO_SUPER_PASSWORD_FILE: /run/secrets/super-password
  ZOO_AUTOPURGE_PURGEINTERVAL: 1
  # The initial members. Each later server lists them and itself.
  ZOO_SERVERS: >-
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
      <<: *environment
      ZOO_MY_ID: 1
    volumes: ["zoo1-data:/data", "zoo1-datalog:/datalog"]

  zoo2:
    <<: *server
    container_name: zoo2
    hostname: zoo2
    ports: ["127.0.0.1:${ZOO2_PORT:-2182}:2181"]
    environment:
      <<: *environment
      ZOO_MY_ID: 2
    volumes: ["zoo2-data:/data", "zoo2-datalog:/datalog"]

  zoo3:
    <<: *server
    container_name: zoo3
    hostname: zoo3
    ports: ["127.0.0.1:${ZOO3_PORT:-2183}:2181"]
    environment:
      <<: *environment
      ZOO_MY_ID: 3
    volumes: ["zoo3-data:/data", "zoo3-datalog:/datalog"]

  zoo4:
    <<: *server
    profiles: [five]
    container_name: zoo4
    hostname: zoo4
    ports: ["127.0.0.1:${ZOO4_PORT:-2184}:2181"]
    environment:
      <<: *environment
      ZOO_MY_ID: 4
      ZOO_SERVERS: >-
        server.1=zoo1:2888:3888;2181
        server.2=zoo2:2888:3888;2181
        server.3=zoo3:2888:3888;2181
        server.4=zoo4:2888:3888;2181
    volumes: ["zoo4-data:/data", "zoo4-datalog:/datalog"]

  zoo5:
    <<: *server
    profiles: [five]
    container_name: zoo5
    hostname: zoo5
    ports: ["127.0.0.1:${ZOO5_PORT:-2185}:2181"]
    environment:
      <<: *environment
      ZOO_MY_ID: 5
      ZOO_SERVERS: >-
        server.1=zoo1:2888:3888;2181
        server.2=zoo2:2888:3888;2181
        server.3=zoo3:2888:3888;2181
        server.5=zoo5:2888:3888;2181
    volumes: ["zoo5-data:/data", "zoo5-datalog:/datalog"]

secrets:
  super-password:
    file: "${ZOO_SUPER_PASSWORD_FILE:?set it to the absolute path of a file with a password}"

volumes:
  zoo1-data:
  zoo1-datalog:
  zoo2-data:
  zoo2-datalog:
  zoo3-data:
  zoo3-datalog:
  zoo4-data:
  zoo4-datalog:
  zoo5-data:
  zoo5-datalog:
