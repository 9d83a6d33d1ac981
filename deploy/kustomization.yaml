# Makes kubernetes.yaml available as a Kustomize base. In your own kustomization.yaml:
#
#   resources: ["https://github.com/lsnode/lsnode//deploy?ref=v1.0.0"]
#   namespace: app
#   images: [{name: lsnode, newName: ghcr.io/lsnode/lsnode, newTag: 1.0.0}]
#   secretGenerator: [{name: lsnode-token, files: [cluster.token]}]   # from "lsnode token new"
#   patches: [{path: app.yaml}]                                       # adds your application as another container
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [kubernetes.yaml]
images: [{name: lsnode, newName: ghcr.io/lsnode/lsnode, newTag: latest}]
