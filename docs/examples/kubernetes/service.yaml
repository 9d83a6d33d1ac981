# Sends each request to any ready voter or read replica, whose proxy routes it. Point the Ingress
# or Gateway here.
apiVersion: v1
kind: Service
metadata:
  name: app
spec:
  selector: {app.kubernetes.io/part-of: app}
  ports:
    - {name: web, port: 80, targetPort: web}
