# An application with a proxy-only node as its sidecar, beside the replicated server:
#
#   docker compose -f deploy/replicated.yml -f deploy/sidecar.yml up
#
# The application uses 127.0.0.1:6379, whichever node is the master. docs/sidecar.md explains it.

services:
  sidecar:
    image: cairn
    restart: unless-stopped
    read_only: true
    depends_on:
      # By then a node has generated the secret.
      voter-0:
        condition: service_healthy
    environment:
      CAIRN_PROXY_FOR: voter-0:6379 voter-1:6380 voter-2:6381
      CAIRN_MASTERAUTH_FILE: /secret/masterauth
      # Only the application may connect.
      CAIRN_BIND: 127.0.0.1
    volumes:
      - voters-secret:/secret:ro

  # Replace this with your application. It increments a counter once a second.
  app:
    image: cairn
    command: redis-cli -r -1 -i 1 incr visits
    init: true
    network_mode: service:sidecar
    depends_on:
      sidecar:
        condition: service_healthy
