# Runs one node per host. Until a release publishes the image, build it and load it on every host
# (docs/install.md, "Containers"). Put this file and the same .env file on every host:
#
#   LSNODE_TOKEN=…                                # once: docker run --rm ghcr.io/lsnode/lsnode token new
#   LSNODE_PEERS=10.0.0.1:7400,10.0.0.2:7400,10.0.0.3:7400
#   LSNODE_ARCHIVE=s3://BUCKET/PREFIX?region=…    # optional
#
#   docker compose -f compose.yml up -d           # or docker-compose 1.27 or later
#
# The image is pulled only if it is missing. To upgrade, set LSNODE_VERSION and run "up -d" on one
# host at a time.
services:
  lsnode:
    image: ghcr.io/lsnode/lsnode:${LSNODE_VERSION:-latest}
    command: ["join", "--bootstrap-expect", "${LSNODE_HOSTS:-3}"]
    network_mode: host # other nodes connect to the host's own address
    restart: unless-stopped
    stop_grace_period: 30s
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    tmpfs: ["/tmp:mode=1777"]
    environment:
      LSNODE_DB: app=/srv/app/app.db
      LSNODE_TOKEN: ${LSNODE_TOKEN:?make one with "lsnode token new" and put it into .env}
      LSNODE_PEERS: ${LSNODE_PEERS:?name the nodes, HOST:7400, in .env}
      LSNODE_ARCHIVE: ${LSNODE_ARCHIVE:-}
      AWS_ACCESS_KEY_ID: ${AWS_ACCESS_KEY_ID:-}
      AWS_SECRET_ACCESS_KEY: ${AWS_SECRET_ACCESS_KEY:-}
      AZURE_STORAGE_KEY: ${AZURE_STORAGE_KEY:-}
    volumes: ["lsnode:/var/lib/lsnode", "app:/srv/app"]

  # Add your application here as another service, with the volume "app" and the user 65532:65532.
  # A second service suits backups on one host (LSNODE_HOSTS=1), or an application that is written
  # for replicas: it runs on every host, sends its writes to the primary, and reconnects after a
  # failover. For any other application, follow docs/compose.md.

volumes:
  lsnode: {}
  app: {}
