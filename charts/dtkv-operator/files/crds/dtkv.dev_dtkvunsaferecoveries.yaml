apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: dtkvunsaferecoveries.dtkv.dev
spec:
  group: dtkv.dev
  names:
    categories:
    - dtkv-all
    kind: DtKvUnsafeRecovery
    plural: dtkvunsaferecoveries
    singular: dtkvunsaferecovery
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Cluster to recover
      jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - description: Current phase
      jsonPath: .status.phase
      name: Phase
      type: string
    - description: Hash of the proposal
      jsonPath: .status.proposal.hash
      name: Proposal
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
        description: >-
          Revives groups without a quorum from a surviving replica, which can lose
          acknowledged writes. The operator proposes it, and a user approves it by its hash.
        properties:
          spec:
            description: Which nodes are lost, and which loss of data is approved.
            properties:
              approvedProposal:
                description: >-
                  Hash of the approved proposal, from status.proposal.hash. If a group changes
                  before the recovery begins, the proposal gets another hash and nothing happens.
                maxLength: 64
                minLength: 1
                type: string
              clusterRef:
                description: Cluster to recover.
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
              lostNodes:
                description: Ids of all nodes whose volumes are lost for good.
                items:
                  format: int64
                  minimum: 1
                  type: integer
                maxItems: 256
                minItems: 1
                type: array
                x-kubernetes-list-type: set
            required:
            - clusterRef
            - lostNodes
            type: object
          status:
            default:
              observedGeneration: -1
            description: The observed state of the recovery.
            properties:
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
              message:
                description: The result, or what the recovery is waiting for.
                type: string
              observedGeneration:
                description: Generation of the specification that this status describes.
                format: int64
                type: integer
              phase:
                description: Phase of a recovery.
                enum:
                - Pending
                - ProposalReady
                - Running
                - Completed
                type: string
              proposal:
                description: What would be given up. After the approval it stays as a record.
                properties:
                  groups:
                    description: The groups, at most 1000. Any others need another recovery afterwards.
                    items:
                      description: How one group continues.
                      properties:
                        generation:
                          description: The generation of the group that ends.
                          type: string
                        givenUp:
                          description: What is given up, in words.
                          type: string
                        group:
                          description: Id of the group.
                          format: int64
                          type: integer
                        lastIndex:
                          description: Index of that entry.
                          format: int64
                          type: integer
                        lastTerm:
                          description: Term of the last entry of that replica.
                          format: int64
                          type: integer
                        node:
                          description: Node whose replica it continues from.
                          format: int64
                          type: integer
                        revived:
                          description: Whether it has happened.
                          type: boolean
                      required:
                      - generation
                      - givenUp
                      - group
                      - lastIndex
                      - lastTerm
                      - node
                      - revived
                      type: object
                    maxItems: 1000
                    type: array
                  hash:
                    description: Hash to copy to spec.approvedProposal.
                    type: string
                required:
                - groups
                - hash
                type: object
            type: object
        required:
        - spec
        title: DtKvUnsafeRecovery
        type: object
        x-kubernetes-validations:
        - message: >-
            a DtKvUnsafeRecovery cannot be changed once it has begun; delete it and create
            another one
          rule: "!has(oldSelf.status) || !has(oldSelf.status.phase) || !(oldSelf.status.phase in ['Running', 'Completed']) || self.spec == oldSelf.spec"
    served: true
    storage: true
    subresources:
      status: {}
