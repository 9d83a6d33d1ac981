# Read replicas, which serve GET requests locally and forward writes to the primary. Their label
# app.kubernetes.io/name keeps them out of the voters' headless Service and disruption budget.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: lsnode-replica
  labels: {app.kubernetes.io/name: lsnode-replica}
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: lsnode-replica}
  template:
    metadata:
      labels: {app.kubernetes.io/name: lsnode-replica, app.kubernetes.io/part-of: app}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7480"
    spec:
      terminationGracePeriodSeconds: 35
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: lsnode
          image: ghcr.io/lsnode/lsnode # replaced in kustomization.yaml
          args: # the node takes the pod's name, which other pods cannot resolve
            - join
            - --ephemeral
            - --advertise=$(POD_IP):7400 # with IPv6: [$(POD_IP)]:7400
            - --peers=dns:lsnode:7400
            - --data-dir=/var/lib/lsnode
            - --db=app=/srv/app/app.db
            - --http=0.0.0.0:7480
            - --token-file=/run/lsnode/cluster.token
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
          envFrom:
            - configMapRef: {name: lsnode}
          ports:
            - {name: nodes, containerPort: 7400, protocol: TCP}
            - {name: gossip, containerPort: 7400, protocol: UDP}
            - {name: http, containerPort: 7480, protocol: TCP}
            - {name: web, containerPort: 8080, protocol: TCP}
          startupProbe:
            httpGet: {path: /up, port: web}
            periodSeconds: 2
            failureThreshold: 450
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            preStop: {sleep: {seconds: 5}}
          resources:
            requests: {cpu: 100m, memory: 256Mi}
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
        - {name: state, emptyDir: {}}
        - {name: app, emptyDir: {}}
        - {name: tmp, emptyDir: {}}
        - name: token
          secret: {secretName: lsnode-token, defaultMode: 0440}
