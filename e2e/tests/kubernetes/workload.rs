//! Pods and Services for tests.

use k8s_openapi::api::core::v1::Pod;

/// Values for a small cluster from the chart.
pub const SMALL: &str = "spec.groups.count=4,spec.storage.size=1Gi,spec.upgrade.minReadySeconds=1";

/// Fields of a pod's specification that the Pod Security Standard `restricted` requires.
pub const RESTRICTED: &str = "automountServiceAccountToken: false
  securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}";

/// Fields of a container that the standard requires.
pub const RESTRICTED_CONTAINER: &str = "securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}";

/// A pod on the given node that serves the files in `/etc` on port 8080.
pub fn web(name: &str, image: &str, node: u32) -> String {
    format!(
        "apiVersion: v1
kind: Pod
metadata: {{name: {name}, labels: {{app: web}}}}
spec:
  nodeSelector: {{kubernetes.io/hostname: node-{node}}}
  terminationGracePeriodSeconds: 1
  {RESTRICTED}
  containers:
  - name: web
    image: {image}
    imagePullPolicy: Never
    command: [httpd, -f, -p, '8080', -h, /etc]
    readinessProbe: {{httpGet: {{path: /group, port: 8080}}, periodSeconds: 1}}
    {RESTRICTED_CONTAINER}
---
"
    )
}

/// Services for these pods: one with a cluster IP, one headless.
pub const SERVICES: &str = "apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: v1
kind: Service
metadata: {name: each}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: web}
  ports: [{port: 8080}]
";

/// How often the containers of a pod have restarted.
pub fn restarts(pod: &Pod) -> i32 {
    let statuses = pod.status.as_ref().and_then(|status| status.container_statuses.as_ref());
    statuses.into_iter().flatten().map(|status| status.restart_count).sum()
}
