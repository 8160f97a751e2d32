# Three dispatchers with replicated queues, and three NATS servers. All containers share one machine, so use this file to
# try failures, or as a template. Create ../secrets/token and ../secrets/nats.env first,
# as described in docs/deployment.md.
name: trunkline-cluster

x-node: &node
  build:
    context: ../..
    dockerfile: deploy/Dockerfile
  restart: unless-stopped
  networks: [default, nats]
  env_file: ../secrets/nats.env
  secrets:
    - trunkline-token
  read_only: true
  # For the socket of the built-in sources.
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  mem_limit: 1g
  ulimits:
    nofile: 65536
  # A node can wait for "drain" three times. It exits by itself 60 seconds after "shutdownDelay" and "drain", so allow more.
  stop_grace_period: 90s

x-nats: &nats
  image: nats:2.12
  command: ["--config", "/etc/nats/trunkline.conf"]
  restart: unless-stopped
  networks: [nats]
  env_file: ../secrets/nats.env
  configs:
    - { source: nats, target: /etc/nats/trunkline.conf }

services:
  node1:
    <<: *node
    environment: { TRUNKLINE_NODE: node1 }
    ports: ["127.0.0.1:7401:7400", "127.0.0.1:7481:7480"]
    volumes: ["node1:/var/lib/trunkline", ".:/etc/trunkline:ro"]
  node2:
    <<: *node
    environment: { TRUNKLINE_NODE: node2 }
    ports: ["127.0.0.1:7402:7400", "127.0.0.1:7482:7480"]
    volumes: ["node2:/var/lib/trunkline", ".:/etc/trunkline:ro"]
  node3:
    <<: *node
    environment: { TRUNKLINE_NODE: node3 }
    ports: ["127.0.0.1:7403:7400", "127.0.0.1:7483:7480"]
    volumes: ["node3:/var/lib/trunkline", ".:/etc/trunkline:ro"]
  nats1:
    <<: *nats
    environment: { NATS_NAME: nats1 }
    volumes: ["nats1:/var/lib/nats"]
  nats2:
    <<: *nats
    environment: { NATS_NAME: nats2 }
    volumes: ["nats2:/var/lib/nats"]
  nats3:
    <<: *nats
    environment: { NATS_NAME: nats3 }
    volumes: ["nats3:/var/lib/nats"]

networks:
  nats:
    internal: true

volumes: { node1: {}, node2: {}, node3: {}, nats1: {}, nats2: {}, nats3: {} }

configs:
  nats:
    file: ./nats.conf

secrets:
  trunkline-token:
    file: ../secrets/token
