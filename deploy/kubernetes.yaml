# Three nodes on Kubernetes. First build the image, push it to your registry, and set "image" below
# (docs/install.md, "Containers"). docs/kubernetes.md adds an application and read replicas.
#
#   kubectl create secret generic lsnode-token --from-literal=cluster.token="$(lsnode token new)"
#   kubectl apply -f deploy/kubernetes.yaml
#   kubectl exec lsnode-0 -c lsnode -- /usr/local/bin/lsnode status
#
# The pods become ready only once the database exists. Without an application, create it in the
# pod that the status names as primary:
#
#   kubectl debug PRIMARY -i --image=busybox --target=lsnode -- touch /proc/1/root/srv/app/app.db
#   kubectl exec PRIMARY -c lsnode -- /usr/local/bin/lsnode sql app "CREATE TABLE notes (note)"
#
# Before each later apply, run "kubectl wait --for=condition=Ready" on the three pods, because a
# rollout deletes a voter even while another is unready.
#
# All pods are identical, and bootstrap one cluster once three are running. The volumes must be
# block storage, because SQLite's WAL does not work on network file systems.
#
# To enable an archive, add --archive=s3://… to args and the credentials to env.
apiVersion: v1
kind: Service
metadata:
  name: lsnode
  labels: {app.kubernetes.io/name: lsnode}
spec:
  clusterIP: None
  # Nodes must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: lsnode}
  ports:
    - {name: nodes, port: 7400, protocol: TCP}
    - {name: gossip, port: 7400, protocol: UDP}
    - {name: http, port: 7480, protocol: TCP}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: lsnode
spec:
  maxUnavailable: 1 # three voters tolerate the loss of one
  selector:
    matchLabels: {app.kubernetes.io/name: lsnode}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: lsnode
  labels: {app.kubernetes.io/name: lsnode}
spec:
  serviceName: lsnode
  replicas: 3
  podManagementPolicy: Parallel # the pods need each other to become ready
  selector:
    matchLabels: {app.kubernetes.io/name: lsnode, app.kubernetes.io/component: lsnode}
  template:
    metadata:
      labels: {app.kubernetes.io/name: lsnode, app.kubernetes.io/component: lsnode}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7480"
    spec:
      terminationGracePeriodSeconds: 30 # allows a primary to hand over before it stops
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity: # voters on the same host would fail together
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: lsnode}
      containers:
        - name: lsnode
          image: ghcr.io/lsnode/lsnode:latest
          args:
            - join
            - --name=$(POD_NAME)
            - --advertise=$(POD_NAME).lsnode:7400
            - --peers=dns:lsnode:7400
            - --bootstrap-expect=3
            - --data-dir=/var/lib/lsnode
            - --db=app=/srv/app/app.db
            - --http=0.0.0.0:7480
            - --token-file=/run/lsnode/cluster.token
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          ports:
            - {name: nodes, containerPort: 7400, protocol: TCP}
            - {name: gossip, containerPort: 7400, protocol: UDP}
            - {name: http, containerPort: 7480, protocol: TCP}
          # With --http-cert, add "scheme: HTTPS" to each httpGet. Probes do not verify
          # certificates, and these paths need no token.
          startupProbe: # /livez also succeeds while the node is being seeded
            httpGet: {path: /livez, port: http}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: state, mountPath: /var/lib/lsnode}
            - {name: app, mountPath: /srv/app}
            - {name: token, mountPath: /run/lsnode, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: token
          secret: {secretName: lsnode-token, defaultMode: 0440}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata: {name: state}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 5Gi}}
    - metadata: {name: app}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Gi}}
