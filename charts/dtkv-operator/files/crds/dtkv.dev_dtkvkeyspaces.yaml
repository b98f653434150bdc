apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: dtkvkeyspaces.dtkv.dev
spec:
  group: dtkv.dev
  names:
    categories:
    - dtkv-all
    kind: DtKvKeyspace
    plural: dtkvkeyspaces
    shortNames:
    - dtkvk
    singular: dtkvkeyspace
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Cluster that stores the keys
      jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - description: Whether pods can use the keyspace as specified
      jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - description: Shards that the keyspace has
      jsonPath: .status.shards
      name: Shards
      type: integer
    - description: Size of the data, and the quota
      jsonPath: .status.usage
      name: Usage
      type: string
    - description: Age and size of the history
      jsonPath: .status.history.usage
      name: History
      priority: 1
      type: string
    - description: Whether the cluster refuses clients without rights
      jsonPath: .status.enforced
      name: Enforced
      type: boolean
    - description: Why the keyspace is ready or not ready
      jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - description: How to connect, or what to do
      jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          The keyspace NAMESPACE.NAME in a DtKvCluster. Pods connect with the ConfigMap
          NAME-dtkv. Deleting the object withdraws its rights and keeps the data.
        properties:
          spec:
            description: The desired keyspace.
            properties:
              access:
                description: >-
                  Rights of ServiceAccounts in this namespace. Without any, only DtKvAccess
                  objects admit clients.
                items:
                  description: What one ServiceAccount may do in a keyspace.
                  properties:
                    prefix:
                      description: A key. The rule is for it and all keys below it. Defaults to every key.
                      maxLength: 256
                      type: string
                    serviceAccount:
                      description: >-
                        Name of a ServiceAccount in the namespace of this object, or "*" for all of
                        them, which requires version 0.27.0.
                      maxLength: 253
                      minLength: 1
                      type: string
                    verbs:
                      description: "read: get, list and watch. write: put, remove, mkdir, TTLs and locks."
                      items:
                        description: What a rule allows in a keyspace.
                        enum:
                        - read
                        - write
                        type: string
                      maxItems: 2
                      minItems: 1
                      type: array
                  required:
                  - serviceAccount
                  - verbs
                  type: object
                maxItems: 32
                type: array
              clusterRef:
                description: >-
                  Cluster that stores the keys. Its spec.keyspaces must list the namespace of
                  this object. Immutable.
                properties:
                  name:
                    description: Name of the DtKvCluster.
                    maxLength: 40
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                  namespace:
                    description: Its namespace. Defaults to that of this object.
                    maxLength: 63
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                required:
                - name
                type: object
                x-kubernetes-validations:
                - message: spec.clusterRef cannot be changed
                  rule: self == oldSelf
              destroy:
                description: >-
                  Set it to the name of this object to DELETE ALL DATA of the keyspace. Removing
                  it afterwards creates an empty one.
                maxLength: 253
                type: string
              history:
                description: >-
                  Keeps who has changed what, and the earlier values. Lower limits erase changes.
                  Without this field, a history stays as it is.
                properties:
                  age:
                    description: >-
                      How long changes are kept, in days, hours, minutes or seconds, like 90d or 12h.
                      "off", in quotes, ERASES THE HISTORY and turns it off.
                    maxLength: 16
                    type: string
                  refuseUnrecoverableRemoves:
                    description: >-
                      Whether a recursive remove that the history cannot hold is refused, unless the
                      call says `unrecoverable`. A new history refuses them. Removing the field changes
                      nothing.
                    type: boolean
                  size:
                    description: >-
                      Limit for its size, from 64Ki to 1Gi. Defaults to 64Mi. It is outside the
                      quota, and at most a quarter of it.
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                required:
                - age
                type: object
                x-kubernetes-validations:
                - fieldPath: .age
                  message: >-
                    spec.history.age must be a number from 1 to 9999 and one of d, h, m and s, like
                    90d, or off
                  rule: self.age.matches('^([1-9][0-9]{0,3}[dhms]|off)$')
                - fieldPath: .size
                  message: spec.history.size must be a quantity from 64Ki to 1Gi, like 256Mi
                  rule: "!has(self.size) || (isQuantity(string(self.size)) && quantity(string(self.size)).compareTo(quantity('64Ki')) >= 0 && quantity(string(self.size)).compareTo(quantity('1Gi')) <= 0)"
              maxShards:
                description: >-
                  Lets the operator split shards that are too large or too busy, until there are
                  this many. Only the shards that exist count against the allowance. Requires
                  partitionDepth.
                format: int32
                maximum: 64
                minimum: 1
                type: integer
              partitionDepth:
                default: 0
                description: >-
                  Number of leading segments of a key that form its partition, like 2 for
                  cart.alice.book and cart.alice.pen. A transaction stays within one partition. 0 makes
                  the whole keyspace one partition. Immutable.
                format: int32
                maximum: 8
                minimum: 0
                type: integer
                x-kubernetes-validations:
                - message: spec.partitionDepth cannot be changed; create another keyspace and copy the keys
                  rule: self == oldSelf
              quota:
                description: >-
                  Size of the data at which the keyspace refuses growth, like 8Gi. Required if
                  the namespace's allowance has a quota.
                maxLength: 32
                x-kubernetes-int-or-string: true
              rateLimits:
                description: >-
                  How fast clients may call each node. A limit that is left out is the default of
                  the namespace's allowance, or else its maximum, or else there is none. Requires
                  nodes later than 0.25.0.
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
              shards:
                default: 1
                description: >-
                  Least number of Raft groups that share the partitions. More than one requires
                  partitionDepth. If it is raised, shards split while they serve. They never merge.
                format: int32
                maximum: 64
                minimum: 1
                type: integer
            required:
            - clusterRef
            type: object
            x-kubernetes-validations:
            - fieldPath: .partitionDepth
              message: "more than one shard requires spec.partitionDepth: the number of leading segments that keep keys together, like 2 for cart.alice.book and cart.alice.pen"
              rule: >-
                (self.shards <= 1 && (!has(self.maxShards) || self.maxShards <= 1)) ||
                self.partitionDepth > 0
            - fieldPath: .maxShards
              message: spec.maxShards must be at least spec.shards
              rule: "!has(self.maxShards) || self.maxShards >= self.shards"
            - fieldPath: .quota
              message: spec.quota must be a quantity of at least 1Ki, like 8Gi
              rule: "!has(self.quota) || (isQuantity(string(self.quota)) && quantity(string(self.quota)).compareTo(quantity('1Ki')) >= 0)"
            - fieldPath: .rateLimits.bytesPerSecond
              message: spec.rateLimits.bytesPerSecond must be a quantity of at least 1Ki, like 10Mi
              rule: "!has(self.rateLimits) || !has(self.rateLimits.bytesPerSecond) || (isQuantity(string(self.rateLimits.bytesPerSecond)) && quantity(string(self.rateLimits.bytesPerSecond)).compareTo(quantity('1Ki')) >= 0)"
          status:
            default:
              observedGeneration: -1
            description: The observed state of a keyspace.
            properties:
              conditions:
                description: "Conditions: Ready, Stalled, RulesEnforced, WithinQuota if there is a quota, and Restored (false) if the keyspace began empty in a cluster that was just restored."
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
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              configMap:
                description: Name of the ConfigMap for pods, once it is written.
                type: string
              enforced:
                description: >-
                  Whether the cluster enforces access rules. If not, all its clients can read and
                  write this keyspace.
                type: boolean
              growth:
                description: Why the keyspace is splitting or has last split, or why it does not.
                type: string
              history:
                description: The history, if the keyspace keeps one.
                properties:
                  age:
                    description: The age that is in force.
                    type: string
                  cutShort:
                    description: >-
                      Whether the size ends the history before half of its age. Raise
                      spec.history.size, and spec.quota if it limits that.
                    type: boolean
                  horizon:
                    description: >-
                      The earliest moment that can be read. It is updated when it has moved by 3 % of
                      the time since then.
                    format: date-time
                    type: string
                  sizeBytes:
                    description: The size that is in force, after the default and the quota.
                    format: int64
                    type: integer
                  usage:
                    description: The age, the usage and the size as text.
                    type: string
                  usedBytes:
                    description: Size in all shards. It is updated when it has changed by 3 %.
                    format: int64
                    type: integer
                required:
                - age
                - cutShort
                - sizeBytes
                - usage
                - usedBytes
                type: object
              keyspace:
                description: Name of the keyspace in the store.
                type: string
              observedGeneration:
                description: Generation of the specification that this status describes.
                format: int64
                type: integer
              podSpec:
                description: What the spec of a pod needs to use the keyspace, as YAML.
                type: string
              quotaBytes:
                description: The quota that is in force.
                format: int64
                type: integer
              rateLimits:
                description: >-
                  The rate limits that are in force, after the default and the maximum of the
                  allowance.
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
              servingShards:
                description: Shards with a leader.
                format: int32
                type: integer
              shards:
                description: Number of shards.
                format: int32
                type: integer
              usage:
                description: Both as text.
                type: string
              usedBytes:
                description: >-
                  Size of the data in all shards. It is updated when it has changed by 3 %, or
                  crosses the quota.
                format: int64
                type: integer
            type: object
        required:
        - spec
        title: DtKvKeyspace
        type: object
        x-kubernetes-validations:
        - message: the name of a DtKvKeyspace must have at most 63 characters
          rule: size(self.metadata.name) <= 63
        - fieldPath: .spec.destroy
          message: >-
            spec.destroy deletes all data of the keyspace; to confirm that, set it to the
            name of this object
          rule: "!has(self.spec.destroy) || self.spec.destroy == self.metadata.name"
    served: true
    storage: true
    subresources:
      status: {}
