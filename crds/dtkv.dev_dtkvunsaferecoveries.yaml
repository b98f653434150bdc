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
            description: The observed state of the recovery.
            properties:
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
