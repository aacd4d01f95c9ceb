# A Git repository for Flux: platform/ holds the brokers, and shop/ one team's account. Copy this directory to the root of a
# repository, set the URL below, and run: kubectl apply -f flux/
# It needs the operator; charts/weir/docs/flux.yaml installs that with Flux too.
apiVersion: source.toolkit.fluxcd.io/v1
kind: GitRepository
metadata:
  name: messaging
  namespace: flux-system
spec:
  interval: 1m
  url: https://git.example.com/messaging.git
  ref:
    branch: main
---
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata:
  name: platform
  namespace: flux-system
spec:
  sourceRef: {kind: GitRepository, name: messaging}
  path: ./platform
  interval: 10m
  prune: true
  wait: true
  timeout: 10m
---
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata:
  name: shop
  namespace: flux-system
spec:
  # The resources wait for their Cluster by themselves, so dependsOn is not needed.
  sourceRef: {kind: GitRepository, name: messaging}
  path: ./shop
  interval: 10m
  prune: true
  wait: true
  timeout: 5m
