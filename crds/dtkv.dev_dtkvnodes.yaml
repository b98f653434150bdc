apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: dtkvnodes.dtkv.dev
spec:
  group: dtkv.dev
  names:
    categories:
    - dtkv-all
    kind: DtKvNode
    plural: dtkvnodes
    shortNames:
    - dtkvn
    singular: dtkvnode
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Cluster of the node
      jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - description: State of the node
      jsonPath: .status.state
      name: State
      type: string
    - description: Zone that the node is bound to
      jsonPath: .spec.zone
      name: Zone
      type: string
    - description: Voting replicas on the node
      jsonPath: .status.hostedVoters
      name: Voters
      type: integer
    - description: Groups that the node leads
      jsonPath: .status.leaders
      name: Leaders
      type: integer
    - description: Whether its groups move to other nodes
      jsonPath: .spec.offline
      name: Offline
      type: boolean
    - description: Whether the node serves
      jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "One node of a DtKvCluster: a pod and its volume, with an id that is never reused. Managed by the operator."
        properties:
          spec:
            description: The desired state of the node.
            properties:
              clusterRef:
                description: Cluster of the node.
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
              evictLeaders:
                default: false
                description: Keeps leaderships on other nodes while it is set.
                type: boolean
              nodeId:
                description: >-
                  Id of the node in its store. It is never reused, not even after the node is
                  removed.
                format: int64
                minimum: 1
                type: integer
                x-kubernetes-validations:
                - message: spec.nodeId cannot be changed
                  rule: self == oldSelf
              offline:
                default: false
                description: Moves all groups to other nodes. Unsetting it cancels this.
                type: boolean
              replaces:
                description: >-
                  Id of the node that this one replaces, because it is lost or has an earlier
                  storage class.
                format: int64
                minimum: 1
                type: integer
              replicas:
                default: 1
                description: Always 1. Pod disruption budgets use it to count the expected pods.
                format: int32
                maximum: 1
                minimum: 1
                type: integer
              zone:
                description: >-
                  Zone that the node is bound to, once it is known. The operator changes it if
                  the volume is in another zone, or if an empty node cannot run in this one.
                maxLength: 63
                minLength: 1
                type: string
            required:
            - clusterRef
            - nodeId
            type: object
            x-kubernetes-validations:
            - fieldPath: .zone
              message: spec.zone cannot be removed once it is set
              rule: "!has(oldSelf.zone) || has(self.zone)"
            - fieldPath: .replaces
              message: spec.replaces cannot be changed
              rule: >-
                has(self.replaces) == has(oldSelf.replaces) && (!has(self.replaces) ||
                self.replaces == oldSelf.replaces)
            - fieldPath: .replaces
              message: spec.replaces must be the id of an older node
              rule: "!has(self.replaces) || self.replaces < self.nodeId"
          status:
            default:
              observedGeneration: -1
            description: The observed state of the node.
            properties:
              conditions:
                description: "Conditions: Ready, Served, LeadersEvicted, Drained, Synced and, after a kill for memory, OOMKilled."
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
              externalAddress:
                description: Address for clients outside the Kubernetes cluster, as host:port.
                maxLength: 300
                type: string
              groups:
                description: Groups with a replica on the node, the first 256.
                items:
                  description: A group that has a replica on the node.
                  properties:
                    id:
                      description: Id of the group.
                      format: int64
                      type: integer
                    role:
                      description: Voter or Learner.
                      enum:
                      - Voter
                      - Learner
                      type: string
                  required:
                  - id
                  - role
                  type: object
                maxItems: 256
                type: array
                x-kubernetes-list-map-keys:
                - id
                x-kubernetes-list-type: map
              hostedLearners:
                description: Groups in which the node is a learner.
                format: int32
                type: integer
              hostedVoters:
                description: Groups in which the node is a voter.
                format: int32
                type: integer
              incarnation:
                description: >-
                  Random id that the node wrote to its empty disk. Written once, so that a disk
                  that was emptied is noticed.
                maxLength: 64
                type: string
              leaders:
                description: Groups that the node leads.
                format: int32
                type: integer
              observedGeneration:
                description: Generation of the specification that this status describes.
                format: int64
                type: integer
              podUid:
                description: UID of its pod.
                maxLength: 64
                type: string
              replicas:
                description: "Pods of the node: 0 or 1."
                format: int32
                type: integer
              revision:
                description: Revision of its pod.
                maxLength: 64
                type: string
              selector:
                description: Label selector for its pod.
                maxLength: 512
                type: string
              state:
                description: What a node is doing.
                enum:
                - Joining
                - Serving
                - Draining
                - Drained
                - Down
                - Lost
                type: string
              version:
                description: Version that the node runs.
                maxLength: 64
                type: string
              volumeUid:
                description: UID of its volume claim.
                maxLength: 64
                type: string
            type: object
        required:
        - spec
        title: DtKvNode
        type: object
        x-kubernetes-validations:
        - message: the name of a DtKvNode must be the name of its cluster, '-' and its id
          rule: >-
            self.metadata.name.startsWith(self.spec.clusterRef.name + '-') &&
            !self.metadata.name.startsWith(self.spec.clusterRef.name + '-0') &&
            int(self.metadata.name.substring(size(self.spec.clusterRef.name) + 1)) == self.spec.nodeId
        - message: status.incarnation cannot be changed once it is set
          rule: "!has(oldSelf.status) || !has(oldSelf.status.incarnation) || (has(self.status) && has(self.status.incarnation) && self.status.incarnation == oldSelf.status.incarnation)"
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
