# Three identical nodes on one machine. `docker compose up` builds the images first. `./deploy.sh` has a first result sooner.
#
# Nothing here has to be edited. From the environment, or from a file .env beside this one, all optional:
#   QUORUN_HTTP_PORT_1 to _3, QUORUN_CLUSTER, QUORUN_NODE_IMAGE, QUORUN_DOCKER_SOCKET
#   QUORUN_PUBLISH  address of the ports: 127.0.0.1, or 0.0.0.0 for other machines as well, which needs QUORUN_TOKENS
#   QUORUN_FILES    a folder of this machine (./ or / in front) that the nodes see as /etc/quorun
#   QUORUN_…        every setting of a node that is named below (quorun serve --help); files by their path in /etc/quorun
# For example: QUORUN_FILES=./conf and QUORUN_TOKENS=/etc/quorun/tokens.toml

x-node: &node
  # no registry can have a name below .invalid, so nothing but a build provides this image
  image: ${QUORUN_NODE_IMAGE:-quorun.invalid/node:0.4.0}
  restart: unless-stopped
  # a node that is asked to stop finishes or hands back what it runs
  stop_grace_period: 30s
  # each processor of a busy session has the default weight, 1024, and the node must answer beside many
  cpu_shares: 32768
  # with SELinux, a container could not open the engine's socket; elsewhere this has no effect
  security_opt: ["label=disable"]
  healthcheck:
    test: ["CMD", "quorun", "health"]
    interval: 5s
    timeout: 3s
    retries: 3
    start_period: 20s
  logging:
    driver: json-file
    options:
      max-size: 10m
      max-file: "3"

