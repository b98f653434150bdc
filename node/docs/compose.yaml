# Three DtKV nodes on one machine, with the keyspace config. install.md, "Docker Compose", describes it.
#   docker compose up --wait
# Nothing is encrypted: every program on this machine, and every container in this network, has all rights.
name: dtkv

x-container: &container
  image: localhost/dtkv/node:0.27.0
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *container
  environment:
    DTKV_NODE_DATA_DIR: /var/lib/dtkv/data
    DTKV_LISTEN_PEER: 0.0.0.0:9331
    DTKV_LISTEN_CLIENT: 0.0.0.0:9332
    DTKV_LISTEN_HTTP: 0.0.0.0:9333
    # For clients on the machine, which cannot resolve the names of containers.
    DTKV_LISTEN_EXTERNAL: 0.0.0.0:9334
    DTKV_LISTEN_INSECURE_PLAINTEXT: "true"
  healthcheck:
    # It asks only this node, which also answers before it has joined the cluster.
    test: [CMD, dtkv, --endpoints=127.0.0.1:9332, --timeout=3s, whoami]
    interval: 5s
    timeout: 5s
    start_period: 2m
  restart: unless-stopped
  # A node hands over its leaderships, then closes its databases.
  stop_grace_period: 2m
  # A node adapts to this limit. Without one, each would count on all memory of the machine.
  mem_limit: 1g

x-command: &command
  <<: *container
  entrypoint: [dtkv]
  environment:
    DTKV_ENDPOINTS: node1:9332,node2:9332,node3:9332
    DTKV_TIMEOUT: 60s

services:
  node1:
    <<: *node
    command: run --id 1 --set listen.advertised_peer=node1:9331 --set listen.advertised_client=node1:9332
    ports: ["127.0.0.1:9332:9334"]
    volumes: ["node1:/var/lib/dtkv"]
  node2:
    <<: *node
    command: run --id 2 --set listen.advertised_peer=node2:9331 --set listen.advertised_client=node2:9332
    ports: ["127.0.0.1:9342:9334"]
    volumes: ["node2:/var/lib/dtkv"]
  node3:
    <<: *node
    command: run --id 3 --set listen.advertised_peer=node3:9331 --set listen.advertised_client=node3:9332
    ports: ["127.0.0.1:9352:9334"]
    volumes: ["node3:/var/lib/dtkv"]

  # These three run once at every start, and change nothing the second time.
  init:
    <<: *command
    command: cluster init --groups 0
    depends_on:
      node1: {condition: service_healthy}
      node2: {condition: service_healthy}
      node3: {condition: service_healthy}
  addresses:
    <<: *command
    command: cluster external-addresses 1=127.0.0.1:9332 2=127.0.0.1:9342 3=127.0.0.1:9352
    depends_on:
      init: {condition: service_completed_successfully}
  keyspace:
    <<: *command
    # If you change the quota or the history of this keyspace later, change it here too.
    command: keyspace create config --history 30d
    depends_on:
      addresses: {condition: service_completed_successfully}

  # Splits the shards of keyspaces that have --max-shards.
  rebalance:
    <<: *command
    command: cluster rebalance --follow
    restart: unless-stopped
    depends_on:
      keyspace: {condition: service_completed_successfully}

volumes:
  node1:
  node2:
  node3:
