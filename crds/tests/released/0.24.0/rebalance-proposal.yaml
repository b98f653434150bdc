# Requests a plan. Check it with `kubectl get dtkvr evening -o yaml`, then approve it:
#   kubectl patch dtkvr evening --type merge -p '{"spec":{"approvedProposal":"HASH"}}'
apiVersion: dtkv.dev/v1alpha1
kind: DtKvRebalance
metadata:
  name: evening
spec:
  clusterRef:
    name: orders