x-environment: &environment
  QUORUN_CLUSTER: ${QUORUN_CLUSTER:-quorun}
  QUORUN_PEERS: 1=node1:7000,2=node2:7000,3=node3:7000
  QUORUN_HTTP: 0.0.0.0:8080
  QUORUN_PEER: 0.0.0.0:7000
  # a node refuses to be published to other machines without QUORUN_TOKENS
  QUORUN_PUBLISH: ${QUORUN_PUBLISH:-127.0.0.1}
  # the nodes share the cores and the memory of one machine
  QUORUN_MACHINE_NODES: "3"
  # for a node that comes back with an empty data folder; the token is an admin's
  QUORUN_JOIN:
  QUORUN_TOKEN: ${QUORUN_JOIN_TOKEN:-}
  # what the nodes know each other by: the first to start draws it
  QUORUN_CLUSTER_SECRET_FILE: /cluster/secret
  QUORUN_CLUSTER_SECRET_CREATE: "true"
  QUORUN_DATA: /data
  # sandboxes are containers beside the nodes, started through the engine's socket
  QUORUN_EXECUTOR: docker
  # credentials for private images: docker/config.json in the folder QUORUN_FILES
  DOCKER_CONFIG: /etc/quorun/docker
  # a copied config.json can name a context that only its own machine has
  DOCKER_HOST: unix:///var/run/docker.sock
  # without a value: passed on when set, absent when not. What is missing here is another one on each node, or TLS for
  # clients: that belongs in front of these ports, where the health check and deploy.sh do not pass
  QUORUN_SLOTS:
  QUORUN_LABEL:
  QUORUN_LANGUAGES:
  QUORUN_NATIVE_READ:
  QUORUN_PULL:
  QUORUN_NODE_TIMEOUT_MS:
  QUORUN_REPLACE_VOTER_S:
  QUORUN_HEARTBEAT_MS:
  QUORUN_ELECTION_MS:
  QUORUN_SNAPSHOT_AFTER:
  QUORUN_SCRUB_MB_PER_S:
  QUORUN_SCRUB_PAUSE_S:
  QUORUN_MAX_JOBS_PER_SANDBOX:
  QUORUN_ZYGOTES:
  QUORUN_CORES:
  QUORUN_FRESH_INTERPRETERS:
  QUORUN_SESSION_NETWORK:
  QUORUN_MAX_PROMPTS:
  QUORUN_LIVE_SESSIONS:
  QUORUN_SESSION_MEMORY_MB:
  QUORUN_SESSION_DISK_MB:
  QUORUN_MAX_SESSION_CPUS:
  QUORUN_MAX_SESSION_MEMORY_MB:
  QUORUN_MAX_SESSION_PROCESSES:
  QUORUN_SESSION_IMAGES:
  QUORUN_SESSION_IMAGE_CACHE_MB:
  QUORUN_SESSION_LAYER_CACHE_MB:
  QUORUN_SESSION_ROOT:
  QUORUN_SESSIONS_PER_OWNER:
  QUORUN_ARTEFACT_CACHE_MB:
  QUORUN_RUNTIME:
  QUORUN_MAX_SOURCE_KB:
  QUORUN_MAX_STDIN_KB:
  QUORUN_MAX_TESTS_KB:
  QUORUN_MAX_CPU_MS:
  QUORUN_MAX_WALL_MS:
  QUORUN_MAX_MEMORY_MB:
  QUORUN_MAX_PROCESSES:
  QUORUN_MAX_OUTPUT_KB:
  QUORUN_MAX_OPEN_FILES:
  QUORUN_MAX_FILE_KB:
  QUORUN_MAX_STACK_KB:
  QUORUN_MAX_QUEUE:
  QUORUN_MAX_QUEUE_MB:
  QUORUN_JUDGE0_MAX_BATCH:
  QUORUN_MAX_CONNECTIONS:
  QUORUN_MAX_CLIENT_CONNECTIONS:
  QUORUN_MAX_WAITING:
  QUORUN_MAX_CLIENT_WAITING:
  QUORUN_MAX_BODY_MB:
  QUORUN_IDLE_S:
  QUORUN_TOKENS:
  QUORUN_OPEN_METRICS:
  QUORUN_CORS_ORIGIN:
  QUORUN_PEER_TLS_CERT:
  QUORUN_PEER_TLS_KEY:
  QUORUN_PEER_TLS_CA:
  QUORUN_RETENTION_S:
  QUORUN_RETENTION_MB:
  QUORUN_MAX_STORED_FILE_MB:
  QUORUN_FILES_PER_OWNER_MB:
  QUORUN_FILE_RETENTION_S:
  QUORUN_FILE_STORE:
  QUORUN_FILE_STORE_PRUNE:
  QUORUN_FILE_CACHE_MB:
  # for QUORUN_FILE_STORE: s3://…, gs://… and az://…; files by their path in /etc/quorun
  AWS_ACCESS_KEY_ID:
  AWS_SECRET_ACCESS_KEY:
  AWS_SESSION_TOKEN:
  AWS_REGION:
  AWS_DEFAULT_REGION:
  AWS_ENDPOINT_URL:
  AWS_VIRTUAL_HOSTED_STYLE_REQUEST:
  AWS_CONDITIONAL_PUT:
  AWS_DISABLE_BULK_DELETE:
  AWS_CHECKSUM_ALGORITHM:
  AWS_SERVER_SIDE_ENCRYPTION:
  AWS_SSE_KMS_KEY_ID:
  AWS_TIMEOUT:
  AWS_PROXY_URL:
  GOOGLE_APPLICATION_CREDENTIALS:
  GOOGLE_SERVICE_ACCOUNT_KEY:
  GOOGLE_TIMEOUT:
  AZURE_STORAGE_ACCOUNT_NAME:
  AZURE_STORAGE_ACCOUNT_KEY:
  AZURE_STORAGE_SAS_TOKEN:
  AZURE_STORAGE_ENDPOINT:
  AZURE_CLIENT_ID:
  AZURE_CLIENT_SECRET:
  AZURE_TENANT_ID:
  AZURE_TIMEOUT:
  QUORUN_MIN_FREE_MB:
  QUORUN_CALLBACK_ALLOW_PRIVATE:
  QUORUN_CALLBACK_CA_FILE:
  QUORUN_NETWORK_ALLOW:
  QUORUN_NETWORK_ALLOW_PRIVATE:
  QUORUN_NETWORK_SECRETS:
  QUORUN_PACKAGE_CACHE:
  QUORUN_MAX_NETWORK_MB:
  QUORUN_LOG:
  QUORUN_LOG_JSON:
  QUORUN_AUDIT_LOG:
  QUORUN_OTLP_URL:
  QUORUN_OTLP_HEADERS_FILE:
  QUORUN_TRACE_PERCENT:
  QUORUN_FEDERATION:
  QUORUN_CONFIG:

