# Makes kubernetes.yaml available as a Kustomize base. In your own kustomization.yaml:
#
#   resources: ["../lsnode/deploy"]                                   # the relative path to a clone
#   namespace: app
#   images: [{name: ghcr.io/lsnode/lsnode, newName: REGISTRY/lsnode, newTag: 1.2.3}]
#   secretGenerator: [{name: lsnode-token, files: [cluster.token]}]   # from "lsnode token new"
#
# docs/install.md, "Containers", explains how to build the image and push it to REGISTRY.
# docs/examples/kubernetes is a complete overlay with an application.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [kubernetes.yaml]
