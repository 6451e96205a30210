# One server on each of several machines, on the machine's own network: no address translation
# between servers, or between clients and servers. On each machine, with its own ZOO_MY_ID:
#   export ZOO_MY_ID=1
#   export ZOO_SERVERS='server.1=10.0.0.1:2888:3888;2181 server.2=10.0.0.2:2888:3888;2181 …'
#   docker compose -f conf/docker/docker-compose.host.yml up -d
#   docker exec -it zoo1 zkServer.sh status

services:
  zoo:
    image: "${IRONKEEPER_IMAGE:-ironkeeper}"
    build:
      context: ../..
      dockerfile: conf/docker/Dockerfile
    container_name: "zoo${ZOO_MY_ID:?set it to the ID of this server}"
    network_mode: host
    restart: unless-stopped
    healthcheck:
      test: ["CMD", "/docker-healthcheck.sh", "ready"]
    environment:
      ZOO_MY_ID:
      ZOO_CFG_EXTRA:
      ZOO_SERVERS: "${ZOO_SERVERS:?set it to the server.N entries of all members}"
    volumes: ["data:/data", "datalog:/datalog"]

volumes:
  data:
  datalog:
