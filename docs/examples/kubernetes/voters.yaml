# Adds the application, its worker and the proxy to the StatefulSet of deploy/kubernetes.yaml.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: lsnode
spec:
  template:
    metadata:
      labels: {app.kubernetes.io/part-of: app}
    spec:
      terminationGracePeriodSeconds: 35
      containers:
        - name: lsnode
          envFrom:
            - configMapRef: {name: lsnode}
          env:
            - {name: LSNODE_EXEC_PRIMARY, value: exec python3 app.py work}
          ports:
            - {name: web, containerPort: 8080, protocol: TCP}
          # The pod is not ready until its own application responds. The 15 minutes include the
          # initial copy and the migrations.
          startupProbe:
            httpGet: {path: /up, port: web}
            periodSeconds: 2
            failureThreshold: 450
          lifecycle:
            preStop: {sleep: {seconds: 5}} # until the Service has stopped sending requests
          resources:
            requests: {memory: 256Mi}
