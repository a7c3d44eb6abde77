# Three nodes on one machine, with TLS and a password. See docs/server/deployment.md.
name: replicad

x-node: &node
  image: replicad:0.2.0
  pull_policy: never
  depends_on:
    init: { condition: service_completed_successfully }
  restart: unless-stopped
  stop_grace_period: 90s
  read_only: true
  cap_drop: [ALL]
  healthcheck:
    test: [CMD, replicad, layout, status]
    interval: 10s

services:
  init:
    image: replicad:0.2.0
    pull_policy: build
    build: { context: ../.., dockerfile: deploy/container/Dockerfile }
    working_dir: /etc/replicad
    entrypoint: [sh, -c]
    command:
      - test -d cluster || replicad init node-1 node-2 node-3 --out cluster --no-lookup --alias localhost --alias 127.0.0.1
    volumes:
      - cluster:/etc/replicad

  node-1:
    <<: *node
    command: [start, --config, /etc/replicad/node.toml, --exit-on-failure, --bootstrap]
    ports: ["127.0.0.1:7001:7001", "127.0.0.1:7201:7201"]
    volumes:
      - { type: volume, source: cluster, target: /etc/replicad, read_only: true, volume: { subpath: cluster/node-1 } }
      - data-1:/var/lib/replicad

  node-2:
    <<: *node
    ports: ["127.0.0.1:7002:7001", "127.0.0.1:7202:7201"]
    volumes:
      - { type: volume, source: cluster, target: /etc/replicad, read_only: true, volume: { subpath: cluster/node-2 } }
      - data-2:/var/lib/replicad

  node-3:
    <<: *node
    ports: ["127.0.0.1:7003:7001", "127.0.0.1:7203:7201"]
    volumes:
      - { type: volume, source: cluster, target: /etc/replicad, read_only: true, volume: { subpath: cluster/node-3 } }
      - data-3:/var/lib/replicad

volumes:
  cluster:
  data-1:
  data-2:
  data-3:
