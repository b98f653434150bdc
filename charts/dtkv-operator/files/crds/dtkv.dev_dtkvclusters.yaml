apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: dtkvclusters.dtkv.dev
spec:
  group: dtkv.dev
  names:
    categories:
    - all
    - dtkv-all
    kind: DtKvCluster
    plural: dtkvclusters
    shortNames:
    - dtkv
    singular: dtkvcluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Whether all groups serve and the cluster matches its specification
      jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - description: Desired nodes
      jsonPath: .spec.nodes
      name: Nodes
      type: integer
    - description: Nodes that serve
      jsonPath: .status.readyNodes
      name: Serving
      type: integer
    - description: Groups with a leader, out of all groups
      jsonPath: .status.servingGroups
      name: Groups
      type: string
    - description: Groups whose replicas are all up to date, out of all groups
      jsonPath: .status.groups.summary
      name: Replicated
      type: string
    - description: Whether there is a problem that does not stop the cluster from serving
      jsonPath: .status.conditions[?(@.type=='Degraded')].status
      name: Degraded
      type: string
    - description: Version that all nodes have reached
      jsonPath: .status.version
      name: Version
      type: string
    - description: Current operation of the operator
      jsonPath: .status.operation.kind
      name: Doing
      type: string
    - description: Why the cluster is ready or not ready
      jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      priority: 1
      type: string
    - description: Unique id of the store
      jsonPath: .status.clusterId
      name: Cluster id
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "A DtKV cluster: nodes that store groups of replicas. Each group replicates its part of the keys with Raft."
        properties:
          spec:
            description: The desired cluster. The operator never changes it.
            properties:
              access:
                description: Whether the rules in DtKvAccess and DtKvKeyspace objects apply. Requires TLS.
                properties:
                  mode:
                    description: "Off: every client may read and write. Log: the same, and calls that no DtKvAccess allows are logged and counted. Enforce: they are refused. A change restarts no node. Omitted: Off without TLS, Enforce for a new cluster of 0.27.0 or later, and otherwise status.accessDefault."
                    enum:
                    - "Off"
                    - Log
                    - Enforce
                    type: string
                  oidc:
                    description: >-
                      OpenID Connect provider whose users and groups DtKvAccess can name. A change
                      restarts no node. Requires version 0.26.0 on all nodes.
                    properties:
                      audiences:
                        description: Client ids whose tokens are accepted.
                        items:
                          maxLength: 255
                          minLength: 1
                          type: string
                        maxItems: 16
                        minItems: 1
                        type: array
                      ca:
                        description: CAs of the provider's server, in PEM. Defaults to the public CAs.
                        maxLength: 32768
                        minLength: 1
                        type: string
                      groupsClaim:
                        description: >-
                          Claim that lists the user's groups, or a path like realm_access.roles. Defaults
                          to groups.
                        maxLength: 255
                        minLength: 1
                        type: string
                      keys:
                        description: >-
                          JSON Web Key Set, for nodes that cannot reach the provider. With it, the
                          provider is never contacted.
                        maxLength: 32768
                        minLength: 1
                        type: string
                      trustUnverifiedEmail:
                        description: >-
                          Accept an e-mail address without email_verified. Only for providers whose users
                          cannot choose their address.
                        type: boolean
                      url:
                        description: The issuer, exactly as in the claim iss. Nodes fetch its keys by discovery.
                        maxLength: 1024
                        type: string
                      userClaim:
                        description: Claim that names the user. Defaults to email.
                        maxLength: 255
                        minLength: 1
                        type: string
                    required:
                    - audiences
                    - url
                    type: object
                    x-kubernetes-validations:
                    - message: spec.access.oidc.url must begin with https://
                      rule: self.url.startsWith('https://')
                    - message: spec.access.oidc.ca and spec.access.oidc.keys cannot be combined
                      rule: "!has(self.ca) || !has(self.keys)"
                  revokedCertificates:
                    description: >-
                      SHA-256 fingerprints of client certificates that nodes refuse in every mode, in
                      hex, with or without colons. Their open connections are closed. A change
                      restarts no node. Requires version 0.27.0 on all nodes.
                    items:
                      maxLength: 95
                      pattern: ^([0-9a-fA-F]{2}:?){31}[0-9a-fA-F]{2}$
                      type: string
                    maxItems: 256
                    type: array
                type: object
              autoscale:
                description: >-
                  Lets the operator add a node before memory or disk is full. spec.nodes is then
                  the least number, and is never written. The operator removes no node by itself;
                  without this field, the cluster returns to spec.nodes.
                properties:
                  machineWaitSeconds:
                    description: >-
                      How long the pod of an added node waits for a machine; 900 by default. It is
                      then withdrawn for as long, and tried again if the node is still needed.
                    format: int32
                    maximum: 86400
                    minimum: 10
                    type: integer
                  maxNodes:
                    description: >-
                      The operator adds no node beyond this number. Lower it to remove nodes. A
                      higher spec.nodes overrules it.
                    format: int32
                    maximum: 256
                    minimum: 1
                    type: integer
                required:
                - maxNodes
                type: object
              bootstrap:
                description: >-
                  The first data of a new cluster; without it, the cluster begins empty. It has
                  no effect on volumes that already have data. It can change until the first group
                  is stored, and its credentials, endpoint and pod at any time. Once the cluster has
                  its groups, it can be removed, or set to an optional backup. Requires version
                  0.20.0.
                properties:
                  backup:
                    description: >-
                      A backup of all groups and keyspaces. groups.count must be at least the number
                      of its numbered groups; further groups begin empty.
                    properties:
                      copy:
                        default: false
                        description: >-
                          Makes a copy, as for staging, that refuses the running clients of the original
                          cluster. Otherwise the new cluster replaces the original and accepts them.
                        type: boolean
                      from:
                        description: "Where the backups are: the same as spec.to of the DtKvBackup or DtKvBackupSchedule."
                        properties:
                          allowHttp:
                            default: false
                            description: Allows an endpoint without TLS.
                            type: boolean
                          credentialsSecretName:
                            description: >-
                              Secret whose keys become environment variables, like AWS_ACCESS_KEY_ID and
                              AWS_SECRET_ACCESS_KEY. The operator never reads it.
                            maxLength: 253
                            minLength: 1
                            type: string
                          endpoint:
                            description: URL of the server, for stores that are compatible with S3.
                            maxLength: 512
                            type: string
                          instanceCredentials:
                            default: false
                            description: Lets the pod ask the cloud's metadata service for credentials.
                            type: boolean
                          keySecretName:
                            description: "Secret whose entry \"key\" encrypts the backups: 32 bytes, also as hex or base64. Keep a copy outside the Kubernetes cluster: without it, the backups are lost."
                            maxLength: 253
                            minLength: 1
                            type: string
                          podMetadata:
                            description: Labels and annotations of the pod.
                            properties:
                              annotations:
                                additionalProperties:
                                  type: string
                                description: >-
                                  Annotations. The prefixes dtkv.dev/ and app.kubernetes.io/ are reserved for the
                                  operator.
                                maxProperties: 32
                                type: object
                              labels:
                                additionalProperties:
                                  type: string
                                description: >-
                                  Labels. The prefixes dtkv.dev/ and app.kubernetes.io/ are reserved for the
                                  operator.
                                maxProperties: 32
                                type: object
                            type: object
                          region:
                            description: Region of the bucket.
                            maxLength: 63
                            minLength: 1
                            type: string
                          resources:
                            description: >-
                              CPU and memory of the pod. By default it requests 100m and 256Mi, and may use
                              512Mi.
                            properties:
                              claims:
                                description: |-
                                  Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                                  This is an alpha field and requires enabling the DynamicResourceAllocation feature gate.

                                  This field is immutable. It can only be set for containers.
                                items:
                                  description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                                  properties:
                                    name:
                                      description: >-
                                        Name must match the name of one entry in pod.spec.resourceClaims of the Pod
                                        where this field is used. It makes that resource available inside a container.
                                      type: string
                                    request:
                                      description: >-
                                        Request is the name chosen for a request in the referenced claim. If empty,
                                        everything from the claim is made available, otherwise only the result of this
                                        request.
                                      type: string
                                  required:
                                  - name
                                  type: object
                                type: array
                              limits:
                                additionalProperties:
                                  description: An amount, like 500m, 2 or 4Gi.
                                  x-kubernetes-int-or-string: true
                                description: "Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                                type: object
                              requests:
                                additionalProperties:
                                  description: An amount, like 500m, 2 or 4Gi.
                                  x-kubernetes-int-or-string: true
                                description: "Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                                type: object
                            type: object
                          serviceAccountName:
                            description: ServiceAccount of the pod, for a workload identity.
                            maxLength: 253
                            minLength: 1
                            type: string
                          unencrypted:
                            description: >-
                              Allows a backup without keySecretName after an encrypted one. Otherwise it
                              fails, because the key may have been left out by mistake. A restore ignores this.
                            type: boolean
                          url:
                            description: >-
                              Bucket and folder, like s3://bucket/dtkv; also gs:// and az://. Each cluster id
                              gets a folder below it.
                            maxLength: 512
                            type: string
                        required:
                        - url
                        type: object
                        x-kubernetes-validations:
                        - message: >-
                            url must be like s3://bucket/folder, gs://bucket/folder or
                            az://container/folder, without credentials
                          rule: self.url.matches('^(s3|gs|az)://[^/@?#][^@?#]*$')
                        - message: "endpoint must be an https:// URL without credentials; http:// requires allowHttp: true"
                          rule: "!has(self.endpoint) || (self.endpoint.matches('^https?://[^@?#]+$') && (self.allowHttp || self.endpoint.startsWith('https')))"
                        - message: keySecretName and unencrypted exclude each other; remove one
                          rule: "!has(self.keySecretName) || !has(self.unencrypted) || !self.unencrypted"
                      id:
                        description: "Which backup: latest, CLUSTER_ID/latest, or CLUSTER_ID/BACKUP_ID as in status.id of a DtKvBackup."
                        maxLength: 256
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.bootstrap.backup.id must be latest, CLUSTER_ID/latest or
                            CLUSTER_ID/BACKUP_ID
                          rule: self.matches('^(latest|[-_0-9A-Za-z]+/[-0-9A-Za-z]+)$')
                      optional:
                        description: "Starts the cluster empty if the location can be read and is empty; any other failure stops the cluster from starting. Requires id: latest. Such a backup can stay in the manifest for good."
                        type: boolean
                    required:
                    - from
                    - id
                    type: object
                    x-kubernetes-validations:
                    - message: "spec.bootstrap.backup.optional requires id: latest"
                      rule: "!has(self.optional) || !self.optional || self.id == 'latest'"
                required:
                - backup
                type: object
              external:
                description: >-
                  Access for clients outside the Kubernetes cluster. Without it, they cannot
                  connect. Requires version 0.4.0. Adding or removing it restarts the nodes, one at a
                  time.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: >-
                      Annotations of the Services, for external-dns or the cloud provider. {node} is
                      replaced as in hostTemplate.
                    maxProperties: 32
                    type: object
                  hostTemplate:
                    description: >-
                      Host names that clients use, like "{node}.kv.example.com". {node} is replaced
                      by the name of the node, like orders-1; in the address for the first connection,
                      by the name of the cluster. Defaults to the address of the load balancer or of the
                      node's machine.
                    maxLength: 200
                    minLength: 1
                    type: string
                  loadBalancerClass:
                    description: Class of the load balancers. Immutable while they exist.
                    maxLength: 253
                    minLength: 1
                    type: string
                  loadBalancerSourceRanges:
                    description: "Networks that the load balancers accept clients from, like 192.0.2.0/24. Empty: all."
                    items:
                      type: string
                    maxItems: 64
                    type: array
                  port:
                    description: "LoadBalancer: port of the load balancers, 9332 by default. NodePort: port on every machine for the first connection, chosen by Kubernetes by default."
                    format: int32
                    maximum: 65535
                    minimum: 1
                    type: integer
                  trafficPolicy:
                    default: Cluster
                    description: "Which machines accept connections. Cluster: all. Local: only the machine that runs the node, which then sees the addresses of its clients."
                    enum:
                    - Cluster
                    - Local
                    type: string
                  type:
                    description: "NodePort: each node gets a port that is open on every machine. LoadBalancer: each node gets a load balancer."
                    enum:
                    - NodePort
                    - LoadBalancer
                    type: string
                required:
                - type
                type: object
                x-kubernetes-validations:
                - fieldPath: .hostTemplate
                  message: >-
                    spec.external.hostTemplate must be a host name that contains {node}, like
                    {node}.kv.example.com
                  rule: "!has(self.hostTemplate) || self.hostTemplate.matches('^([a-z0-9][a-z0-9.-]*)?[{]node[}]([a-z0-9.-]*[a-z0-9])?$')"
                - message: "spec.external.loadBalancerClass and loadBalancerSourceRanges require type: LoadBalancer"
                  rule: >-
                    self.type == 'LoadBalancer' || (!has(self.loadBalancerClass) &&
                    (!has(self.loadBalancerSourceRanges) || size(self.loadBalancerSourceRanges) == 0))
              groups:
                default:
                  count: 16
                  replicas: 3
                description: >-
                  The numbered Raft groups, and the number of replicas, which also applies to
                  keyspaces.
                properties:
                  count:
                    default: 16
                    description: Number of groups. It can grow, but never shrink.
                    format: int32
                    maximum: 10000
                    minimum: 1
                    type: integer
                  replicas:
                    default: 3
                    description: "Voting replicas of each group: 1, 3, 5 or 7. The operator applies a change to one group at a time."
                    format: int32
                    maximum: 7
                    minimum: 1
                    type: integer
                type: object
                x-kubernetes-validations:
                - fieldPath: .replicas
                  message: spec.groups.replicas must be 1, 3, 5 or 7
                  rule: self.replicas in [1, 3, 5, 7]
              image:
                description: >-
                  Container image of the nodes, with or without a tag. Defaults to the repository
                  that the operator is configured with.
                maxLength: 512
                minLength: 1
                type: string
              imagePullPolicy:
                default: IfNotPresent
                description: "When to pull the image: Always, IfNotPresent or Never."
                enum:
                - Always
                - IfNotPresent
                - Never
                type: string
              imagePullSecrets:
                description: Secrets for pulling the image.
                items:
                  description: >-
                    LocalObjectReference contains enough information to let you locate the
                    referenced object inside the same namespace.
                  properties:
                    name:
                      description: "Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names"
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              keyspaces:
                description: >-
                  The namespaces that may have DtKvKeyspace objects in this cluster, with their
                  limits. Lowering quota or shards changes no existing keyspace; removing a
                  namespace withdraws its rights and keeps its data. Requires version 0.22.0.
                items:
                  description: What the keyspaces of one namespace may use.
                  properties:
                    defaultRateLimits:
                      description: >-
                        The rate limits of each keyspace whose object leaves them out. Requires nodes
                        later than 0.25.0.
                      properties:
                        bytesPerSecond:
                          description: >-
                            Bytes a second on each node, of requests, responses and events together, like
                            10Mi. At least 1Ki.
                          maxLength: 32
                          pattern: ^[0-9]+([.][0-9]+)?([KMGTP]i|[kMGTP])?$
                          x-kubernetes-int-or-string: true
                        operationsPerSecond:
                          description: Operations a second on each node.
                          format: int64
                          minimum: 1
                          type: integer
                      type: object
                    maxRateLimits:
                      description: >-
                        The highest rate limits of each keyspace. They apply at once, also to keyspaces
                        without a limit or without an object. Requires nodes later than 0.25.0.
                      properties:
                        bytesPerSecond:
                          description: >-
                            Bytes a second on each node, of requests, responses and events together, like
                            10Mi. At least 1Ki.
                          maxLength: 32
                          pattern: ^[0-9]+([.][0-9]+)?([KMGTP]i|[kMGTP])?$
                          x-kubernetes-int-or-string: true
                        operationsPerSecond:
                          description: Operations a second on each node.
                          format: int64
                          minimum: 1
                          type: integer
                      type: object
                    namespace:
                      description: The namespace. It controls all keyspaces whose names begin with this and a dot.
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    quota:
                      description: >-
                        Limit for the sum of their quotas, like 20Gi. Without it, keyspaces need no
                        quota and can fill the cluster.
                      maxLength: 32
                      pattern: ^[0-9]+([.][0-9]+)?([KMGTP]i|[kMGTP])?$
                      x-kubernetes-int-or-string: true
                    shards:
                      default: 64
                      description: Limit for the sum of their shards.
                      format: int32
                      maximum: 4096
                      minimum: 0
                      type: integer
                  required:
                  - namespace
                  type: object
                maxItems: 256
                type: array
                x-kubernetes-list-map-keys:
                - namespace
                x-kubernetes-list-type: map
              leaders:
                description: >-
                  Where leaders belong. Nodes have a priority from 0 to 100, by default 1, and
                  each group is led by a healthy voter with the highest one. Any other voter still
                  leads when it must. A change restarts nothing and moves no replica.
                properties:
                  nodePriorities:
                    additionalProperties:
                      maximum: 100
                      minimum: 0
                      type: integer
                    description: "Priority of single nodes, by their ids, like {\"3\": 0}. It replaces that of the zone."
                    maxProperties: 256
                    type: object
                  zonePriorities:
                    additionalProperties:
                      maximum: 100
                      minimum: 0
                      type: integer
                    description: "Priority of the nodes in a zone, by its name, like {\"zone-a\": 2}."
                    maxProperties: 256
                    type: object
                type: object
              nodes:
                default: 3
                description: >-
                  Number of nodes, at least groups.replicas. Before a node is removed, its groups
                  move to the other nodes; raising the number again cancels this.
                format: int32
                maximum: 256
                minimum: 1
                type: integer
              paused:
                default: false
                description: >-
                  Stops the operator from changing this cluster. It still updates the status,
                  certificates and access rules.
                type: boolean
              placement:
                default:
                  enforcement: Preferred
                  topologyKey: topology.kubernetes.io/zone
                description: Where nodes and replicas are placed.
                properties:
                  affinity:
                    description: Affinity of the pods, in addition to the zone that each node is bound to.
                    properties:
                      nodeAffinity:
                        description: Describes node affinity scheduling rules for the pod.
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: >-
                              The scheduler will prefer to schedule pods to nodes that satisfy the affinity
                              expressions specified by this field, but it may choose a node that violates one or
                              more of the expressions. The node that is most preferred is the one with the
                              greatest sum of weights, i.e. for each node that meets all of the scheduling
                              requirements (resource request, requiredDuringScheduling affinity expressions, etc.),
                              compute a sum by iterating through the elements of this field and adding "weight"
                              to the sum if the node matches the corresponding matchExpressions; the node(s)
                              with the highest sum are the most preferred.
                            items:
                              description: >-
                                An empty preferred scheduling term matches all objects with implicit weight 0
                                (i.e. it's a no-op). A null preferred scheduling term matches no objects (i.e. is
                                also a no-op).
                              properties:
                                preference:
                                  description: A node selector term, associated with the corresponding weight.
                                  properties:
                                    matchExpressions:
                                      description: A list of node selector requirements by node's labels.
                                      items:
                                        description: >-
                                          A node selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: >-
                                              Represents a key's relationship to a set of values. Valid operators are In,
                                              NotIn, Exists, DoesNotExist. Gt, and Lt.
                                            type: string
                                          values:
                                            description: >-
                                              An array of string values. If the operator is In or NotIn, the values array
                                              must be non-empty. If the operator is Exists or DoesNotExist, the values array must
                                              be empty. If the operator is Gt or Lt, the values array must have a single
                                              element, which will be interpreted as an integer. This array is replaced during a
                                              strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchFields:
                                      description: A list of node selector requirements by node's fields.
                                      items:
                                        description: >-
                                          A node selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: >-
                                              Represents a key's relationship to a set of values. Valid operators are In,
                                              NotIn, Exists, DoesNotExist. Gt, and Lt.
                                            type: string
                                          values:
                                            description: >-
                                              An array of string values. If the operator is In or NotIn, the values array
                                              must be non-empty. If the operator is Exists or DoesNotExist, the values array must
                                              be empty. If the operator is Gt or Lt, the values array must have a single
                                              element, which will be interpreted as an integer. This array is replaced during a
                                              strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                  type: object
                                weight:
                                  description: >-
                                    Weight associated with matching the corresponding nodeSelectorTerm, in the
                                    range 1-100.
                                  format: int32
                                  type: integer
                              required:
                              - preference
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: >-
                              If the affinity requirements specified by this field are not met at scheduling
                              time, the pod will not be scheduled onto the node. If the affinity requirements
                              specified by this field cease to be met at some point during pod execution (e.g.
                              due to an update), the system may or may not try to eventually evict the pod from
                              its node.
                            properties:
                              nodeSelectorTerms:
                                description: Required. A list of node selector terms. The terms are ORed.
                                items:
                                  description: >-
                                    A null or empty node selector term matches no objects. The requirements of them
                                    are ANDed. The TopologySelectorTerm type implements a subset of the
                                    NodeSelectorTerm.
                                  properties:
                                    matchExpressions:
                                      description: A list of node selector requirements by node's labels.
                                      items:
                                        description: >-
                                          A node selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: >-
                                              Represents a key's relationship to a set of values. Valid operators are In,
                                              NotIn, Exists, DoesNotExist. Gt, and Lt.
                                            type: string
                                          values:
                                            description: >-
                                              An array of string values. If the operator is In or NotIn, the values array
                                              must be non-empty. If the operator is Exists or DoesNotExist, the values array must
                                              be empty. If the operator is Gt or Lt, the values array must have a single
                                              element, which will be interpreted as an integer. This array is replaced during a
                                              strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchFields:
                                      description: A list of node selector requirements by node's fields.
                                      items:
                                        description: >-
                                          A node selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: >-
                                              Represents a key's relationship to a set of values. Valid operators are In,
                                              NotIn, Exists, DoesNotExist. Gt, and Lt.
                                            type: string
                                          values:
                                            description: >-
                                              An array of string values. If the operator is In or NotIn, the values array
                                              must be non-empty. If the operator is Exists or DoesNotExist, the values array must
                                              be empty. If the operator is Gt or Lt, the values array must have a single
                                              element, which will be interpreted as an integer. This array is replaced during a
                                              strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                  type: object
                                type: array
                            required:
                            - nodeSelectorTerms
                            type: object
                        type: object
                      podAffinity:
                        description: >-
                          Describes pod affinity scheduling rules (e.g. co-locate this pod in the same
                          node, zone, etc. as some other pod(s)).
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: >-
                              The scheduler will prefer to schedule pods to nodes that satisfy the affinity
                              expressions specified by this field, but it may choose a node that violates one or
                              more of the expressions. The node that is most preferred is the one with the
                              greatest sum of weights, i.e. for each node that meets all of the scheduling
                              requirements (resource request, requiredDuringScheduling affinity expressions, etc.),
                              compute a sum by iterating through the elements of this field and adding "weight"
                              to the sum if the node has pods which matches the corresponding podAffinityTerm;
                              the node(s) with the highest sum are the most preferred.
                            items:
                              description: >-
                                The weights of all of the matched WeightedPodAffinityTerm fields are added
                                per-node to find the most preferred node(s)
                              properties:
                                podAffinityTerm:
                                  description: Required. A pod affinity term, associated with the corresponding weight.
                                  properties:
                                    labelSelector:
                                      description: >-
                                        A label query over a set of resources, in this case pods. If it's null, this
                                        PodAffinityTerm matches with no Pods.
                                      properties:
                                        matchExpressions:
                                          description: >-
                                            matchExpressions is a list of label selector requirements. The requirements are
                                            ANDed.
                                          items:
                                            description: >-
                                              A label selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: >-
                                                  operator represents a key's relationship to a set of values. Valid operators
                                                  are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: >-
                                                  values is an array of string values. If the operator is In or NotIn, the values
                                                  array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                                  array must be empty. This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: >-
                                            matchLabels is a map of {key,value} pairs. A single {key,value} in the
                                            matchLabels map is equivalent to an element of matchExpressions, whose key field is
                                            "key", the operator is "In", and the values array contains only "value". The
                                            requirements are ANDed.
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: >-
                                        MatchLabelKeys is a set of pod label keys to select which pods will be taken
                                        into consideration. The keys are used to lookup values from the incoming pod
                                        labels, those key-value labels are merged with `labelSelector` as `key in (value)` to
                                        select the group of existing pods which pods will be taken into consideration for
                                        the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod
                                        labels will be ignored. The default value is empty. The same key is forbidden to
                                        exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be
                                        set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      description: >-
                                        MismatchLabelKeys is a set of pod label keys to select which pods will be taken
                                        into consideration. The keys are used to lookup values from the incoming pod
                                        labels, those key-value labels are merged with `labelSelector` as `key notin
                                        (value)` to select the group of existing pods which pods will be taken into
                                        consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the
                                        incoming pod labels will be ignored. The default value is empty. The same key is
                                        forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys
                                        cannot be set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      description: >-
                                        A label query over the set of namespaces that the term applies to. The term is
                                        applied to the union of the namespaces selected by this field and the ones listed
                                        in the namespaces field. null selector and null or empty namespaces list means
                                        "this pod's namespace". An empty selector ({}) matches all namespaces.
                                      properties:
                                        matchExpressions:
                                          description: >-
                                            matchExpressions is a list of label selector requirements. The requirements are
                                            ANDed.
                                          items:
                                            description: >-
                                              A label selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: >-
                                                  operator represents a key's relationship to a set of values. Valid operators
                                                  are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: >-
                                                  values is an array of string values. If the operator is In or NotIn, the values
                                                  array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                                  array must be empty. This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: >-
                                            matchLabels is a map of {key,value} pairs. A single {key,value} in the
                                            matchLabels map is equivalent to an element of matchExpressions, whose key field is
                                            "key", the operator is "In", and the values array contains only "value". The
                                            requirements are ANDed.
                                          type: object
                                      type: object
                                    namespaces:
                                      description: >-
                                        namespaces specifies a static list of namespace names that the term applies to.
                                        The term is applied to the union of the namespaces listed in this field and the
                                        ones selected by namespaceSelector. null or empty namespaces list and null
                                        namespaceSelector means "this pod's namespace".
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      description: >-
                                        This pod should be co-located (affinity) or not co-located (anti-affinity) with
                                        the pods matching the labelSelector in the specified namespaces, where
                                        co-located is defined as running on a node whose value of the label with key topologyKey
                                        matches that of any node on which any of the selected pods is running. Empty
                                        topologyKey is not allowed.
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  description: >-
                                    weight associated with matching the corresponding podAffinityTerm, in the range
                                    1-100.
                                  format: int32
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: >-
                              If the affinity requirements specified by this field are not met at scheduling
                              time, the pod will not be scheduled onto the node. If the affinity requirements
                              specified by this field cease to be met at some point during pod execution (e.g.
                              due to a pod label update), the system may or may not try to eventually evict the
                              pod from its node. When there are multiple elements, the lists of nodes
                              corresponding to each podAffinityTerm are intersected, i.e. all terms must be satisfied.
                            items:
                              description: >-
                                Defines a set of pods (namely those matching the labelSelector relative to the
                                given namespace(s)) that this pod should be co-located (affinity) or not
                                co-located (anti-affinity) with, where co-located is defined as running on a node whose
                                value of the label with key <topologyKey> matches that of any node on which a pod
                                of the set of pods is running
                              properties:
                                labelSelector:
                                  description: >-
                                    A label query over a set of resources, in this case pods. If it's null, this
                                    PodAffinityTerm matches with no Pods.
                                  properties:
                                    matchExpressions:
                                      description: >-
                                        matchExpressions is a list of label selector requirements. The requirements are
                                        ANDed.
                                      items:
                                        description: >-
                                          A label selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: >-
                                              operator represents a key's relationship to a set of values. Valid operators
                                              are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: >-
                                              values is an array of string values. If the operator is In or NotIn, the values
                                              array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                              array must be empty. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: >-
                                        matchLabels is a map of {key,value} pairs. A single {key,value} in the
                                        matchLabels map is equivalent to an element of matchExpressions, whose key field is
                                        "key", the operator is "In", and the values array contains only "value". The
                                        requirements are ANDed.
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  description: >-
                                    MatchLabelKeys is a set of pod label keys to select which pods will be taken
                                    into consideration. The keys are used to lookup values from the incoming pod
                                    labels, those key-value labels are merged with `labelSelector` as `key in (value)` to
                                    select the group of existing pods which pods will be taken into consideration for
                                    the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod
                                    labels will be ignored. The default value is empty. The same key is forbidden to
                                    exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be
                                    set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                mismatchLabelKeys:
                                  description: >-
                                    MismatchLabelKeys is a set of pod label keys to select which pods will be taken
                                    into consideration. The keys are used to lookup values from the incoming pod
                                    labels, those key-value labels are merged with `labelSelector` as `key notin
                                    (value)` to select the group of existing pods which pods will be taken into
                                    consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the
                                    incoming pod labels will be ignored. The default value is empty. The same key is
                                    forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys
                                    cannot be set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                namespaceSelector:
                                  description: >-
                                    A label query over the set of namespaces that the term applies to. The term is
                                    applied to the union of the namespaces selected by this field and the ones listed
                                    in the namespaces field. null selector and null or empty namespaces list means
                                    "this pod's namespace". An empty selector ({}) matches all namespaces.
                                  properties:
                                    matchExpressions:
                                      description: >-
                                        matchExpressions is a list of label selector requirements. The requirements are
                                        ANDed.
                                      items:
                                        description: >-
                                          A label selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: >-
                                              operator represents a key's relationship to a set of values. Valid operators
                                              are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: >-
                                              values is an array of string values. If the operator is In or NotIn, the values
                                              array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                              array must be empty. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: >-
                                        matchLabels is a map of {key,value} pairs. A single {key,value} in the
                                        matchLabels map is equivalent to an element of matchExpressions, whose key field is
                                        "key", the operator is "In", and the values array contains only "value". The
                                        requirements are ANDed.
                                      type: object
                                  type: object
                                namespaces:
                                  description: >-
                                    namespaces specifies a static list of namespace names that the term applies to.
                                    The term is applied to the union of the namespaces listed in this field and the
                                    ones selected by namespaceSelector. null or empty namespaces list and null
                                    namespaceSelector means "this pod's namespace".
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  description: >-
                                    This pod should be co-located (affinity) or not co-located (anti-affinity) with
                                    the pods matching the labelSelector in the specified namespaces, where
                                    co-located is defined as running on a node whose value of the label with key topologyKey
                                    matches that of any node on which any of the selected pods is running. Empty
                                    topologyKey is not allowed.
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            type: array
                        type: object
                      podAntiAffinity:
                        description: >-
                          Describes pod anti-affinity scheduling rules (e.g. avoid putting this pod in
                          the same node, zone, etc. as some other pod(s)).
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: >-
                              The scheduler will prefer to schedule pods to nodes that satisfy the
                              anti-affinity expressions specified by this field, but it may choose a node that violates
                              one or more of the expressions. The node that is most preferred is the one with
                              the greatest sum of weights, i.e. for each node that meets all of the scheduling
                              requirements (resource request, requiredDuringScheduling anti-affinity expressions,
                              etc.), compute a sum by iterating through the elements of this field and adding
                              "weight" to the sum if the node has pods which matches the corresponding
                              podAffinityTerm; the node(s) with the highest sum are the most preferred.
                            items:
                              description: >-
                                The weights of all of the matched WeightedPodAffinityTerm fields are added
                                per-node to find the most preferred node(s)
                              properties:
                                podAffinityTerm:
                                  description: Required. A pod affinity term, associated with the corresponding weight.
                                  properties:
                                    labelSelector:
                                      description: >-
                                        A label query over a set of resources, in this case pods. If it's null, this
                                        PodAffinityTerm matches with no Pods.
                                      properties:
                                        matchExpressions:
                                          description: >-
                                            matchExpressions is a list of label selector requirements. The requirements are
                                            ANDed.
                                          items:
                                            description: >-
                                              A label selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: >-
                                                  operator represents a key's relationship to a set of values. Valid operators
                                                  are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: >-
                                                  values is an array of string values. If the operator is In or NotIn, the values
                                                  array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                                  array must be empty. This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: >-
                                            matchLabels is a map of {key,value} pairs. A single {key,value} in the
                                            matchLabels map is equivalent to an element of matchExpressions, whose key field is
                                            "key", the operator is "In", and the values array contains only "value". The
                                            requirements are ANDed.
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: >-
                                        MatchLabelKeys is a set of pod label keys to select which pods will be taken
                                        into consideration. The keys are used to lookup values from the incoming pod
                                        labels, those key-value labels are merged with `labelSelector` as `key in (value)` to
                                        select the group of existing pods which pods will be taken into consideration for
                                        the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod
                                        labels will be ignored. The default value is empty. The same key is forbidden to
                                        exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be
                                        set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      description: >-
                                        MismatchLabelKeys is a set of pod label keys to select which pods will be taken
                                        into consideration. The keys are used to lookup values from the incoming pod
                                        labels, those key-value labels are merged with `labelSelector` as `key notin
                                        (value)` to select the group of existing pods which pods will be taken into
                                        consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the
                                        incoming pod labels will be ignored. The default value is empty. The same key is
                                        forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys
                                        cannot be set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      description: >-
                                        A label query over the set of namespaces that the term applies to. The term is
                                        applied to the union of the namespaces selected by this field and the ones listed
                                        in the namespaces field. null selector and null or empty namespaces list means
                                        "this pod's namespace". An empty selector ({}) matches all namespaces.
                                      properties:
                                        matchExpressions:
                                          description: >-
                                            matchExpressions is a list of label selector requirements. The requirements are
                                            ANDed.
                                          items:
                                            description: >-
                                              A label selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: >-
                                                  operator represents a key's relationship to a set of values. Valid operators
                                                  are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: >-
                                                  values is an array of string values. If the operator is In or NotIn, the values
                                                  array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                                  array must be empty. This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: >-
                                            matchLabels is a map of {key,value} pairs. A single {key,value} in the
                                            matchLabels map is equivalent to an element of matchExpressions, whose key field is
                                            "key", the operator is "In", and the values array contains only "value". The
                                            requirements are ANDed.
                                          type: object
                                      type: object
                                    namespaces:
                                      description: >-
                                        namespaces specifies a static list of namespace names that the term applies to.
                                        The term is applied to the union of the namespaces listed in this field and the
                                        ones selected by namespaceSelector. null or empty namespaces list and null
                                        namespaceSelector means "this pod's namespace".
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      description: >-
                                        This pod should be co-located (affinity) or not co-located (anti-affinity) with
                                        the pods matching the labelSelector in the specified namespaces, where
                                        co-located is defined as running on a node whose value of the label with key topologyKey
                                        matches that of any node on which any of the selected pods is running. Empty
                                        topologyKey is not allowed.
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  description: >-
                                    weight associated with matching the corresponding podAffinityTerm, in the range
                                    1-100.
                                  format: int32
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: >-
                              If the anti-affinity requirements specified by this field are not met at
                              scheduling time, the pod will not be scheduled onto the node. If the anti-affinity
                              requirements specified by this field cease to be met at some point during pod
                              execution (e.g. due to a pod label update), the system may or may not try to eventually
                              evict the pod from its node. When there are multiple elements, the lists of nodes
                              corresponding to each podAffinityTerm are intersected, i.e. all terms must be
                              satisfied.
                            items:
                              description: >-
                                Defines a set of pods (namely those matching the labelSelector relative to the
                                given namespace(s)) that this pod should be co-located (affinity) or not
                                co-located (anti-affinity) with, where co-located is defined as running on a node whose
                                value of the label with key <topologyKey> matches that of any node on which a pod
                                of the set of pods is running
                              properties:
                                labelSelector:
                                  description: >-
                                    A label query over a set of resources, in this case pods. If it's null, this
                                    PodAffinityTerm matches with no Pods.
                                  properties:
                                    matchExpressions:
                                      description: >-
                                        matchExpressions is a list of label selector requirements. The requirements are
                                        ANDed.
                                      items:
                                        description: >-
                                          A label selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: >-
                                              operator represents a key's relationship to a set of values. Valid operators
                                              are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: >-
                                              values is an array of string values. If the operator is In or NotIn, the values
                                              array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                              array must be empty. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: >-
                                        matchLabels is a map of {key,value} pairs. A single {key,value} in the
                                        matchLabels map is equivalent to an element of matchExpressions, whose key field is
                                        "key", the operator is "In", and the values array contains only "value". The
                                        requirements are ANDed.
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  description: >-
                                    MatchLabelKeys is a set of pod label keys to select which pods will be taken
                                    into consideration. The keys are used to lookup values from the incoming pod
                                    labels, those key-value labels are merged with `labelSelector` as `key in (value)` to
                                    select the group of existing pods which pods will be taken into consideration for
                                    the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod
                                    labels will be ignored. The default value is empty. The same key is forbidden to
                                    exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be
                                    set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                mismatchLabelKeys:
                                  description: >-
                                    MismatchLabelKeys is a set of pod label keys to select which pods will be taken
                                    into consideration. The keys are used to lookup values from the incoming pod
                                    labels, those key-value labels are merged with `labelSelector` as `key notin
                                    (value)` to select the group of existing pods which pods will be taken into
                                    consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the
                                    incoming pod labels will be ignored. The default value is empty. The same key is
                                    forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys
                                    cannot be set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                namespaceSelector:
                                  description: >-
                                    A label query over the set of namespaces that the term applies to. The term is
                                    applied to the union of the namespaces selected by this field and the ones listed
                                    in the namespaces field. null selector and null or empty namespaces list means
                                    "this pod's namespace". An empty selector ({}) matches all namespaces.
                                  properties:
                                    matchExpressions:
                                      description: >-
                                        matchExpressions is a list of label selector requirements. The requirements are
                                        ANDed.
                                      items:
                                        description: >-
                                          A label selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: >-
                                              operator represents a key's relationship to a set of values. Valid operators
                                              are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: >-
                                              values is an array of string values. If the operator is In or NotIn, the values
                                              array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                              array must be empty. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: >-
                                        matchLabels is a map of {key,value} pairs. A single {key,value} in the
                                        matchLabels map is equivalent to an element of matchExpressions, whose key field is
                                        "key", the operator is "In", and the values array contains only "value". The
                                        requirements are ANDed.
                                      type: object
                                  type: object
                                namespaces:
                                  description: >-
                                    namespaces specifies a static list of namespace names that the term applies to.
                                    The term is applied to the union of the namespaces listed in this field and the
                                    ones selected by namespaceSelector. null or empty namespaces list and null
                                    namespaceSelector means "this pod's namespace".
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  description: >-
                                    This pod should be co-located (affinity) or not co-located (anti-affinity) with
                                    the pods matching the labelSelector in the specified namespaces, where
                                    co-located is defined as running on a node whose value of the label with key topologyKey
                                    matches that of any node on which any of the selected pods is running. Empty
                                    topologyKey is not allowed.
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            type: array
                        type: object
                    type: object
                  enforcement:
                    default: Preferred
                    description: "Preferred: no zone holds a majority of a group if that can be avoided. Required: every replica of a group is in a different zone, and the operator makes no change that would break this."
                    enum:
                    - Preferred
                    - Required
                    type: string
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels that a Kubernetes node needs to run nodes of this cluster.
                    maxProperties: 32
                    type: object
                  priorityClassName:
                    description: Priority class of the pods.
                    maxLength: 253
                    minLength: 1
                    type: string
                  tolerations:
                    description: Taints that the pods tolerate.
                    items:
                      description: >-
                        The pod this Toleration is attached to tolerates any taint that matches the
                        triple <key,value,effect> using the matching operator <operator>.
                      properties:
                        effect:
                          description: >-
                            Effect indicates the taint effect to match. Empty means match all taint
                            effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                          type: string
                        key:
                          description: >-
                            Key is the taint key that the toleration applies to. Empty means match all
                            taint keys. If the key is empty, operator must be Exists; this combination means to
                            match all values and all keys.
                          type: string
                        operator:
                          description: >-
                            Operator represents a key's relationship to the value. Valid operators are
                            Exists and Equal. Defaults to Equal. Exists is equivalent to wildcard for value, so
                            that a pod can tolerate all taints of a particular category.
                          type: string
                        tolerationSeconds:
                          description: >-
                            TolerationSeconds represents the period of time the toleration (which must be
                            of effect NoExecute, otherwise this field is ignored) tolerates the taint. By
                            default, it is not set, which means tolerate the taint forever (do not evict). Zero
                            and negative values will be treated as 0 (evict immediately) by the system.
                          format: int64
                          type: integer
                        value:
                          description: >-
                            Value is the taint value the toleration matches to. If the operator is Exists,
                            the value should be empty, otherwise just a regular string.
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                  topologyKey:
                    default: topology.kubernetes.io/zone
                    description: Label of Kubernetes nodes whose value is their zone. Immutable.
                    maxLength: 316
                    minLength: 1
                    type: string
                type: object
                x-kubernetes-validations:
                - fieldPath: .topologyKey
                  message: spec.placement.topologyKey cannot be changed
                  rule: self.topologyKey == oldSelf.topologyKey
              podTemplate:
                default:
                  metadata: {}
                description: Additions to the pods of the nodes.
                properties:
                  metadata:
                    default: {}
                    description: Labels and annotations of the pods.
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: >-
                          Annotations. The prefixes dtkv.dev/ and app.kubernetes.io/ are reserved for the
                          operator.
                        maxProperties: 32
                        type: object
                      labels:
                        additionalProperties:
                          type: string
                        description: >-
                          Labels. The prefixes dtkv.dev/ and app.kubernetes.io/ are reserved for the
                          operator.
                        maxProperties: 32
                        type: object
                    type: object
                  spec:
                    description: "Fields to merge into the pod's specification, like serviceAccountName, runtimeClassName, volumes or more containers. Lists are merged by the name of their items, mounts by their path. Some fields are reserved for the operator: the host name, the volumes \"data\" and \"config\", and the image, command, arguments and ports of the container \"node\"."
                    properties:
                      containers:
                        description: More containers, and additions to the container node.
                        items:
                          properties:
                            name:
                              description: Identifies the item in the list.
                              maxLength: 512
                              type: string
                            volumeMounts:
                              description: Mount points of volumes.
                              items:
                                properties:
                                  mountPath:
                                    description: Identifies the item in the list.
                                    maxLength: 512
                                    type: string
                                required:
                                - mountPath
                                type: object
                                x-kubernetes-preserve-unknown-fields: true
                              maxItems: 32
                              type: array
                          required:
                          - name
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 32
                        type: array
                      volumes:
                        description: More volumes.
                        items:
                          properties:
                            name:
                              description: Identifies the item in the list.
                              maxLength: 512
                              type: string
                          required:
                          - name
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 32
                        type: array
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                type: object
                x-kubernetes-validations:
                - message: >-
                    labels and annotations with the prefixes dtkv.dev/ and app.kubernetes.io/ are
                    reserved for the operator
                  rule: >-
                    (!has(self.metadata.labels) || self.metadata.labels.all(key,
                    !key.startsWith('dtkv.dev/') && !key.startsWith('app.kubernetes.io/'))) &&
                    (!has(self.metadata.annotations) || self.metadata.annotations.all(key, !key.startsWith('dtkv.dev/') &&
                    !key.startsWith('app.kubernetes.io/')))
                - message: the volume names data and config are reserved for the operator
                  rule: "!has(self.spec) || !has(self.spec.volumes) || self.spec.volumes.all(volume, !(volume.name in ['data', 'config']))"
                - message: the container node cannot have other mounts at /var/lib/dtkv or /etc/dtkv
                  rule: "!has(self.spec) || !has(self.spec.containers) || self.spec.containers.all(container, container.name != 'node' || !has(container.volumeMounts) || container.volumeMounts.all(mount, !(mount.mountPath + '/').startsWith('/var/lib/dtkv/') && !(mount.mountPath + '/').startsWith('/etc/dtkv/')))"
              rebalance:
                default:
                  balanceLeaders: true
                  maxConcurrentMoves: 2
                  maxConcurrentMovesPerNode: 1
                  mode: Automatic
                  tolerancePercent: 10
                description: How replicas and leaders are balanced over the nodes.
                properties:
                  balanceLeaders:
                    default: true
                    description: Whether to balance leaders too. This moves no data.
                    type: boolean
                  maxConcurrentMoves:
                    default: 2
                    description: Most replicas that move at the same time, in the whole cluster.
                    format: int32
                    maximum: 32
                    minimum: 1
                    type: integer
                  maxConcurrentMovesPerNode:
                    default: 1
                    description: >-
                      Most replicas that move to one node at the same time, and most that move away
                      from it.
                    format: int32
                    maximum: 8
                    minimum: 1
                    type: integer
                  mode:
                    default: Automatic
                    description: "When replicas move. Automatic: whenever the imbalance exceeds the tolerance. OnScale: after nodes are added or removed. Manual: only for a DtKvRebalance."
                    enum:
                    - Automatic
                    - OnScale
                    - Manual
                    type: string
                  tolerancePercent:
                    default: 10
                    description: Tolerated imbalance, in percent of a node's fair share.
                    format: int32
                    maximum: 100
                    minimum: 1
                    type: integer
                type: object
                x-kubernetes-validations:
                - fieldPath: .maxConcurrentMovesPerNode
                  message: spec.rebalance.maxConcurrentMovesPerNode must not exceed maxConcurrentMoves
                  rule: self.maxConcurrentMovesPerNode <= self.maxConcurrentMoves
              recovery:
                default:
                  maxConcurrentReplacements: 1
                  nodeDownSeconds: 1800
                  replaceLostNodes: WhenVolumeLost
                description: When lost nodes are replaced.
                properties:
                  maxConcurrentReplacements:
                    default: 1
                    description: >-
                      Most nodes that are replaced at the same time. If more nodes than this are
                      down, none is replaced, because the cause may be the network.
                    format: int32
                    maximum: 10
                    minimum: 1
                    type: integer
                  nodeDownSeconds:
                    default: 1800
                    description: How long a node must be down before it is replaced with WhenDown, in seconds.
                    format: int32
                    maximum: 604800
                    minimum: 60
                    type: integer
                  replaceLostNodes:
                    default: WhenVolumeLost
                    description: "Which nodes are replaced by a new node with a new id. Never: none. WhenVolumeLost: nodes whose volume is certainly lost. WhenDown: also nodes that are down for longer than nodeDownSeconds."
                    enum:
                    - Never
                    - WhenVolumeLost
                    - WhenDown
                    type: string
                type: object
              resources:
                default: {}
                description: "CPU and memory of each node. Without requests and limits, a node requests 100m of CPU and 256Mi of memory; `requests: {cpu: \"0\"}` requests nothing."
                properties:
                  claims:
                    description: |-
                      Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                      This is an alpha field and requires enabling the DynamicResourceAllocation feature gate.

                      This field is immutable. It can only be set for containers.
                    items:
                      description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                      properties:
                        name:
                          description: >-
                            Name must match the name of one entry in pod.spec.resourceClaims of the Pod
                            where this field is used. It makes that resource available inside a container.
                          type: string
                        request:
                          description: >-
                            Request is the name chosen for a request in the referenced claim. If empty,
                            everything from the claim is made available, otherwise only the result of this
                            request.
                          type: string
                      required:
                      - name
                      type: object
                    type: array
                  limits:
                    additionalProperties:
                      description: An amount, like 500m, 2 or 4Gi.
                      x-kubernetes-int-or-string: true
                    description: "Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                    type: object
                  requests:
                    additionalProperties:
                      description: An amount, like 500m, 2 or 4Gi.
                      x-kubernetes-int-or-string: true
                    description: "Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                    type: object
                type: object
              settings:
                additionalProperties:
                  maxLength: 1024
                  type: string
                description: "Settings of the nodes, as \"section.key\": \"value\"; `dtkv-node config --print-default` lists them. The operator itself sets node.id, node.data_dir, tls.mode, tls.dir, access.file, listen.* and cluster.*."
                maxProperties: 64
                type: object
                x-kubernetes-validations:
                - message: >-
                    names in spec.settings must have the form section.key; dtkv-node config
                    --print-default lists them
                  rule: self.all(name, name.matches('^[a-z]+[.][a-z_]+$'))
                - message: node.id, node.data_dir, listen.* and cluster.* are reserved for the operator
                  rule: >-
                    self.all(name, !name.startsWith('listen.') && !name.startsWith('cluster.') &&
                    !(name in ['node.id', 'node.data_dir']))
              splits:
                description: When the shards of a keyspace with maxShards split.
                properties:
                  busySeconds:
                    default: 600
                    description: >-
                      It also splits when its leader has been short of processor time for this long,
                      while another node is idle.
                    format: int32
                    maximum: 3600
                    minimum: 10
                    type: integer
                  memoryPercent:
                    default: 25
                    description: It also splits above this part of the data that its smallest node can hold.
                    format: int32
                    maximum: 100
                    minimum: 1
                    type: integer
                  size:
                    default: 1Gi
                    description: A shard splits above this size, which is at least 1Mi.
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                type: object
              storage:
                default:
                  size: 10Gi
                  whenDeleted: Retain
                  whenScaled: Retain
                description: The volume of each node.
                properties:
                  size:
                    default: 10Gi
                    description: >-
                      Size of the volume. It can grow if the storage class allows it. Once the
                      cluster has groups, it cannot shrink.
                    x-kubernetes-int-or-string: true
                  storageClassName:
                    description: >-
                      Storage class. Defaults to that of the Kubernetes cluster. After a change, the
                      operator replaces the nodes one at a time, which takes a volume and a machine for
                      one more node.
                    maxLength: 253
                    minLength: 1
                    type: string
                  whenDeleted:
                    default: Retain
                    description: "What happens to all volumes when the cluster is deleted: Retain or Delete. A new cluster with the same name continues with retained volumes."
                    enum:
                    - Retain
                    - Delete
                    type: string
                  whenScaled:
                    default: Retain
                    description: "What happens to the volume of a removed node, once its groups have moved away: Retain or Delete. That of a node that was removed because it was lost or down is always kept."
                    enum:
                    - Retain
                    - Delete
                    type: string
                type: object
                x-kubernetes-validations:
                - fieldPath: .size
                  message: spec.storage.size must be a quantity of at least 64Mi, like 10Gi
                  rule: >-
                    isQuantity(string(self.size)) &&
                    quantity(string(self.size)).compareTo(quantity('64Mi')) >= 0
              tls:
                description: Encryption and certificates. Requires version 0.8.0.
                properties:
                  caSecretName:
                    description: >-
                      Secret with the CA that signs all certificates, in tls.crt and tls.key. The
                      root of an intermediate CA follows it in tls.crt, or is in ca.crt. By default the
                      operator creates a CA.
                    maxLength: 253
                    minLength: 1
                    type: string
                  extraNames:
                    description: More DNS names and IP addresses for the certificates of all nodes.
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                    maxItems: 32
                    type: array
                  issuerRef:
                    description: >-
                      Issuer of cert-manager that signs all certificates. It must provide ca.crt, so
                      it cannot be an ACME issuer.
                    properties:
                      group:
                        description: API group of an external issuer.
                        maxLength: 253
                        minLength: 1
                        type: string
                      kind:
                        description: Issuer (the default), ClusterIssuer, or the kind of an external issuer.
                        maxLength: 63
                        minLength: 1
                        type: string
                      name:
                        description: Name of the issuer.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  keyType:
                    description: The algorithm and size of a private key.
                    enum:
                    - EcdsaP256
                    - EcdsaP384
                    - Rsa2048
                    - Rsa3072
                    - Rsa4096
                    type: string
                  mode:
                    description: "Disabled: nothing is encrypted, and every client may operate the cluster. Optional: nodes use mutual TLS, and clients TLS or plaintext. Required: clients must use TLS too. A change restarts the nodes one at a time, twice from or to Disabled. Omitted: Required for a new cluster of 0.27.0 or later, and otherwise status.tlsDefault."
                    enum:
                    - Disabled
                    - Optional
                    - Required
                    type: string
                  omitShortNames:
                    description: >-
                      Leave localhost, loopback addresses and names without .svc out of certificates,
                      for issuers that refuse them.
                    type: boolean
                type: object
                x-kubernetes-validations:
                - message: spec.tls.caSecretName and spec.tls.issuerRef cannot be combined
                  rule: "!has(self.caSecretName) || !has(self.issuerRef)"
              upgrade:
                default:
                  leaderEvictionTimeoutSeconds: 600
                  minReadySeconds: 10
                  onEvictionTimeout: Wait
                  strategy: RollingUpdate
                description: How the operator rolls out a new version, image or setting.
                properties:
                  leaderEvictionTimeoutSeconds:
                    default: 600
                    description: >-
                      How long to wait for a node's leaderships to move away before it restarts, in
                      seconds.
                    format: int32
                    maximum: 86400
                    minimum: 1
                    type: integer
                  maxNodes:
                    description: >-
                      Most nodes that get the new revision, so that you can check them first.
                      Defaults to all nodes.
                    format: int32
                    maximum: 256
                    minimum: 0
                    type: integer
                  minReadySeconds:
                    default: 10
                    description: >-
                      How long a restarted node must be ready before the next one restarts, in
                      seconds.
                    format: int32
                    maximum: 3600
                    minimum: 0
                    type: integer
                  onEvictionTimeout:
                    default: Wait
                    description: "What happens if they do not move away in time. Wait: the rollout waits and reports it. Proceed: the node restarts, and the groups that it still leads elect another leader."
                    enum:
                    - Wait
                    - Proceed
                    type: string
                  strategy:
                    default: RollingUpdate
                    description: "RollingUpdate: the operator restarts the nodes one at a time. OnDelete: a node is updated when you delete its pod."
                    enum:
                    - RollingUpdate
                    - OnDelete
                    type: string
                type: object
              version:
                description: >-
                  DtKV version to run, as MAJOR.MINOR.PATCH; usually that of the operator. Also
                  the image tag, unless `image` has a tag or digest. A change restarts the nodes one
                  at a time.
                maxLength: 64
                type: string
                x-kubernetes-validations:
                - message: spec.version must be a version like 1.2.3
                  rule: >-
                    self.matches('^(0|[1-9][0-9]*)[.](0|[1-9][0-9]*)[.](0|[1-9][0-9]*)(-[0-9A-Za-z][0-9A-Za-z.-]*)?$')
            required:
            - version
            type: object
            x-kubernetes-validations:
            - fieldPath: .nodes
              message: spec.nodes must be at least spec.groups.replicas
              rule: self.nodes >= self.groups.replicas
            - fieldPath: .autoscale
              message: >-
                spec.autoscale requires spec.rebalance.mode Automatic, because replicas must
                move to the new nodes
              rule: "!has(self.autoscale) || self.rebalance.mode == 'Automatic'"
          status:
            default:
              observedGeneration: -1
            description: "The observed state. No field is required, because two field managers write it: one writes the fields that are set once or only grow, the other the rest."
            properties:
              accessDefault:
                description: "Access mode while spec.access.mode is omitted: the last one that applied."
                enum:
                - "Off"
                - Log
                - Enforce
                type: string
              bootstrappedAt:
                description: When the first groups were created. Written once.
                format: date-time
                type: string
              clusterId:
                description: Unique id of the store. Written once.
                maxLength: 64
                type: string
              conditions:
                description: "Conditions: Ready, Available, Progressing, Degraded, Balanced, PlacementSatisfied, ScaleInBlocked, Bootstrapped, NodeNeeded, Intact, Valid, TlsReady, AccessReady, TrustPublished."
                items:
                  description: >-
                    Condition contains details for one aspect of the current state of this API
                    Resource.
                  properties:
                    lastTransitionTime:
                      description: >-
                        lastTransitionTime is the last time the condition transitioned from one status
                        to another. This should be when the underlying condition changed.  If that is not
                        known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: >-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      type: string
                    observedGeneration:
                      description: >-
                        observedGeneration represents the .metadata.generation that the condition was
                        set based upon. For instance, if .metadata.generation is currently 12, but the
                        .status.conditions[x].observedGeneration is 9, the condition is out of date with
                        respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: >-
                        reason contains a programmatic identifier indicating the reason for the
                        condition's last transition. Producers of specific condition types may define expected
                        values and meanings for this field, and whether the values are considered a
                        guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                maxItems: 20
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              diskFree:
                description: Free disk space of the node with the least, roughly.
                maxLength: 32
                type: string
              external:
                description: Addresses for clients outside the Kubernetes cluster.
                properties:
                  endpoints:
                    description: "Addresses for the first connection, as host:port, at most 3. One is enough: clients learn the others from the node."
                    items:
                      type: string
                    maxItems: 3
                    type: array
                  waitingFor:
                    description: What is still missing, if anything.
                    maxLength: 512
                    type: string
                type: object
              failedNodes:
                description: >-
                  Nodes that were created and removed without ever having served. After three of
                  them, the operator creates no more nodes until the specification changes.
                properties:
                  generation:
                    description: >-
                      Generation of the specification that they were created for. They do not count
                      for any other.
                    format: int64
                    type: integer
                  ids:
                    description: Ids of the most recent ones.
                    items:
                      format: int64
                      type: integer
                    maxItems: 32
                    type: array
                required:
                - generation
                - ids
                type: object
              groups:
                description: Numbers of groups by state.
                properties:
                  healthy:
                    default: 0
                    description: Groups that have as many replicas as specified, all of them up to date.
                    format: int32
                    type: integer
                  misplaced:
                    default: 0
                    description: Groups whose replicas are not spread over zones as specified.
                    format: int32
                    type: integer
                  summary:
                    default: ""
                    description: Fully replicated groups out of all groups, like "64/64".
                    maxLength: 32
                    type: string
                  total:
                    default: 0
                    description: Number of groups.
                    format: int32
                    type: integer
                  underReplicated:
                    default: 0
                    description: Groups that serve with fewer replicas than specified.
                    format: int32
                    type: integer
                  unhealthy:
                    description: Ids of groups that are not healthy, the first 32.
                    items:
                      format: int64
                      type: integer
                    maxItems: 32
                    type: array
                  withoutQuorum:
                    default: 0
                    description: Groups that cannot serve because a majority of their replicas is missing.
                    format: int32
                    type: integer
                type: object
              groupsMade:
                description: >-
                  Number of groups created so far; their ids start at 1. It only grows, because a
                  group is created once.
                format: int32
                minimum: 0
                type: integer
              layout:
                description: >-
                  Input for the layout of the groups that are being created. It stays until all
                  of them exist, so that a new operator computes the same layout.
                properties:
                  enforcement:
                    default: Preferred
                    description: Value of spec.placement.enforcement when the layout was computed.
                    enum:
                    - Preferred
                    - Required
                    type: string
                  first:
                    description: Id of the first group.
                    format: int32
                    minimum: 1
                    type: integer
                  hash:
                    description: Hash of the layout.
                    maxLength: 64
                    type: string
                  last:
                    description: Id of the last group.
                    format: int32
                    minimum: 1
                    type: integer
                  nodes:
                    description: Nodes that get the groups.
                    items:
                      description: A node that gets new groups, with its load before them.
                      properties:
                        leaders:
                          description: Groups that the node led.
                          format: int32
                          minimum: 0
                          type: integer
                        node:
                          description: Id of the node.
                          format: int64
                          minimum: 1
                          type: integer
                        replicas:
                          description: Replicas on the node.
                          format: int32
                          minimum: 0
                          type: integer
                        zone:
                          description: Zone of the node.
                          maxLength: 63
                          minLength: 1
                          type: string
                      required:
                      - leaders
                      - node
                      - replicas
                      type: object
                    maxItems: 256
                    type: array
                    x-kubernetes-list-map-keys:
                    - node
                    x-kubernetes-list-type: map
                  replicas:
                    description: Voters of each group.
                    format: int32
                    maximum: 7
                    minimum: 1
                    type: integer
                required:
                - first
                - hash
                - last
                - nodes
                - replicas
                type: object
              memoryFree:
                description: >-
                  Memory that the node with the least has left for data, roughly. Missing without
                  a limit.
                maxLength: 32
                type: string
              moves:
                description: Replicas that are being moved.
                items:
                  description: A replica that is being moved.
                  properties:
                    add:
                      description: Node that gets a replica.
                      format: int64
                      type: integer
                    group:
                      description: Id of the group.
                      format: int64
                      type: integer
                    phase:
                      description: "Current phase: AddLearner, CatchUp, Change or Destroy."
                      maxLength: 64
                      type: string
                    reason:
                      description: "Reason for the move: Repair, Drain, Zones, Balance, Resize, ..."
                      maxLength: 64
                      type: string
                    remove:
                      description: Node that loses its replica.
                      format: int64
                      type: integer
                    since:
                      description: Start time of the move.
                      format: date-time
                      type: string
                  required:
                  - group
                  - phase
                  - reason
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - group
                x-kubernetes-list-type: map
              nextNodeId:
                description: Id of the next node. It only grows, because an id is never reused.
                format: int64
                minimum: 1
                type: integer
              nodes:
                description: Number of nodes.
                format: int32
                type: integer
              observedGeneration:
                default: -1
                description: >-
                  Generation of the specification that this status describes; -1 before the
                  operator has seen the cluster.
                format: int64
                type: integer
              operation:
                description: Current operation of the operator.
                properties:
                  kind:
                    description: >-
                      Frozen, Bootstrapping, Repairing, Replacing, Moving, Draining, ScalingOut,
                      AddingGroups, ChangingReplicas, RepairingZones, RollingUpdate, Rebalancing,
                      BalancingLeaders, ...
                    maxLength: 64
                    type: string
                  since:
                    description: Start time of this step.
                    format: date-time
                    type: string
                  step:
                    description: Current step of the operation.
                    maxLength: 512
                    type: string
                  waitingFor:
                    description: What the operation is waiting for, if anything.
                    maxLength: 512
                    type: string
                required:
                - kind
                type: object
              operatorEpoch:
                description: >-
                  Number of the current leadership among operators. It only grows; nodes refuse
                  an operator with a lower one.
                format: int64
                minimum: 0
                type: integer
              progress:
                description: When unfinished work last made progress. It counts as stalled ten minutes later.
                properties:
                  since:
                    description: When it reached this state.
                    format: date-time
                    type: string
                  state:
                    description: Hash of the state that the work has reached.
                    maxLength: 16
                    type: string
                required:
                - since
                - state
                type: object
              readyNodes:
                description: Nodes that serve.
                format: int32
                type: integer
              restoringFrom:
                description: >-
                  The backup that is being restored, once the cluster has a part of it. Then
                  spec.bootstrap cannot name another.
                maxLength: 256
                type: string
              selector:
                description: Label selector for the pods of the nodes.
                maxLength: 512
                type: string
              servingGroups:
                description: >-
                  Groups with a leader, out of all groups, like "64/64"; "?/64" if the operator
                  cannot ask the nodes.
                maxLength: 32
                type: string
              tlsDefault:
                description: "TLS mode while spec.tls.mode is omitted: the last one that applied."
                enum:
                - Disabled
                - Optional
                - Required
                type: string
              tlsStage:
                description: What the ports of a node accept.
                enum:
                - Plaintext
                - Mixed
                - Peers
                - Required
                type: string
              updateRevision:
                description: Hash of the specification that pods are created from.
                maxLength: 64
                type: string
              updatedNodes:
                description: Nodes that have the new revision.
                format: int32
                type: integer
              version:
                description: Version that all nodes have reached. During an update, the old one.
                maxLength: 64
                type: string
              volumeSize:
                description: >-
                  Size of the smallest volume of a node. If volumes could not grow to
                  spec.storage.size, it can be set back down to this.
                maxLength: 32
                type: string
            type: object
        required:
        - spec
        title: DtKvCluster
        type: object
        x-kubernetes-validations:
        - message: "the name of a DtKvCluster must have at most 40 characters: lower case letters, digits and '-', starting with a letter"
          rule: >-
            size(self.metadata.name) <= 40 &&
            self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - message: the name of a DtKvCluster must not end in -peers or -config
          rule: "!self.metadata.name.endsWith('-peers') && !self.metadata.name.endsWith('-config')"
        - message: status.clusterId cannot be changed once it is set
          rule: "!has(oldSelf.status) || !has(oldSelf.status.clusterId) || (has(self.status) && has(self.status.clusterId) && self.status.clusterId == oldSelf.status.clusterId)"
        - message: status.bootstrappedAt cannot be changed once it is set
          rule: "!has(oldSelf.status) || !has(oldSelf.status.bootstrappedAt) || (has(self.status) && has(self.status.bootstrappedAt) && self.status.bootstrappedAt == oldSelf.status.bootstrappedAt)"
        - message: status.nextNodeId cannot decrease
          rule: "!has(oldSelf.status) || !has(oldSelf.status.nextNodeId) || (has(self.status) && has(self.status.nextNodeId) && self.status.nextNodeId >= oldSelf.status.nextNodeId)"
        - message: status.operatorEpoch cannot decrease
          rule: "!has(oldSelf.status) || !has(oldSelf.status.operatorEpoch) || (has(self.status) && has(self.status.operatorEpoch) && self.status.operatorEpoch >= oldSelf.status.operatorEpoch)"
        - message: status.groupsMade cannot decrease
          rule: "!has(oldSelf.status) || !has(oldSelf.status.groupsMade) || (has(self.status) && has(self.status.groupsMade) && self.status.groupsMade >= oldSelf.status.groupsMade)"
        - message: status.layout cannot be changed until its groups exist
          rule: "!has(oldSelf.status) || !has(oldSelf.status.layout) || (has(self.status) && (has(self.status.layout) ? self.status.layout == oldSelf.status.layout : has(self.status.groupsMade) && self.status.groupsMade >= oldSelf.status.layout.last))"
        - message: >-
            spec.bootstrap cannot name another backup while the first groups are being
            stored, and afterwards only none or an optional one; create a new cluster
          rule: "(has(self.spec.bootstrap) ? (has(oldSelf.spec.bootstrap) && self.spec.bootstrap.backup.from.url == oldSelf.spec.bootstrap.backup.from.url && self.spec.bootstrap.backup.id == oldSelf.spec.bootstrap.backup.id && (has(self.spec.bootstrap.backup.copy) && self.spec.bootstrap.backup.copy) == (has(oldSelf.spec.bootstrap.backup.copy) && oldSelf.spec.bootstrap.backup.copy) && (has(self.spec.bootstrap.backup.optional) && self.spec.bootstrap.backup.optional) == (has(oldSelf.spec.bootstrap.backup.optional) && oldSelf.spec.bootstrap.backup.optional)) : !has(oldSelf.spec.bootstrap)) || !has(oldSelf.status) || (has(oldSelf.status.bootstrappedAt) ? (!has(self.spec.bootstrap) || (has(self.spec.bootstrap.backup.optional) && self.spec.bootstrap.backup.optional)) : (!has(oldSelf.status.restoringFrom) && !has(oldSelf.status.layout)))"
        - fieldPath: .spec.groups.count
          message: "spec.groups.count can only grow: existing groups (status.groupsMade) cannot be removed"
          rule: >-
            self.spec.groups.count >= oldSelf.spec.groups.count || (has(oldSelf.status) &&
            has(oldSelf.status.groupsMade) && self.spec.groups.count >=
            oldSelf.status.groupsMade && (!has(oldSelf.status.layout) || self.spec.groups.count >=
            oldSelf.status.layout.last))
        - fieldPath: .spec.storage.size
          message: "spec.storage.size can only grow: volumes cannot shrink below their current size (status.volumeSize)"
          rule: "!has(oldSelf.status) || !has(oldSelf.status.bootstrappedAt) || !isQuantity(string(self.spec.storage.size)) || quantity(string(self.spec.storage.size)).compareTo(quantity(string(oldSelf.spec.storage.size))) >= 0 || (has(oldSelf.status.volumeSize) && isQuantity(oldSelf.status.volumeSize) && quantity(string(self.spec.storage.size)).compareTo(quantity(oldSelf.status.volumeSize)) >= 0)"
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.nodes
        statusReplicasPath: .status.nodes
      status: {}
