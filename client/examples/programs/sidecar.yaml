# nginx with a sidecar that follows the keyspace config, in the namespace of its DtKvKeyspace.
#
# The sidecar runs nginx to check and reload, so the image has both programs:
#   FROM docker.io/library/nginx:stable
#   COPY --from=REGISTRY/node:VERSION /usr/bin/dtkv /usr/bin/
# The template is a ConfigMap, and the sidecar follows its changes too:
#   kubectl create configmap nginx-template --from-file nginx.conf.j2
apiVersion: apps/v1
kind: Deployment
metadata: {name: proxy}
spec:
  replicas: 2
  selector: {matchLabels: {app: proxy}}
  template:
    metadata: {labels: {app: proxy}}
    spec:
      shareProcessNamespace: true    # the reload is a signal to another container
      securityContext: {runAsNonRoot: true, runAsUser: 101, seccompProfile: {type: RuntimeDefault}}
      initContainers:
        - name: first-file
          image: REGISTRY/nginx-dtkv
          command: [dtkv, render, /etc/template/nginx.conf.j2, /run/nginx/nginx.conf]
          args: [--var=pid=/run/nginx/pid, "--check=nginx -q -t -c {}", --wait=5m]
          envFrom: [{configMapRef: {name: config-dtkv}}]
          volumeMounts: &mounts
            - {name: run, mountPath: /run/nginx}
            - {name: cache, mountPath: /var/cache/nginx}
            - {name: template, mountPath: /etc/template}    # no subPath, which is never updated
            - {name: dtkv, mountPath: /var/run/secrets/dtkv}
          securityContext: &restricted {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      containers:
        - name: nginx
          image: REGISTRY/nginx-dtkv
          command: [nginx, -c, /run/nginx/nginx.conf, -g, daemon off;]
          ports: [{containerPort: 8080}]
          volumeMounts:
            - {name: run, mountPath: /run/nginx}
            - {name: cache, mountPath: /var/cache/nginx}
          securityContext: *restricted
        - name: render
          image: REGISTRY/nginx-dtkv
          command: [dtkv, render, /etc/template/nginx.conf.j2, /run/nginx/nginx.conf]
          args: [--var=pid=/run/nginx/pid, "--check=nginx -q -t -c {}", "--reload=nginx -s reload -c {}", --follow]
          envFrom: [{configMapRef: {name: config-dtkv}}]
          volumeMounts: *mounts
          securityContext: *restricted
      volumes:
        - {name: run, emptyDir: {}}
        - {name: cache, emptyDir: {}}
        - {name: template, configMap: {name: nginx-template}}
        - name: dtkv
          projected:
            sources:
              - configMap: {name: config-dtkv}
              - serviceAccountToken: {audience: orders.dtkv.dtkv, path: token}    # CLUSTER.NAMESPACE.dtkv
