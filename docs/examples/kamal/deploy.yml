# config/deploy.yml for a Rails 8 application on three hosts; see docs/kamal.md.
service: app
image: app
registry:
  server: registry.example.com
  username: deploy
  password: [KAMAL_REGISTRY_PASSWORD]
builder:
  arch: amd64

servers:
  web:
    hosts: [10.0.0.1, 10.0.0.2, 10.0.0.3]
    env:
      # The proxy waits for a majority instead, so that COMMIT does not block Ruby's threads.
      clear: {LSNODE_COMMIT_WAITS: "no"}
      secret: [LSNODE_TOKEN] # for "lsnode once"
  job:
    hosts: [10.0.0.1, 10.0.0.2, 10.0.0.3]
    cmd: bin/on-primary bin/jobs

# Requests must pass through lsnode, so the accessory publishes port 80 instead of kamal-proxy.
proxy:
  run: {publish: false}

deploy_timeout: 300 # seconds; includes the migrations

env:
  clear: {LSNODE_HTTP: "app-lsnode:7480"} # the accessory's container is named SERVICE-lsnode
  secret: [RAILS_MASTER_KEY]

volumes: ["app_storage:/rails/storage"]

accessories:
  lsnode:
    image: registry.example.com/lsnode:1.2.3
    roles: [web]
    cmd: join --config /etc/lsnode/lsnode.yml
    env:
      secret: [LSNODE_TOKEN]
    files: ["config/lsnode.yml:/etc/lsnode/lsnode.yml"]
    volumes: ["app_lsnode:/var/lib/lsnode", "app_storage:/srv/app"]
    options:
      user: "1000:1000" # the user of the application's image
      publish: ["80:8080", "7400:7400/tcp", "7400:7400/udp"]
      stop-timeout: 30 # allows a primary to hand over
