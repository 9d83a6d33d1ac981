# Runs three nodes, an S3 server for their archive, and one demo application per node, which reads
# the local replica and writes on the primary:
#
#   docker compose up --build -d       # then http://127.0.0.1:8081, :8082, :8083
#   docker compose exec n1 lsnode switchover --to n1   # any node can be the first primary
#   docker compose kill n1             # the others elect a primary; the pages keep working
#   docker compose start n1            # n1 rejoins as a follower
#   docker compose run --rm restore    # restore the database from the archive
#
# The nodes' status pages are at http://127.0.0.1:7481, :7482 and :7483. If n1 had commits that the
# others lacked at the kill, it moves them to its quarantine, and the pages report that:
#
#   docker compose exec n1 lsnode quarantine list
#
# Ports are published only on this machine's loopback. The S3 credentials are for the demo only; the
# S3 server is not reachable from outside the Compose network.
#
# Only one service builds each image, because parallel builds of one tag conflict.
x-build: &build
  context: .
  target: lsnode
  args:
    BUILDER: ${LSNODE_BUILDER:-golang:1.27-bookworm}
    BASE: ${LSNODE_BASE:-scratch}

x-node: &node
  image: ${LSNODE_IMAGE:-lsnode}
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  tmpfs: ["/tmp:mode=1777"]
  environment:
    LSNODE_DATA_DIR: /var/lib/lsnode
    LSNODE_DB: app=/srv/app/app.db
    LSNODE_HTTP: 0.0.0.0:7480
    LSNODE_TOKEN_FILE: /run/lsnode/cluster.token
    LSNODE_ARCHIVE: s3://archive/demo?endpoint=http://s3:7070&region=us-east-1&path-style=true
    LSNODE_ARCHIVE_FAILOVER: 1m
    LSNODE_ON_PRIMARY_CHANGE: "true" # the demo application needs no restart after a promotion
    AWS_ACCESS_KEY_ID: ${LSNODE_S3_KEY:-lsnode}
    AWS_SECRET_ACCESS_KEY: ${LSNODE_S3_SECRET:-for-the-demo-only}
    AWS_EC2_METADATA_DISABLED: "true"
  depends_on:
    token:
      condition: service_completed_successfully
    s3:
      condition: service_started

x-app: &app
  image: ${LSNODE_APP_IMAGE:-lsnode-demo-app}
  pull_policy: never
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  tmpfs: ["/tmp:mode=1777"]
  networks: [cluster]

services:
  # Generates the cluster token once, in a volume that only the nodes mount.
  token:
    image: ${LSNODE_IMAGE:-lsnode}
    build: *build
    command: ["token", "new", "-o", "/run/lsnode/cluster.token"]
    restart: "no"
    network_mode: none
    read_only: true
    cap_drop: [ALL]
    healthcheck: {disable: true}
    volumes: ["token:/run/lsnode"]

  s3:
    image: ${LSNODE_S3_IMAGE:-lsnode-s3}
    build:
      <<: *build
      target: s3
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    tmpfs: ["/tmp:mode=1777"]
    environment:
      ROOT_ACCESS_KEY: ${LSNODE_S3_KEY:-lsnode}
      ROOT_SECRET_KEY: ${LSNODE_S3_SECRET:-for-the-demo-only}
    networks: [cluster]
    volumes: ["s3:/data"]

  # The three nodes bootstrap one cluster together.
  n1:
    <<: *node
    command: ["join", "--name", "n1", "--advertise", "n1:7400", "--peers", "n1:7400,n2:7400,n3:7400", "--bootstrap-expect", "3"]
    networks: [cluster]
    ports: ["127.0.0.1:${LSNODE_HTTP1:-7481}:7480"]
    volumes: ["n1:/var/lib/lsnode", "app1:/srv/app", "token:/run/lsnode:ro"]

  n2:
    <<: *node
    command: ["join", "--name", "n2", "--advertise", "n2:7400", "--peers", "n1:7400,n2:7400,n3:7400", "--bootstrap-expect", "3"]
    networks: [cluster]
    ports: ["127.0.0.1:${LSNODE_HTTP2:-7482}:7480"]
    volumes: ["n2:/var/lib/lsnode", "app2:/srv/app", "token:/run/lsnode:ro"]

  n3:
    <<: *node
    command: ["join", "--name", "n3", "--advertise", "n3:7400", "--peers", "n1:7400,n2:7400,n3:7400", "--bootstrap-expect", "3"]
    networks: [cluster]
    ports: ["127.0.0.1:${LSNODE_HTTP3:-7483}:7480"]
    volumes: ["n3:/var/lib/lsnode", "app3:/srv/app", "token:/run/lsnode:ro"]

  app1:
    <<: *app
    build:
      <<: *build
      target: demo-app
    pull_policy: if_not_present
    command: ["-db", "/srv/app/app.db", "-node", "http://n1:7480", "-peers", "n1=http://app1:8080,n2=http://app2:8080,n3=http://app3:8080", "-every", "1s"]
    ports: ["127.0.0.1:${LSNODE_APP1:-8081}:8080"]
    volumes: ["app1:/srv/app"]
    depends_on: [n1]

  app2:
    <<: *app
    command: ["-db", "/srv/app/app.db", "-node", "http://n2:7480", "-peers", "n1=http://app1:8080,n2=http://app2:8080,n3=http://app3:8080", "-every", "1s"]
    ports: ["127.0.0.1:${LSNODE_APP2:-8082}:8080"]
    volumes: ["app2:/srv/app"]
    depends_on: [n2, app1]

  app3:
    <<: *app
    command: ["-db", "/srv/app/app.db", "-node", "http://n3:7480", "-peers", "n1=http://app1:8080,n2=http://app2:8080,n3=http://app3:8080", "-every", "1s"]
    ports: ["127.0.0.1:${LSNODE_APP3:-8083}:8080"]
    volumes: ["app3:/srv/app"]
    depends_on: [n3, app1]

  # Not started by "up". Restores the database from the archive into a separate volume, and does not
  # overwrite an earlier restore.
  restore:
    <<: *node
    profiles: [tools]
    command: ["restore", "s3://archive/demo/app?endpoint=http://s3:7070&region=us-east-1&path-style=true", "-o", "/srv/app/restored.db"]
    restart: "no"
    healthcheck: {disable: true}
    networks: [cluster]
    volumes: ["restored:/srv/app"]

networks:
  cluster: {}

volumes:
  token: {}
  s3: {}
  n1: {}
  n2: {}
  n3: {}
  app1: {}
  app2: {}
  app3: {}
  restored: {}
