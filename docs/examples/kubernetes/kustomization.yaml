# An application on three voters and two read replicas; see docs/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../../deploy # the voters' StatefulSet, headless Service and disruption budget
  - replicas.yaml
  - service.yaml
patches:
  - path: voters.yaml

# The application's image contains lsnode, and takes the place of lsnode's own.
images:
  - {name: ghcr.io/lsnode/lsnode, newName: registry.example.com/app, newTag: "1"}

# Settings of both voters and read replicas. A change restarts the pods.
configMapGenerator:
  - name: lsnode
    literals:
      - LSNODE_EXEC=lsnode once --every-deploy --id "$RELEASE" --promote -- python3 app.py migrate && exec python3 app.py serve
      - LSNODE_EXEC_ON=always # every pod serves reads, and a rollout starts the new release on a follower
      - LSNODE_EXEC_RESTART=promote
      - LSNODE_PROXY=:8080=127.0.0.1:3000
      - LSNODE_PROXY_PASSTHROUGH=/up
