# Three stations with their APIs, a relay, PostgreSQL and two bridges. See docs/operations/containers.md.
#   ./make-secrets.sh secrets && docker compose up --build --detach
name: roamcast

x-image: &image
  image: roamcast:0.7.0
  pull_policy: never
  restart: unless-stopped
  init: true
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits: {nofile: 65536}
  mem_limit: 1g

# Secrets are mounted as folders. With a single file, a container would not see that an editor has replaced it.
x-secrets:
  - &station-secrets
    {type: bind, source: ./secrets/station, target: /etc/roamcast, read_only: true, bind: {create_host_path: false}}
  - &api-secrets {<<: *station-secrets, source: ./secrets/api}
  - &bridge-secrets {<<: *station-secrets, source: ./secrets/bridge}
  - &postgres-secrets {<<: *station-secrets, source: ./secrets/postgres}

x-peers: &peers https://api1:8081,https://api2:8081,https://api3:8081

x-station: &station
  <<: *image
  command: [mss-station, up, /data/station]
  environment:
    ROAMCAST_GROUP: fleet
    ROAMCAST_HOSTS: "{id}:7001"
    ROAMCAST_STATIONS: "{id}:7002"
    ROAMCAST_BIND_HOSTS: "*:7001"
    ROAMCAST_BIND_STATIONS: "*:7002"
    ROAMCAST_HTTP: "*:9464"
    ROAMCAST_PEERS: *peers
    ROAMCAST_TOKEN_FILE: /etc/roamcast/admin-token
    ROAMCAST_CA_FILE: /etc/roamcast/api.crt
    ROAMCAST_PROFILE: open-signup
    ROAMCAST_SETTINGS: relays=${RELAY_URL:-ws://127.0.0.1:8080}
    ROAMCAST_SECRET_ACCESS: any
  mem_limit: 2g
  healthcheck:
    test: [CMD, mss-station, health, /data/station]
    interval: 30s
    start_period: 10m

x-api: &api
  <<: *image
  command:
    - mss-station
    - api
    - /data/station
    - --listen=*:8081
    - --token-file=/etc/roamcast/tokens
    - --certificate=/etc/roamcast/api.crt
    - --key=/etc/roamcast/api.key
  environment:
    ROAMCAST_SECRET_ACCESS: any
  stop_grace_period: 15s

# start_bridge.py adds --hold-api with the peers, so that a sender cannot fill more than its share of the inbox.
x-bridge: &bridge
  <<: *image
  command: [python, /opt/start_bridge.py, /etc/roamcast, "--http=*:9466", --inbox-max=1000000, --inbox-bytes-max=1GiB]
  environment:
    ROAMCAST_PEERS: *peers
    ROAMCAST_DATABASE: postgresql://roamcast@postgres:5432/roamcast
  volumes: [*bridge-secrets]

# No service depends on another, so that `up` replaces all stations together. One of a new release waits for the others.
services:
  s1: {<<: *station, hostname: s1, volumes: ["s1:/data", *station-secrets]}
  s2: {<<: *station, hostname: s2, volumes: ["s2:/data", *station-secrets]}
  s3: {<<: *station, hostname: s3, volumes: ["s3:/data", *station-secrets]}

  api1: {<<: *api, volumes: ["s1:/data", *api-secrets], ports: ["127.0.0.1:8081:8081"]}
  api2: {<<: *api, volumes: ["s2:/data", *api-secrets], ports: ["127.0.0.1:8082:8081"]}
  api3: {<<: *api, volumes: ["s3:/data", *api-secrets], ports: ["127.0.0.1:8083:8081"]}

  relay:
    <<: *image
    build: {context: ../.., dockerfile: examples/deploy/Dockerfile}
    pull_policy: build
    command:
      - mss-station
      - relay
      - --listen=*:8080
      - --station=s1=s1:7001
      - --station=s2=s2:7001
      - --station=s3=s3:7001
    ports: ["127.0.0.1:8080:8080"]

  postgres:
    image: postgres:17
    restart: unless-stopped
    environment:
      POSTGRES_PASSWORD_FILE: /etc/roamcast/superuser-password
    volumes:
      - postgres:/var/lib/postgresql/data
      - *postgres-secrets
      - {<<: *postgres-secrets, target: /docker-entrypoint-initdb.d} # for create-role.sql

  bridge1: *bridge
  bridge2: *bridge

volumes: {s1: {}, s2: {}, s3: {}, postgres: {}}
