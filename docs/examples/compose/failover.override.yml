# Failover and backups; see docs/compose.md. Save this file as compose.override.yml, beside your compose.yml.
# Replace "app" with your service's name, and adapt the marked lines. It needs Compose 2.24.4 or newer.
services:
  app:
    entrypoint: [/usr/local/bin/lsnode]
    command: ${NODE_COMMAND:?set it in .env}
    init: false # as process 1, lsnode also stops the image's daemons on a standby
    cap_add: [KILL] # to stop an application that changes its user, even after cap_drop
    env_file: lsnode.env
    environment:
      LSNODE_DB: app=/data/app.db,users=/data/users.db # adapt: every SQLite file, with a name of its own
      LSNODE_EXEC: exec /start.sh # adapt: the image's entry point and command
      LSNODE_EXEC_SUPERVISE: "true"
      LSNODE_EXEC_STOP_TIMEOUT: 10s # Docker's default; lsnode needs the rest of stop_grace_period
      LSNODE_PROXY: ":7080=127.0.0.1:8080" # adapt: 8080 is the application's port in the container
      LSNODE_ARCHIVE_FAILOVER: 1m
      LSNODE_DATA_DIR: /var/lib/lsnode
      LSNODE_NAME: ${NODE_NAME:?set it in .env}
      LSNODE_ADVERTISE: ${NODE_ADDRESS:?set it in .env}:7400
    ports: !override # replaces the list in compose.yml
      - "80:7080" # adapt: 80 is the port that the site publishes
      - "${NODE_ADDRESS}:7400:7400"
      - "${NODE_ADDRESS}:7400:7400/udp"
    volumes:
      - ./lsnode:/usr/local/bin/lsnode:ro
      - ./lsnode-state:/var/lib/lsnode
      - /etc/ssl/certs/ca-certificates.crt:/etc/ssl/certs/lsnode-roots.crt:ro
      # - ./busybox:/bin/sh:ro # only for an image without a shell
      # - {type: bind, source: /bin/busybox, target: /usr/local/bin/busybox, read_only: true} # for uploads
      # - {type: bind, source: /usr/local/bin/sync-uploads, target: /usr/local/bin/sync-uploads, read_only: true} # for uploads
      # - {type: bind, source: /etc/sync-uploads.conf, target: /etc/sync-uploads.conf, read_only: true} # for uploads
    healthcheck: # the image's own check would fail on a standby
      test: [CMD, /usr/local/bin/lsnode, health]
      interval: 5s
      timeout: 6s # the image may specify a shorter one
      start_period: 10m # longer than a restore
    restart: unless-stopped
    stop_signal: SIGTERM # the image may specify another signal
    stop_grace_period: 30s
