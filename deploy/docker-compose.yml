# A cluster of three masters with one replica each: docker compose -f deploy/docker-compose.yml up
#
# Cluster clients on this machine connect to 127.0.0.1, ports 7000 to 7005. In the Docker network, they connect to
# node-0 to node-5, port 6379. CAIRN_LISTENER announces the published ports to clients on this machine: see docs/docker.md.
# Clients without cluster support use the proxy on 127.0.0.1, ports 6379 to 6384: see docs/proxy.md.
# The console is at http://127.0.0.1:9121 to 9126, and cairn-admin finds the nodes on ports 7379 to 7384.

x-node: &node
  image: cairn
  build:
    context: ..
    dockerfile: deploy/Dockerfile
  restart: unless-stopped
  stop_grace_period: 30s

x-environment: &environment
  CAIRN_ADMIN_PORT: "7379"
  CAIRN_CLUSTER_ENABLED: "yes"
  CAIRN_CLUSTER_REPLICAS: "1"
  CAIRN_HTTP_PORT: "9121"
  CAIRN_INITIAL_MEMBERS: node-0:6379 node-1:6379 node-2:6379 node-3:6379 node-4:6379 node-5:6379
  # The first node that starts generates the nodes' shared secret in this file.
  CAIRN_MASTERAUTH_FILE: /secret/masterauth
  CAIRN_PROXY_PORT: "6380"

services:
  node-0:
    <<: *node
    environment:
      <<: *environment
      CAIRN_CLUSTER_ANNOUNCE_IP: node-0
      CAIRN_LISTENER: outside plain 7000 127.0.0.1:7000
    ports:
      - 127.0.0.1:7000:7000
      - 127.0.0.1:6379:6380
      - 127.0.0.1:7379:7379
      - 127.0.0.1:9121:9121
    volumes:
      - node-0:/data
      - secret:/secret

  node-1:
    <<: *node
    environment:
      <<: *environment
      CAIRN_CLUSTER_ANNOUNCE_IP: node-1
      CAIRN_LISTENER: outside plain 7000 127.0.0.1:7001
    ports:
      - 127.0.0.1:7001:7000
      - 127.0.0.1:6380:6380
      - 127.0.0.1:7380:7379
      - 127.0.0.1:9122:9121
    volumes:
      - node-1:/data
      - secret:/secret

  node-2:
    <<: *node
    environment:
      <<: *environment
      CAIRN_CLUSTER_ANNOUNCE_IP: node-2
      CAIRN_LISTENER: outside plain 7000 127.0.0.1:7002
    ports:
      - 127.0.0.1:7002:7000
      - 127.0.0.1:6381:6380
      - 127.0.0.1:7381:7379
      - 127.0.0.1:9123:9121
    volumes:
      - node-2:/data
      - secret:/secret

  node-3:
    <<: *node
    environment:
      <<: *environment
      CAIRN_CLUSTER_ANNOUNCE_IP: node-3
      CAIRN_LISTENER: outside plain 7000 127.0.0.1:7003
    ports:
      - 127.0.0.1:7003:7000
      - 127.0.0.1:6382:6380
      - 127.0.0.1:7382:7379
      - 127.0.0.1:9124:9121
    volumes:
      - node-3:/data
      - secret:/secret

  node-4:
    <<: *node
    environment:
      <<: *environment
      CAIRN_CLUSTER_ANNOUNCE_IP: node-4
      CAIRN_LISTENER: outside plain 7000 127.0.0.1:7004
    ports:
      - 127.0.0.1:7004:7000
      - 127.0.0.1:6383:6380
      - 127.0.0.1:7383:7379
      - 127.0.0.1:9125:9121
    volumes:
      - node-4:/data
      - secret:/secret

  node-5:
    <<: *node
    environment:
      <<: *environment
      CAIRN_CLUSTER_ANNOUNCE_IP: node-5
      CAIRN_LISTENER: outside plain 7000 127.0.0.1:7005
    ports:
      - 127.0.0.1:7005:7000
      - 127.0.0.1:6384:6380
      - 127.0.0.1:7384:7379
      - 127.0.0.1:9126:9121
    volumes:
      - node-5:/data
      - secret:/secret

volumes:
  secret:
  node-0:
  node-1:
  node-2:
  node-3:
  node-4:
  node-5:
