apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: dtkvbackups.dtkv.dev
spec:
  group: dtkv.dev
  names:
    categories:
    - dtkv-all
    kind: DtKvBackup
    plural: dtkvbackups
    shortNames:
    - dtkvb
    singular: dtkvbackup
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Cluster to back up
      jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - description: Current phase
      jsonPath: .status.phase
      name: Phase
      type: string
    - description: Id for a restore
      jsonPath: .status.id
      name: Id
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Result or obstacle
      jsonPath: .status.message
      name: Message
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: One backup of a DtKvCluster. Deleting the object deletes no data.
        properties:
          spec:
            description: What to back up, and where to. Immutable.
            properties:
              clusterRef:
                description: Cluster to back up.
                properties:
                  name:
                    description: Name of the DtKvCluster.
                    maxLength: 40
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              groups:
                description: Ids of the groups to back up. Defaults to all.
                items:
                  format: int32
                  minimum: 1
                  type: integer
                maxItems: 256
                type: array
              keep:
                description: >-
                  After a success, removes all other backups of this cluster at this URL that no
                  rule keeps. By default none is removed.
                minProperties: 1
                properties:
                  days:
                    description: Keeps the backups of this many days.
                    format: int32
                    maximum: 36500
                    minimum: 1
                    type: integer
                  last:
                    description: Keeps this many of the newest backups.
                    format: int32
                    minimum: 1
                    type: integer
                type: object
              rate:
                description: >-
                  Most bytes to read in a second, like 50MiB. Defaults to that of `dtkv backup
                  create`.
                maxLength: 16
                pattern: ^[1-9][0-9]*[KMG]iB$
                type: string
              to:
                description: Where the backup goes.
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
            required:
            - clusterRef
            - to
            type: object
            x-kubernetes-validations:
            - message: the spec of a DtKvBackup cannot be changed
              rule: self == oldSelf
            - message: spec.keep requires a backup of all groups
              rule: "!has(self.keep) || !has(self.groups) || size(self.groups) == 0"
          status:
            default:
              observedGeneration: -1
            description: The observed state of the backup.
            properties:
              attempts:
                description: Pods that were created for it.
                format: int32
                type: integer
              bytes:
                description: Its size in bytes.
                format: int64
                type: integer
              conditions:
                description: "Conditions: Ready and Stalled."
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
              endedAt:
                description: When that attempt ended.
                format: date-time
                type: string
              groups:
                description: Number of groups in it.
                format: int32
                type: integer
              id:
                description: >-
                  Its folder below the URL, as CLUSTER_ID/BACKUP_ID; the value for
                  spec.bootstrap.backup.id of a new cluster.
                type: string
              manifestSha256:
                description: SHA-256 of its manifest, which has the checksums of all parts.
                type: string
              message:
                description: The result, or what the backup is waiting for.
                type: string
              observedGeneration:
                description: Generation of the specification that this status describes.
                format: int64
                type: integer
              phase:
                description: Phase of a backup.
                enum:
                - Pending
                - Running
                - Completed
                - Failed
                type: string
              pod:
                description: The latest of them. Its log shows the progress.
                type: string
              restoredAt:
                description: When it passed a restore test.
                format: date-time
                type: string
              startedAt:
                description: >-
                  When that pod was created. The backup has every write that was acknowledged
                  before.
                format: date-time
                type: string
            type: object
        required:
        - spec
        title: DtKvBackup
        type: object
        x-kubernetes-validations:
        - message: "the name of a DtKvBackup must have at most 200 characters: lower case letters, digits and '-', starting with a letter"
          rule: >-
            size(self.metadata.name) <= 200 &&
            self.metadata.name.matches('^[a-z][-a-z0-9]*$')
    served: true
    storage: true
    subresources:
      status: {}