services:
  node1:
    <<: *node
    # for all three
    build:
      context: .
      dockerfile: node/Dockerfile
      network: host
    environment:
      <<: *environment
      QUORUN_ID: "1"
      QUORUN_ADVERTISE_HTTP: 127.0.0.1:${QUORUN_HTTP_PORT_1:-8080}
    ports:
      - "${QUORUN_PUBLISH:-127.0.0.1}:${QUORUN_HTTP_PORT_1:-8080}:8080"
    volumes:
      - ${QUORUN_DOCKER_SOCKET:-/var/run/docker.sock}:/var/run/docker.sock
      - data1:/data
      - cluster:/cluster
      - sockets:/run/quorun
      - ${QUORUN_FILES:-files}:/etc/quorun:ro

  node2:
    <<: *node
    environment:
      <<: *environment
      QUORUN_ID: "2"
      QUORUN_ADVERTISE_HTTP: 127.0.0.1:${QUORUN_HTTP_PORT_2:-8081}
    ports:
      - "${QUORUN_PUBLISH:-127.0.0.1}:${QUORUN_HTTP_PORT_2:-8081}:8080"
    volumes:
      - ${QUORUN_DOCKER_SOCKET:-/var/run/docker.sock}:/var/run/docker.sock
      - data2:/data
      - cluster:/cluster
      - sockets:/run/quorun
      - ${QUORUN_FILES:-files}:/etc/quorun:ro

  node3:
    <<: *node
    environment:
      <<: *environment
      QUORUN_ID: "3"
      QUORUN_ADVERTISE_HTTP: 127.0.0.1:${QUORUN_HTTP_PORT_3:-8082}
    ports:
      - "${QUORUN_PUBLISH:-127.0.0.1}:${QUORUN_HTTP_PORT_3:-8082}:8080"
    volumes:
      - ${QUORUN_DOCKER_SOCKET:-/var/run/docker.sock}:/var/run/docker.sock
      - data3:/data
      - cluster:/cluster
      - sockets:/run/quorun
      - ${QUORUN_FILES:-files}:/etc/quorun:ro

  # Builds the image in which programs run, and gives it the name by which the nodes know it. Compose must not know that name,
  # because it might pull it. Then this idles, because `up --wait` takes a container that ends for a failure.
  sandbox-image:
    image: quorun.invalid/sandbox:0.4.0
    build:
      context: sandbox/image
      network: host
    init: true
    network_mode: none
    security_opt: ["label=disable"]
    volumes:
      - ${QUORUN_DOCKER_SOCKET:-/var/run/docker.sock}:/var/run/docker.sock
    entrypoint:
      - sh
      - -c
      - >-
        curl -fsS -X POST --unix-socket /var/run/docker.sock
        'http://localhost/images/quorun.invalid/sandbox:0.4.0/tag?repo=quorun/sandbox&tag=0.4.0' && exec sleep infinity

volumes:
  cluster:
  # between the nodes and their sandboxes
  sockets:
  # empty: in the place of QUORUN_FILES
  files:
  data1:
  data2:
  data3:
