apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: dtkvbackupschedules.dtkv.dev
spec:
  group: dtkv.dev
  names:
    categories:
    - dtkv-all
    kind: DtKvBackupSchedule
    plural: dtkvbackupschedules
    shortNames:
    - dtkvbs
    singular: dtkvbackupschedule
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Cluster to back up
      jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - description: When backups begin
      jsonPath: .spec.schedule
      name: Schedule
      type: string
    - description: Age of the newest backup
      jsonPath: .status.lastSuccessAt
      name: Success
      type: date
    - description: The latest restore test
      jsonPath: .status.lastRestoreTest
      name: Test
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: What is wrong
      jsonPath: .status.message
      name: Message
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          Regular backups of a DtKvCluster. The first one begins at once. Deleting the
          object deletes no data.
        properties:
          spec:
            description: When to back up, where to, and what to keep.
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
                x-kubernetes-validations:
                - message: spec.clusterRef cannot be changed
                  rule: self == oldSelf
              keep:
                description: >-
                  After each success, removes all backups of this cluster at this URL that no
                  rule keeps, whatever has made them. By default none is removed.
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
              restoreTest:
                description: >-
                  Regularly restores the newest backup into a temporary cluster of one node,
                  which needs room for all data.
                properties:
                  every:
                    description: Time between two tests, in days or hours, like 7d or 12h.
                    pattern: ^[1-9][0-9]{0,3}[dh]$
                    type: string
                  resources:
                    description: CPU and memory of the node. Defaults to those of a node of the cluster.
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
                  storageClassName:
                    description: >-
                      Its storage class, which should delete released volumes. Defaults to that of
                      the cluster.
                    maxLength: 253
                    minLength: 1
                    type: string
                  storageSize:
                    description: Size of the node's volume. Defaults to that of a node of the cluster.
                    x-kubernetes-int-or-string: true
                required:
                - every
                type: object
              schedule:
                description: >-
                  When backups begin, in the format of cron, like "0 3 * * *" or "@hourly". One
                  backup makes up for all missed times.
                maxLength: 128
                type: string
                x-kubernetes-validations:
                - message: >-
                    spec.schedule must have five fields, like 0 3 * * *, or be @hourly, @daily,
                    @weekly or @monthly
                  rule: self.matches('^(@(hourly|daily|weekly|monthly)|[^ ]+( +[^ ]+){4})$')
              suspended:
                default: false
                description: Begins no more backups and restore tests; running ones finish.
                type: boolean
              timeZone:
                description: Time zone of the schedule, like Europe/Berlin. Defaults to UTC.
                maxLength: 64
                minLength: 1
                type: string
              to:
                description: Where the backups go.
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
            - schedule
            - to
            type: object
          status:
            default:
              observedGeneration: -1
            description: The observed state of the schedule.
            properties:
              active:
                description: The DtKvBackup that has not ended yet.
                type: string
              conditions:
                description: "Conditions: Ready, Stalled and Degraded."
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
              failuresInRow:
                description: Backups that have failed since then.
                format: int32
                type: integer
              lastRestoreTest:
                description: The result of a restore test.
                enum:
                - Passed
                - Failed
                type: string
              lastRestoreTestAt:
                description: When that test ended.
                format: date-time
                type: string
              lastRestoreTestError:
                description: Why it failed.
                type: string
              lastScheduledAt:
                description: When the latest DtKvBackup was created.
                format: date-time
                type: string
              lastSuccessAt:
                description: When a backup last completed.
                format: date-time
                type: string
              message:
                description: What is wrong with the schedule or its latest backup.
                type: string
              nextAt:
                description: When the next one is due.
                format: date-time
                type: string
              observedGeneration:
                description: Generation of the specification that this status describes.
                format: int64
                type: integer
              restoredAt:
                description: When a restore test last passed.
                format: date-time
                type: string
              testing:
                description: The DtKvBackup whose restore test is running.
                type: string
            type: object
        required:
        - spec
        title: DtKvBackupSchedule
        type: object
        x-kubernetes-validations:
        - message: "the name of a DtKvBackupSchedule must have at most 63 characters: lower case letters, digits and '-', starting with a letter"
          rule: >-
            size(self.metadata.name) <= 63 &&
            self.metadata.name.matches('^[a-z][-a-z0-9]*$')
    served: true
    storage: true
    subresources:
      status: {}
