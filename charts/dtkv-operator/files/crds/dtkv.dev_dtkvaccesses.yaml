apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: dtkvaccesses.dtkv.dev
spec:
  group: dtkv.dev
  names:
    categories:
    - dtkv-all
    kind: DtKvAccess
    plural: dtkvaccesses
    shortNames:
    - dtkva
    singular: dtkvaccess
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Cluster that the rights are for
      jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - description: Whether all nodes have loaded the rules
      jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - description: Where the rules are in force, or what is wrong
      jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          Rights of clients in a DtKvCluster. The rights of all such objects add up, and
          apply while the access mode of the cluster is Enforce.
        properties:
          spec:
            description: Who gets which rights.
            properties:
              allow:
                description: What each of them may do.
                items:
                  description: One rule.
                  properties:
                    audit:
                      default: Summary
                      description: "How the audit log records writes. Summary: one line a minute. Each: one line for each write."
                      enum:
                      - Summary
                      - Each
                      type: string
                    groups:
                      description: >-
                        Ids of the numbered groups that the rule is for. Defaults to all, unless the
                        rule has keyspaces.
                      items:
                        format: int32
                        minimum: 1
                        type: integer
                      maxItems: 256
                      minItems: 1
                      type: array
                    keyspaces:
                      description: >-
                        Names of the keyspaces that the rule is for instead of groups, like shop.carts,
                        or "*" for all. Without it, the rule opens no keyspace. Requires version 0.22.0.
                      items:
                        maxLength: 128
                        minLength: 1
                        type: string
                      maxItems: 64
                      minItems: 1
                      type: array
                    prefix:
                      description: >-
                        A key. The rule is for it and all keys below it; "" means every key. Required
                        for read and write.
                      maxLength: 1024
                      type: string
                    verbs:
                      description: "read: get, list and watch. write: put, remove, mkdir, TTLs and locks. operate: change nodes and groups, in a rule without prefix, groups and keyspaces."
                      items:
                        description: What a rule allows.
                        enum:
                        - read
                        - write
                        - operate
                        type: string
                      maxItems: 3
                      minItems: 1
                      type: array
                  required:
                  - verbs
                  type: object
                maxItems: 32
                minItems: 1
                type: array
              clusterRef:
                description: Cluster that the rights are for.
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
              who:
                description: Clients that get the rights.
                items:
                  description: A client. Exactly one field is set.
                  properties:
                    anyone:
                      description: Every client, with or without credentials.
                      type: boolean
                    certificate:
                      description: The holder of a client certificate that the operator creates and renews.
                      properties:
                        secretName:
                          description: >-
                            Name of the Secret to create, and of the identity. Mount the Secret at
                            /var/run/secrets/dtkv.
                          maxLength: 128
                          minLength: 1
                          type: string
                      required:
                      - secretName
                      type: object
                    group:
                      description: >-
                        Every person whose token lists this group. It has nothing to do with numbered
                        groups.
                      maxLength: 255
                      minLength: 1
                      type: string
                    serviceAccount:
                      description: >-
                        Pods with a projected token of this ServiceAccount, for the audience
                        CLUSTER.NAMESPACE.dtkv, with the namespace of the cluster. The CAs appear under that key in
                        the ConfigMap dtkv-ca-bundles of the ServiceAccount's namespace.
                      properties:
                        name:
                          description: Its name, or "*" for all of the namespace, which requires version 0.27.0.
                          maxLength: 253
                          minLength: 1
                          type: string
                        namespace:
                          description: Its namespace. Defaults to that of this object.
                          maxLength: 63
                          minLength: 1
                          type: string
                      required:
                      - name
                      type: object
                    token:
                      description: The holder of a static token that the operator creates.
                      properties:
                        secretName:
                          description: >-
                            Name of the Secret to create, and of the identity. Mount the Secret at
                            /var/run/secrets/dtkv.
                          maxLength: 128
                          minLength: 1
                          type: string
                      required:
                      - secretName
                      type: object
                    user:
                      description: >-
                        A person, by the user claim of the cluster's spec.access.oidc; usually an
                        e-mail address.
                      maxLength: 255
                      minLength: 1
                      type: string
                  type: object
                  x-kubernetes-validations:
                  - message: "each item of spec.who needs exactly one of serviceAccount, certificate, token, user, group and anyone: true"
                    rule: "(has(self.serviceAccount) ? 1 : 0) + (has(self.certificate) ? 1 : 0) + (has(self.token) ? 1 : 0) + (has(self.user) ? 1 : 0) + (has(self.group) ? 1 : 0) + (has(self.anyone) && self.anyone ? 1 : 0) == 1"
                maxItems: 32
                minItems: 1
                type: array
            required:
            - allow
            - clusterRef
            - who
            type: object
          status:
            default:
              observedGeneration: -1
            description: The observed state of the rules.
            properties:
              conditions:
                description: "Conditions: Ready, and TrustPublished if spec.who names ServiceAccounts."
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
              identities:
                description: The clients, as the audit log and `dtkv whoami` name them.
                items:
                  type: string
                maxItems: 32
                type: array
              observedGeneration:
                description: Generation of the specification that this status describes.
                format: int64
                type: integer
            type: object
        required:
        - spec
        title: DtKvAccess
        type: object
    served: true
    storage: true
    subresources:
      status: {}
