# Deleting the namespace would delete its volume claims, and deleting the definitions would delete all clusters. Leaving
# the namespace out of this file is no way out: a tool that prunes would delete it. So both are protected instead. Flux
# and Argo CD keep them because of their annotations, and a policy refuses the deletion by anybody else.
apiVersion: v1
kind: Namespace
metadata:
  name: dtkv
  annotations:
    helm.sh/resource-policy: keep
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: dtkv-operator
---
# The finalizers keep the policy and its binding in force, or a second "kubectl delete -f" would succeed.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: dtkv-deletion-protection
  finalizers: [dtkv.dev/deletion-protection]
  annotations:
    helm.sh/resource-policy: keep
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: dtkv-operator
spec:
  matchConstraints:
    objectSelector:
      matchLabels:
        dtkv.dev/deletion-protection: "true"
    resourceRules:
      - {operations: [DELETE], apiGroups: [""], apiVersions: [v1], resources: [namespaces]}
      - {operations: [DELETE], apiGroups: [apiextensions.k8s.io], apiVersions: [v1], resources: [customresourcedefinitions]}
  validations:
    - expression: "false"
      reason: Forbidden
      messageExpression: >-
        'kept, because DtKV clusters and their volumes could be deleted with it; if you mean that, first run: kubectl label '
        + request.resource.resource + ' ' + oldObject.metadata.name + ' dtkv.dev/deletion-protection-'
        + ' (see "Delete everything" in the manual)'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: dtkv-deletion-protection
  finalizers: [dtkv.dev/deletion-protection]
  annotations:
    helm.sh/resource-policy: keep
  labels:
    app.kubernetes.io/name: dtkv-operator
    app.kubernetes.io/instance: dtkv-operator
spec:
  policyName: dtkv-deletion-protection
  validationActions: [Deny]
