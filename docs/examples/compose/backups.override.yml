# Backups for one host; see docs/compose.md. Save this file as compose.override.yml, beside your compose.yml.
# Replace "app" with your service's name, and adapt the marked lines.
services:
  app:
    depends_on: # wait for the restore in a recovery, and stop before the last upload
      lsnode: {condition: service_healthy}

  lsnode:
    image: registry.example.com/app:1 # adapt: the application's image; also copy its service's "user", if any
    entrypoint: [/usr/local/bin/lsnode]
    command: run
    env_file: lsnode.env
    environment:
      LSNODE_DB: app=/data/app.db,users=/data/users.db # adapt: every SQLite file, with a name of its own
      LSNODE_DATA_DIR: /var/lib/lsnode
      LSNODE_NAME: ${NODE_NAME:?set it in .env}
    volumes:
      - ./data:/data # adapt: as in the application's service
      - ./lsnode:/usr/local/bin/lsnode:ro
      - ./lsnode-state:/var/lib/lsnode
      - /etc/ssl/certs/ca-certificates.crt:/etc/ssl/certs/lsnode-roots.crt:ro
    healthcheck:
      test: [CMD, /usr/local/bin/lsnode, health]
      interval: 5s
      timeout: 6s # the image may specify a shorter one
      start_period: 10m # longer than a restore
    restart: unless-stopped
    stop_signal: SIGTERM # the image may specify another signal
    stop_grace_period: 30s
