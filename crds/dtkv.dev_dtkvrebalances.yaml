apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: dtkvrebalances.dtkv.dev
spec:
  group: dtkv.dev
  names:
    categories:
    - dtkv-all
    kind: DtKvRebalance
    plural: dtkvrebalances
    shortNames:
    - dtkvr
    singular: dtkvrebalance
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Cluster to rebalance
      jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - description: What the rebalance moves
      jsonPath: .spec.mode
      name: Mode
      type: string
    - description: Current phase
      jsonPath: .status.phase
      name: Phase
      type: string
    - description: Hash of the proposal, for approval
      jsonPath: .status.proposal.hash
      name: Proposal
      type: string
    - description: Moves in the proposal
      jsonPath: .status.proposal.moves
      name: Moves
      type: integer
    - description: Moves started so far
      jsonPath: .status.done
      name: Done
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          A plan of moves for a DtKvCluster. The operator proposes it, a user approves it
          by its hash, and the operator carries it out.
        properties:
          spec:
            description: What to move, and whether it needs approval.
            properties:
              approval:
                default: Manual
                description: "Manual: the operator carries the proposal out once approvedProposal contains its hash. Automatic: at once."
                enum:
                - Automatic
                - Manual
                type: string
                x-kubernetes-validations:
                - message: spec.approval cannot be changed
                  rule: self == oldSelf
              approvedProposal:
                description: >-
                  Hash of the approved proposal, from status.proposal.hash. The hash covers how
                  many replicas each node loses and gets, or how many leaderships if no replica
                  moves. If these numbers change before the plan starts, it is not carried out. The
                  operator may choose other groups than those shown.
                maxLength: 64
                minLength: 1
                type: string
              clusterRef:
                description: Cluster to rebalance.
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
              maxConcurrentMoves:
                description: Most replicas that move at the same time. Defaults to the value of the cluster.
                format: int32
                maximum: 32
                minimum: 1
                type: integer
              mode:
                default: Full
                description: "What to move. Full: replicas and leaders, over all nodes. AddNodes: replicas to the listed nodes. RemoveNodes: all replicas away from the listed nodes. LeadersOnly: leaderships only, no data. ZoneRepair: only replicas that are in the wrong zone."
                enum:
                - Full
                - AddNodes
                - RemoveNodes
                - LeadersOnly
                - ZoneRepair
                type: string
                x-kubernetes-validations:
                - message: spec.mode cannot be changed
                  rule: self == oldSelf
              nodes:
                default: []
                description: Ids of the nodes, for AddNodes and RemoveNodes.
                items:
                  format: int64
                  type: integer
                maxItems: 256
                type: array
                x-kubernetes-list-type: set
                x-kubernetes-validations:
                - message: spec.nodes cannot be changed
                  rule: self == oldSelf
              stopped:
                default: false
                description: "Starts no more moves; running ones are finished. This is final: to continue, create another DtKvRebalance."
                type: boolean
            required:
            - clusterRef
            type: object
            x-kubernetes-validations:
            - fieldPath: .nodes
              message: >-
                spec.nodes must list nodes for AddNodes and RemoveNodes, and must be empty for
                other modes
              rule: (self.mode in ['AddNodes', 'RemoveNodes']) == (size(self.nodes) > 0)
            - fieldPath: .stopped
              message: a stopped DtKvRebalance cannot continue; create another one
              rule: self.stopped || !oldSelf.stopped
            - fieldPath: .approvedProposal
              message: "spec.approvedProposal requires approval: Manual"
              rule: self.approval == 'Manual' || !has(self.approvedProposal)
          status:
            default:
              observedGeneration: -1
            description: The observed state of the rebalance.
            properties:
              conditions:
                description: Conditions of the rebalance.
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
              done:
                description: Moves and leadership transfers started so far.
                format: int32
                type: integer
              observedGeneration:
                description: Generation of the specification that this status describes.
                format: int64
                type: integer
              phase:
                description: Phase of a rebalance.
                enum:
                - Pending
                - ProposalReady
                - Running
                - Stopped
                - Completed
                - Failed
                type: string
              proposal:
                description: The proposed moves.
                properties:
                  bytes:
                    default: 0
                    description: Bytes to copy, approximately.
                    format: int64
                    type: integer
                  first:
                    description: The first 32 moves.
                    items:
                      description: >-
                        A planned move of a replica, or of a leadership when nothing is added or
                        removed.
                      properties:
                        from:
                          description: Node that gives it up.
                          format: int64
                          type: integer
                        group:
                          description: Id of the group.
                          format: int64
                          type: integer
                        leaderOnly:
                          default: false
                          description: Whether only the leadership moves.
                          type: boolean
                        to:
                          description: Node that gets the replica or the leadership.
                          format: int64
                          type: integer
                      required:
                      - from
                      - group
                      - to
                      type: object
                    maxItems: 32
                    type: array
                  hash:
                    default: ""
                    description: Hash to copy to spec.approvedProposal.
                    maxLength: 64
                    type: string
                  imbalanceAfter:
                    default: ""
                    description: The same after the last move.
                    maxLength: 32
                    type: string
                  imbalanceBefore:
                    default: ""
                    description: >-
                      Current imbalance of the replicas, as the planner's cost; 0 is perfectly
                      balanced.
                    maxLength: 32
                    type: string
                  moves:
                    default: 0
                    description: Replicas that move.
                    format: int32
                    type: integer
                  transfers:
                    default: 0
                    description: Leaderships that move without data.
                    format: int32
                    type: integer
                type: object
              total:
                description: Moves and leadership transfers in the running proposal.
                format: int32
                type: integer
            type: object
        required:
        - spec
        title: DtKvRebalance
        type: object
        x-kubernetes-validations:
        - message: a finished DtKvRebalance cannot be changed; create another one
          rule: "!has(oldSelf.status) || !has(oldSelf.status.phase) || !(oldSelf.status.phase in ['Completed', 'Failed', 'Stopped']) || self.spec == oldSelf.spec"
        - message: >-
            spec.approvedProposal cannot be changed while its moves run; stop this
            DtKvRebalance and create another one
          rule: "!has(oldSelf.status) || !has(oldSelf.status.phase) || oldSelf.status.phase != 'Running' || (has(self.spec.approvedProposal) == has(oldSelf.spec.approvedProposal) && (!has(self.spec.approvedProposal) || self.spec.approvedProposal == oldSelf.spec.approvedProposal))"
    served: true
    storage: true
    subresources:
      status: {}
