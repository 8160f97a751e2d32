# Create secrets/token first, as described in docs/deployment.md, then run: docker compose up --detach
name: trunkline

services:
  trunkline:
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    image: trunkline
    restart: unless-stopped
    ports:
      - "127.0.0.1:7400:7400"
      - "127.0.0.1:7480:7480"
    volumes:
      - data:/var/lib/trunkline
      # A mount of the file alone would keep the old contents after an editor replaces the file.
      - .:/etc/trunkline:ro
    secrets:
      - trunkline-token
    read_only: true
    # For the socket of the built-in sources.
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    # The dispatcher uses 70% of this limit unless the configuration sets memory.limit.
    mem_limit: 1g
    ulimits:
      nofile: 65536
    # Longer than "drain", which is 20 seconds by default.
    stop_grace_period: 30s

volumes:
  data:

secrets:
  trunkline-token:
    file: ./secrets/token
